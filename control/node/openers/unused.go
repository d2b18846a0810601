package openers

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk"
)

// This file answers with certainty whether a disk is closed. A demotion, a down and the consent to a peer's promotion
// depend on that answer. Unused repeats check until an inquiry that began during the call has found the disk closed
// (see doc.go), or until the obstacle has lasted too long. A probe, a program such as udev that opens every disk for a
// moment, gets more time than other users.

const (
	// userGrace is how long a user is given to close the disk.
	userGrace = 500 * time.Millisecond
	// probeGrace is how long udev and blkid are given, and an engine to take the disk over.
	probeGrace = 10 * time.Second
)

// Unnamed is the holder of a disk that the kernel says is open, when no user of it is known.
var Unnamed = ublk.Holder{Comm: "?", How: "a user without a descriptor, such as an NVMe or iSCSI target or a mapping, or one in a container"}

// ErrNotServed is why the kernel can't be asked about a disk that no engine serves.
var ErrNotServed = errors.New("no engine serves it")

// Unused returns nil only if the kernel has shown that nobody had a disk open at some moment during
// the call, or if there is no such disk. It waits a moment for users to leave. Otherwise it returns
// a *ublk.BusyError, or the reason why the kernel could not be asked.
func (t *Tracker) Unused(ctx context.Context, id int) error {
	begin := time.Now()
	lenient := begin // The last time at which the obstacle was one that usually goes away by itself.
	for {
		wait, timeout, err := t.check(id, begin)
		if err == nil {
			return nil
		}
		if timeout > userGrace && time.Since(begin) < timeout {
			lenient = time.Now()
		}
		if time.Since(lenient) > userGrace {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-wait:
		case <-time.After(2 * pollPause):
		}
	}
}

// check is one attempt of Unused. It returns nil if the disk was found closed after begin. timeout says how long the
// obstacle is worth waiting for. If wait is not nil, it is closed when the kernel has answered.
func (t *Tracker) check(id int, begin time.Time) (wait <-chan struct{}, timeout time.Duration, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.refresh([]int{id})[id]
	if d == nil {
		path := t.path(id)
		if _, err := os.Stat("/sys/block/" + path[len("/dev/"):]); errors.Is(err, os.ErrNotExist) {
			return nil, 0, nil
		}
		return nil, probeGrace, assumedOpen(path, unix.ENOENT)
	}
	if users := d.knownUsers(); len(users) > 0 {
		timeout = probeGrace
		if slices.ContainsFunc(users, func(u ublk.Holder) bool { return !IsProbe(u) }) {
			timeout = userGrace
		}
		return nil, timeout, &ublk.BusyError{Path: d.path, Holders: users}
	}
	current := !d.since.Before(begin)
	if current && !d.open {
		return nil, 0, nil
	}
	idle := d.inquiry == nil
	t.inquire(d)
	if idle && d.inquiry != nil && !current {
		wait = d.inquiry.answered
	}
	switch {
	case d.trap == nil:
		return nil, probeGrace, assumedOpen(d.path, ErrNotServed)
	case !current:
		return wait, stepTimeout, assumedOpen(d.path, errNoAnswer)
	case d.failure != nil:
		return nil, probeGrace, assumedOpen(d.path, d.failure)
	}
	return nil, userGrace, &ublk.BusyError{Path: d.path, Holders: d.hiddenUsers()}
}

// hiddenUsers names the users that an inquiry has found, as far as that is possible. The caller holds mu.
func (d *disk) hiddenUsers() []ublk.Holder {
	if len(d.searched) > 0 {
		return slices.Clone(d.searched)
	}
	return []ublk.Holder{Unnamed}
}

// HiddenUsers returns the users of a disk that only the last inquiry has shown.
func (t *Tracker) HiddenUsers(id int) []ublk.Holder {
	t.mu.Lock()
	defer t.mu.Unlock()
	if d := t.disks[id]; d != nil && d.open {
		return d.hiddenUsers()
	}
	return nil
}

func assumedOpen(path string, why error) error {
	return fmt.Errorf("%s counts as open, because the kernel could not be asked: %w", path, why)
}

// BeginHelper says that another helper of the daemon is about to open a disk. No inquiry begins until done is called,
// because it would take the helper for a user. ended is closed when the inquiry that runs now has closed the disk.
func (t *Tracker) BeginHelper(id int) (ended <-chan struct{}, done func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.disk(id)
	d.helpers++
	t.ours++
	none := make(chan struct{})
	close(none)
	ended = none
	if d.inquiry != nil {
		ended = d.inquiry.ended
	}
	return ended, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		d.helpers--
		t.ours--
		if d.unsure && !d.hasKnownUser() {
			t.markChanged()
		}
	}
}

// KnownUsers returns the users of a disk that are known without an inquiry.
func (t *Tracker) KnownUsers(id int) []ublk.Holder {
	t.mu.Lock()
	defer t.mu.Unlock()
	if d := t.refresh([]int{id})[id]; d != nil {
		return d.knownUsers()
	}
	return nil
}
