package client

import (
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/release"
)

// examineTimeout is how long Examine waits. The daemon itself gives up on the thread of a resource
// after 5 s, and monitoring systems give up on their plugins and exporters after 10 s.
const examineTimeout = 9 * time.Second

// ErrSilent says that a daemon runs and has not answered.
var ErrSilent = errors.New("the daemon runs, but does not answer")

// Examine connects to the daemon and does LoadFacts. It is for programs that monitor the daemon, and therefore must not
// hang with it: it returns ErrSilent if the daemon is stopped or stuck.
func Examine(name string) (*Tree, error) { return examineWithin(name, examineTimeout) }

func examineWithin(name string, timeout time.Duration) (tree *Tree, err error) {
	client, err := netlink.Dial()
	if err == nil {
		defer client.Close()
		defer time.AfterFunc(timeout, client.Interrupt).Stop()
		tree, err = LoadFacts(client, name)
	}
	// EAGAIN says that the daemon has read nothing for so long that its receive buffer is full.
	if errors.Is(err, netlink.ErrInterrupted) || errors.Is(err, syscall.EAGAIN) {
		return nil, ErrSilent
	}
	return tree, err
}

// ExamineNamed does Examine for the named resources, or without names for all.
func ExamineNamed(names ...string) ([]control.Resource, error) {
	only := ""
	if len(names) == 1 {
		only = names[0]
	}
	t, err := Examine(only)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(t.Resources, func(r control.Resource) bool { return len(names) > 0 && !slices.Contains(names, r.Name) }), nil
}

// CheckLevel returns a *release.Refusal if the running daemon is more than one release away. It returns nil if no daemon
// answers.
func CheckLevel() error {
	if _, err := Examine(""); release.IsRefusal(err) {
		return err
	}
	return nil
}
