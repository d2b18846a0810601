package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
)

// This file lets events2 go on with the next daemon, the successor, after an upgrade, a restart or a crash. The stream
// must not end, because some readers never start it again. Nor may it show the successor's half-rebuilt state, because
// drbd-reactor would stop its services. So events2 stays silent until the old roles, disks and quorum are back, and
// then prints only the differences.

const (
	recoveryTimeout = 5 * time.Second       // How long the successor may take to restore roles and quorum.
	successorPause  = 50 * time.Millisecond // The interval of polling for the successor, which no event announces.
)

// successorTimeout returns how long events2 waits for the next daemon.
func successorTimeout() (time.Duration, error) {
	const name = "URBD_EVENTS_PATIENCE"
	seconds, err := strconv.ParseUint(cmp.Or(os.Getenv(name), "60"), 10, 32)
	if err != nil {
		return 0, fmt.Errorf("%s is '%s': set it to a number of seconds", name, os.Getenv(name))
	}
	return time.Duration(seconds) * time.Second, nil
}

// daemonEnded begins the wait for the next daemon. The stream keeps its socket, so it hears all that
// the last daemon has said, and all that the next one says.
func (e *events) daemonEnded() {
	e.stopWatching()
	e.ended, e.successorSeen = time.Now(), false
}

func (e *events) stopWatching() {
	e.unwatch()
	e.unwatch = func() {}
}

// waitLimit returns the timeout for the next event, or 0 for none.
func (e *events) waitLimit() time.Duration {
	if e.ended.IsZero() {
		return 0
	}
	return 4 * successorPause
}

// pollSuccessor is called while no events come after a daemon's end. The next daemon sends none if it has no resources,
// and we hear none if it is in another network namespace than the last.
func (e *events) pollSuccessor() error {
	switch {
	case e.successorSeen:
		return e.reloadFromSuccessor()
	case time.Since(e.ended) > e.timeout:
		return netlink.ErrGone
	}
	e.successorSeen = daemonAnswers()
	return nil
}

func daemonAnswers() bool {
	client, err := netlink.Dial()
	if err != nil {
		return false
	}
	defer client.Close()
	defer time.AfterFunc(time.Second, client.Interrupt).Stop()
	return client.Dump(genl.NewMessage(genl.CmdGetResources, genl.NoMinor, 0), func(*genl.Message) error { return nil }) == nil
}

// followSuccessor goes on with the events of the next daemon. It prints nothing while that daemon rebuilds
// what the last one had, because a Primary would seem to be demoted and its disks detached. Then it
// prints what is different, and from there on every change.
func (e *events) followSuccessor() error {
	if e.timeout == 0 {
		return netlink.ErrGone
	}
	old := e.model
	e.stopWatching()
	e.beginAnew()
	end := time.Now().Add(recoveryTimeout)
	for rebuilt := false; !rebuilt && time.Now().Before(end); {
		d, err := e.next(max(time.Until(end), time.Millisecond))
		switch {
		case e.quit.Load():
			return errQuit
		case errors.Is(err, errNextDaemon):
			e.beginAnew()
		case timedOut(err), errors.Is(err, netlink.ErrInterrupted):
		case err != nil:
			e.model = old
			return e.reloadFromSuccessor()
		case d.helper != nil:
			e.helper(d.helper)
		default:
			rebuilt = !d.transient && e.model.backAt(old) && e.model.connectsAs(old)
		}
	}
	e.ended, e.unwatch = time.Time{}, e.client.Watch()
	return e.printSince(old)
}

// reloadFromSuccessor reads the state of the next daemon, and prints what is different.
func (e *events) reloadFromSuccessor() error {
	old := e.model
	if err := e.awaitSuccessor(old); err != nil {
		return err
	}
	return e.printSince(old)
}

// awaitSuccessor loads the state of the next daemon, once that has restored the state old, or a timeout has passed.
func (e *events) awaitSuccessor(old model) error {
	if e.timeout == 0 {
		return netlink.ErrGone
	}
	e.ended = time.Time{}
	end := time.Now().Add(e.timeout)
	for {
		err := e.redial()
		if err == nil {
			err = e.awaitBack(old)
		}
		switch {
		case e.quit.Load():
			return errQuit
		case !errors.Is(err, netlink.ErrGone) && !errors.Is(err, netlink.ErrNoDaemon):
			return err
		case time.Now().After(end):
			return netlink.ErrGone
		}
		time.Sleep(successorPause)
	}
}

func (e *events) redial() error {
	client, err := netlink.Dial()
	if err != nil {
		return err
	}
	e.stopWatching()
	e.mu.Lock()
	_ = e.client.Close()
	e.client, e.tool.client = client, client
	e.mu.Unlock()
	return e.subscribe(e.rcvbuf)
}

func (e *events) awaitBack(old model) error {
	for end := time.Now().Add(recoveryTimeout); !e.quit.Load(); time.Sleep(successorPause) {
		if _, err := e.reload(); err != nil {
			return err
		}
		if e.model.backAt(old) || time.Now().After(end) {
			break
		}
	}
	e.unwatch = e.client.Watch()
	return nil
}

// backAt reports whether m has all resources, roles, disks and quorum that old had.
func (m *model) backAt(old model) bool {
	for _, was := range old.resources {
		r := m.find(was.Name)
		if r == nil || r.Info.Role != was.Info.Role {
			return false
		}
		for i := range was.Devices {
			had, d := &was.Devices[i].Info, r.Device(was.Devices[i].Volume)
			if d == nil || had.HasQuorum && !d.Info.HasQuorum || had.DiskState != genl.Diskless && d.Info.DiskState == genl.Diskless {
				return false
			}
		}
	}
	return true
}

// connectsAs reports whether no disk is still attaching, and all connections of old exist again, and are StandAlone
// only if they were before. backAt(old) has to be true.
func (m *model) connectsAs(old model) bool {
	for _, was := range old.resources {
		r := m.find(was.Name)
		for i := range r.Devices {
			if r.Devices[i].Info.DiskState == genl.Attaching {
				return false
			}
		}
		for i := range was.Connections {
			had := &was.Connections[i]
			c := r.Connection(had.PeerNodeID)
			if c == nil || len(c.PeerDevices) < len(had.PeerDevices) || had.Info.State != genl.StandAlone && c.Info.State == genl.StandAlone {
				return false
			}
		}
	}
	return true
}
