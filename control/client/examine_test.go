package client

import (
	"errors"
	"testing"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/netlink"
)

// A daemon that has its port and reads nothing, as after SIGSTOP, does not hang the programs that monitor it.
func TestExamineGivesUpOnASilentDaemon(t *testing.T) {
	controltest.Isolate(t)
	server, err := netlink.Listen(control.New(&controltest.Fake{}, func(err error) { t.Error(err) }))
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	if _, err := examineWithin("", 50*time.Millisecond); !errors.Is(err, ErrSilent) {
		t.Errorf("got %v, want %v", err, ErrSilent)
	}
}
