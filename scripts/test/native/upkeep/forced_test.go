package upkeep

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// After a forced demotion the old user gets errors, and nobody is let in until he has closed the volume.
func TestOpenAfterForcedDemotion(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: diskMB})
	a, b := c.Nodes[0], c.Nodes[1]
	socket, block := a.Socket(native.Minor(0, 0)), make([]byte, 4096)
	old, err := native.Dial(socket)
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	adm(a, "secondary --force r0")
	for _, command := range []uint16{native.Write, native.Read} {
		if err := old.Do(command, 0, 0, block); !errors.Is(err, syscall.EIO) {
			t.Errorf("request %d of the old user: %v", command, err)
		}
	}
	if _, err := native.Dial(socket); err == nil || !strings.Contains(err.Error(), "demoted by force") {
		t.Fatalf("an open beside the old user: %v", err)
	}
	adm(b, "primary r0") // The old user keeps no peer from being promoted.
	adm(b, "secondary r0")

	if err := old.Close(); err != nil {
		t.Fatal(err)
	}
	var next *native.Client
	lab.Eventually(t, timeout, "an open after the last close", func() (err error) {
		next, err = native.Dial(socket)
		return err
	})
	defer next.Close()
	if err := next.Do(native.Write, 0, 0, block); err != nil {
		t.Errorf("a write of the next user: %v", err)
	}

	// An administrator need not wait for the old user.
	adm(a, "secondary --force r0")
	adm(a, "primary r0")
	if err := next.Do(native.Write, 0, 0, block); err == nil {
		t.Error("a user that was thrown out has written after the next promotion")
	}
	last, err := native.Dial(socket)
	if err != nil {
		t.Fatal(err)
	}
	defer last.Close()
	adm(a, "secondary --force r0")
	adm(a, "down r0")
}
