package openers

import (
	"errors"
	"fmt"
	"sync"
	"time"
)

// This file runs one inquiry, which asks the kernel whether anybody has a disk open. Tracker.inquire starts it in a
// goroutine. The inquiry has the helper process open the disk, read one page ahead, and close the disk while the Trap
// holds that read, the marker. Only the last close of a disk waits for the marker, so a close that returns shows that
// there is another user. A probe is a program such as udev or blkid, which opens every disk for a moment.

const (
	// stepTimeout is how long the helper may take for a step, its own start included. It is
	// generous, because a busy machine must not make a closed disk count as open.
	stepTimeout = 30 * time.Second
	// closeTimeout is how long a marker is held for a close that has neither returned nor been
	// seen to be the last one.
	closeTimeout = 5 * time.Second
	// markerTimeout is the longest time for which the marker is held so that another opener can leave.
	// udev opens every new disk for a moment, and a marker that fails leaves an I/O error in the
	// kernel's log. The whole time is used only beside such a probe, or on a node that cannot serve the
	// marker's read. Otherwise the read is served after userGrace, because a mount may wait for it.
	markerTimeout = probeGrace
	// pollPause is the time between two tries. The kernel has no event for a last close.
	pollPause = 10 * time.Millisecond
)

// inquiry asks the kernel about one disk.
type inquiry struct {
	path string
	trap *Trap
	// wasOpen says that the previous inquiry found the disk open, so the user is more than a short probe.
	wasOpen bool
	// isProbed reports whether a program such as udev or blkid is known to have the disk open.
	isProbed func() bool
	// found is called with each answer, and the time before which the answer was not known to
	// hold. A disk that was found open may be found closed later in the same inquiry.
	found func(open bool, since time.Time)

	answered chan struct{} // Closed at the first answer, or when there will be none.
	hurried  chan struct{} // Closed when the marker is not to be held any longer.
	hurry    func()        // Closes hurried.
	ended    chan struct{} // Closed when the helper has closed the disk.
}

func newInquiry(path string, trap *Trap) *inquiry {
	q := &inquiry{path: path, trap: trap, answered: make(chan struct{}), hurried: make(chan struct{}), ended: make(chan struct{})}
	q.hurry = sync.OnceFunc(func() { close(q.hurried) })
	return q
}

// run calls found at least once, or returns an error.
func (q *inquiry) run(s *session) error {
	since := time.Now()
	r, err := s.do(opOpen, q.path)
	switch {
	case err != nil:
		return err
	case r.Marker < 0:
		if r, err = s.do(opBlank, ""); err == nil {
			q.found(!r.Last, since)
		}
		return err
	case r.Cached:
		// The pages may belong to a user who closed the disk after the helper opened it. Then the helper's close drops
		// them.
		if r, err = s.do(opReopen, ""); err != nil {
			return err
		}
		if r.Last || r.Cached {
			q.found(r.Cached, since)
			return nil
		}
	}
	m, err := q.trap.expect(r.Marker)
	if err != nil {
		return fmt.Errorf("no engine serves it: %w", err)
	}
	defer m.release()
	if _, err := s.do(opMark, ""); err != nil {
		return err
	}
	select {
	case <-m.caught:
		if err := q.closeBehindMarker(s, m); err != nil {
			return err
		}
		m.release()
		if m.served {
			_, _ = s.do(opUnmark, "") // If this fails the answer still holds, and the next inquiry drops the page.
		}
		return nil
	case <-q.hurried:
	case <-time.After(closeTimeout): // Somebody else has read the page first.
	}
	return errors.New("the kernel did not start to read a page of it")
}

// closeBehindMarker has the helper close the disk while the marker is held, until that close is the
// last one or the marker has to be answered.
func (q *inquiry) closeBehindMarker(s *session, m *marker) error {
	for begin := time.Now(); ; {
		since := time.Now()
		s.send(opReopen, "")
		r, err := s.await(closeTimeout)
		if errors.Is(err, errNoAnswer) {
			// The helper can't read its stack, or it waits in open behind somebody else's last
			// close. Once the marker is answered, the page cache tells whether there was a last close.
			m.release()
			if r, err = s.await(stepTimeout); err == nil {
				q.found(r.Cached, since)
			}
			return err
		}
		if err != nil {
			return err
		}
		if r.Last {
			m.answerWithZeroes()
			q.found(false, since)
			return nil
		}
		q.found(true, since)
		// A user that is no probe may be waiting for the marker itself: a mount empties the page cache.
		stays := q.wasOpen || time.Since(begin) > userGrace && !q.isProbed()
		if m.serve(stays) || r.Others || time.Since(begin) > markerTimeout {
			return nil
		}
		select {
		case <-q.hurried:
			return nil
		case <-time.After(2 * pollPause):
		}
	}
}
