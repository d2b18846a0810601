package main

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/cli/refusal"
)

// This file follows the daemon's events, for events2 and the wait commands. A stream subscribes, loads a dump of the
// whole state into its model (model.go), and then applies each batch of events. A batch has the changes of one resource
// that have one cause. The events are numbered, so the stream can skip those that the dump includes, and notices a gap
// or a new daemon.

// Bounds of the receive buffer of an event stream, in bytes.
const (
	rcvbufDefault = 1 << 20
	rcvbufMin     = 100 << 10
	rcvbufMax     = 100 << 20
)

// stream follows the events of one resource or of all.
type stream struct {
	client *netlink.Client
	filter string // resource name, empty for all
	model  model
	seq    uint32 // The number of the last event that the model includes.
	daemon int    // The process ID of the daemon that sent that event.
	batch  []note // The notes of a batch that is not complete yet.

	early  int            // How many of the next events came before the end of the dump.
	unread *netlink.Event // The first event of the next daemon, after errNextDaemon.
}

// subscribe joins the group, so that nothing is missed between a dump and the
// first event behind it.
func (s *stream) subscribe(rcvbuf int) error {
	if err := s.client.SetReceiveBuffer(min(max(rcvbuf, rcvbufMin), rcvbufMax)); err != nil {
		return err
	}
	err := s.client.Join()
	if errors.Is(err, unix.EPERM) {
		return refusal.Because("unable to join drbd events multicast group: %w: CAP_NET_ADMIN is needed", unix.EPERM).
			Then("Run the command as root. 'urbdsetup events2 --now' works for everybody.")
	}
	return err
}

// reload reads the state anew and returns the model that it replaces.
func (s *stream) reload() (model, error) {
	old := s.model
	s.model, s.batch, s.unread = model{}, nil, nil
	req := genl.NewMessage(genl.CmdGetInitialState, genl.NoMinor, 0)
	req.PutContext(genl.Named(s.filter))
	err := s.client.Dump(req, func(m *genl.Message) error {
		n, err := parseNote(m)
		switch {
		case err != nil:
			return err
		case n.cmd == genl.CmdInitialStateDone:
			s.seq, s.daemon = n.last, s.client.Daemon()
			return nil
		}
		return s.model.apply(n)
	})
	s.early = s.client.Queued()
	return old, err
}

// errLost says that the model cannot be trusted any more: reload it.
var errLost = errors.New("events were lost")

// errOverrun is errLost where we have read too slowly.
var errOverrun = fmt.Errorf("%w: they were not read in time, and the receive buffer was full", errLost)

// errNextDaemon is errLost where another daemon sends the events now.
var errNextDaemon = fmt.Errorf("%w: another daemon has taken over", errLost)

// delta is what a batch did to one resource. old is nil if it was unknown, next
// is nil if it is gone.
type delta struct {
	old, next *control.Resource
	helper    *note  // A handler was called or has returned, and nothing else has changed.
	renamed   string // The old name, if the resource was renamed.
	transient bool   // more follows at once, and nobody should act on this state
	lost      bool   // the daemon has dropped changes between old and next
}

// next waits for a batch. An event that is part of the dump already is skipped.
func (s *stream) next(timeout time.Duration) (delta, error) {
	for {
		e, err := s.receive(timeout)
		// A daemon numbers its events from the start, and in a container it may have the pid of its predecessor. So an
		// old number that arrives after the dump has ended comes from the next daemon.
		stale := e.Daemon != s.daemon || int32(e.Seq-s.seq) <= 0
		early := s.early > 0
		if early && err == nil {
			s.early--
		}
		switch {
		case errors.Is(err, netlink.ErrOverrun):
			return delta{}, errOverrun
		case err != nil:
			return delta{}, err
		case stale && early:
			continue
		case stale:
			s.unread = &e
			return delta{}, errNextDaemon
		case e.Seq != s.seq+1:
			return delta{}, errOverrun
		}
		s.seq = e.Seq
		n, err := parseNote(e.Message)
		if err != nil {
			return delta{}, err
		}
		if s.filter != "" && n.id.ResourceName != s.filter {
			continue
		}
		s.batch = append(s.batch, n)
		if !n.more {
			return s.applyBatch()
		}
	}
}

func (s *stream) receive(timeout time.Duration) (netlink.Event, error) {
	if e := s.unread; e != nil {
		s.unread = nil
		return *e, nil
	}
	return s.client.Receive(timeout)
}

// beginAnew empties the model after errNextDaemon. The next daemon's events then create every object that it has taken
// over.
func (s *stream) beginAnew() {
	s.model, s.batch, s.seq, s.daemon = model{}, nil, netlink.FirstSeq-1, s.unread.Daemon
}

func (s *stream) applyBatch() (delta, error) {
	batch := s.batch
	s.batch = nil
	first := batch[0]
	if first.cmd == genl.CmdHelperNote {
		return delta{helper: &first}, nil
	}
	name := first.id.ResourceName
	c := delta{old: cloneResource(s.model.find(name)), transient: first.transient, lost: first.lost}
	for _, n := range batch {
		if err := s.model.apply(n); err != nil {
			return c, err
		}
	}
	if r := first; r.typ == genl.NotifyRename {
		var to genl.RenameResourceInfo
		if err := client.Get(r.msg, &to); err != nil {
			return c, err
		}
		c.renamed, name = name, to.NewName
		if s.filter != "" {
			s.filter = name
		}
	}
	c.next = cloneResource(s.model.find(name))
	return c, nil
}

// timedOut reports that Receive's timeout has passed.
func timedOut(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }
