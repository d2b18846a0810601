// Package hangtest gives tests a folder that behaves as a hard mount does whose server is away.
package hangtest

import (
	"errors"
	"fmt"
	"testing"

	"golang.org/x/sys/unix"
)

// Folder returns a folder in a FUSE file system that nobody serves, so that each access waits until the test ends.
func Folder(t *testing.T) string {
	device, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	setup, refused := unix.Fsopen("fuse", unix.FSOPEN_CLOEXEC)
	t.Cleanup(func() { unix.Close(device); unix.Close(setup) })
	if err != nil || refused != nil {
		t.Skipf("this user cannot mount FUSE: %v", errors.Join(err, refused))
	}
	for name, value := range map[string]int{"fd": device, "rootmode": 40000, "user_id": unix.Geteuid(), "group_id": unix.Getegid()} {
		err = errors.Join(err, unix.FsconfigSetString(setup, name, fmt.Sprint(value)))
	}
	if err := errors.Join(err, unix.FsconfigCreate(setup)); err != nil {
		t.Fatal(err)
	}
	mount, err := unix.Fsmount(setup, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(mount) })
	return fmt.Sprintf("/proc/self/fd/%d/r0", mount)
}
