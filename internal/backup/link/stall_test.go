package link

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// hangingFolder returns a folder in a FUSE file system that nobody serves, so that each access waits until the test ends.
func hangingFolder(t *testing.T) string {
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
	mount := must(unix.Fsmount(setup, unix.FSMOUNT_CLOEXEC, 0))
	t.Cleanup(func() { unix.Close(mount) })
	return fmt.Sprintf("/proc/self/fd/%d/r0", mount)
}

// The server's signs of life do not keep a client waiting for a disk that hangs.
func TestServerReportsADiskThatHangs(t *testing.T) {
	path := hangingFolder(t)
	serverIn, clientOut := pipe(t)
	clientIn, serverOut := pipe(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	clientOut.Write(calls(call{Method: "NewReader", Folder: []byte(path)})) // The server finds this call however late the client starts.
	go Serve(serverIn, serverOut, "", 200*time.Millisecond)
	c := NewClient(ctx, clientIn, clientOut, Patience, func(bool) error { return nil })
	defer c.Close()
	if err := c.NewReader(path, ""); err == nil || !strings.Contains(err.Error(), "disk has not answered") {
		t.Errorf("the client gets: %v", err)
	}
}

// ssh has connected, and the login hangs, as it does with a home folder on a share that is away.
func TestServerThatNeverGreetsIsGivenUp(t *testing.T) {
	_, clientOut := pipe(t)
	clientIn, _ := pipe(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	c := NewClient(ctx, clientIn, clientOut, 50*time.Millisecond, func(bool) error { return nil })
	defer c.Close()
	if err := c.NewReader("r0", ""); !errors.Is(err, ErrSilent) {
		t.Errorf("the client gets: %v", err)
	}
}
