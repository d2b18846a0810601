package openers

import (
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk"
)

// This file keeps track of who uses each disk. Some users are known cheaply, from fanotify, from the mounts, and from
// the devices that are stacked on a disk. If none is known and the last answer has expired, the Tracker starts an
// inquiry, which asks the kernel whether the disk is open (inquiry.go). Uses returns what is known without waiting.
// Unused, in unused.go, waits for an answer that is certain.

// Tracker knows who uses the disks of a daemon. Disks are named by their ublk id. It is safe for
// concurrent use, and no engine ever waits for it.
type Tracker struct {
	helper     helper
	path       func(id int) string
	references string // The path of the driver's reference count.
	changed    chan struct{}

	mu            sync.Mutex
	events        int // The fanotify descriptor, or -1 if there is none.
	mounts        mountTable
	disks         map[int]*disk
	byHandle      map[string]*disk
	changes       uint64
	unexplained   int    // The driver's references that known users did not explain at the last refresh.
	invalidations uint64 // How often something has happened that makes the answers about all disks expire.
	ours          int    // How many of our own helpers may have a disk open.
}

// disk is what a Tracker knows of one disk. The Tracker's mu guards it.
type disk struct {
	path       string
	inode, dev uint64
	handle     string // The file handle of the node, or "" if its opens are not watched.
	next       *Trap  // The Trap from the last NewTrap. Its queue may not serve the disk yet.
	trap       *Trap  // The Trap of the queue that serves the disk. While it is nil, no inquiry can be made.

	openers              map[int]*opener // By pid.
	holders              []ublk.Holder   // Openers and stacked devices, at the last refresh.
	mounts               []ublk.Holder
	searched             []ublk.Holder // The mounts of other namespaces and the users of partitions, at the last inquiry on a Secondary.
	descriptor, writable bool

	inquiry       *inquiry  // The running inquiry, or nil.
	open          bool      // The last inquiry found the disk open, or failed.
	opened        time.Time // When the first of the inquiries in a row found the disk open.
	failure       error     // Why the last inquiry failed, or nil.
	since         time.Time // The answer held at some moment after this time.
	unsure        bool      // The disk was opened or closed since the last inquiry began.
	invalidations uint64    // The Tracker's invalidations when the last inquiry began.
	helpers       int       // How many helpers other than an inquiry's may have the disk open.
}

// New makes a Tracker. helper returns a command that ends up in Serve.
func New(helper func() *exec.Cmd) *Tracker {
	t := &Tracker{path: ublk.BlockPath, references: "/sys/module/ublk_drv/refcnt", changed: make(chan struct{}, 1),
		events: newEvents(), disks: map[int]*disk{}, byHandle: map[string]*disk{}}
	t.helper.command = helper
	return t
}

// Close ends the helper process.
func (t *Tracker) Close() error {
	t.helper.close()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mounts.close()
	fd := t.events
	t.events = -1
	if fd < 0 {
		return nil
	}
	return unix.Close(fd)
}

// disk returns the record of a disk, and makes it if need be. The caller holds mu.
func (t *Tracker) disk(id int) *disk {
	if t.disks[id] == nil {
		t.disks[id] = &disk{path: t.path(id)}
	}
	return t.disks[id]
}

// NewTrap returns the Trap for a queue that is about to serve a disk. Live puts it to use.
func (t *Tracker) NewTrap(id int) *Trap {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.disk(id)
	d.next, d.trap = &Trap{}, nil
	return d.next
}

// Live says that the queue which has the last Trap gets the disk's requests from now on.
func (t *Tracker) Live(id int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.disk(id)
	d.trap, d.unsure = d.next, true
	t.watch(d)
	t.markChanged()
}

// Stopping says that a disk is about to be stopped, which waits for a marker that is held.
func (t *Tracker) Stopping(id int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if d := t.disks[id]; d != nil && d.inquiry != nil {
		d.inquiry.hurry()
	}
}

// Forget says that a disk has been stopped.
func (t *Tracker) Forget(id int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if d := t.disks[id]; d != nil {
		d.trap = nil
		delete(t.byHandle, d.handle)
		delete(t.disks, id)
	}
}

// Changed returns a channel that has an element when the result of Uses may have changed.
func (t *Tracker) Changed() <-chan struct{} { return t.changed }

func (t *Tracker) markChanged() {
	t.changes++
	t.wake()
}

func (t *Tracker) wake() {
	select {
	case t.changed <- struct{}{}:
	default: // The channel has its element already.
	}
}

// Changes counts how often a disk may have been opened or closed.
func (t *Tracker) Changes() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.takeEvents()
	t.countReferences()
	return t.changes
}

// Uses says how disks are used, as far as that is known. It does not wait: if its last answer has expired, it starts an
// inquiry, and signals Changed if the result differs. Its answer is for the status and for reacting to openers. A
// caller that has to be sure that a disk is closed calls Unused.
func (t *Tracker) Uses(ids []int) map[int]ublk.Use {
	if len(ids) == 0 {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	uses := map[int]ublk.Use{}
	for id, d := range t.refresh(ids) {
		if !d.hasKnownUser() && t.isExpired(d) {
			t.inquire(d)
		}
		uses[id] = d.use()
	}
	return uses
}

// Settle waits, no longer than timeout, until the kernel has answered the inquiries that Uses starts.
func (t *Tracker) Settle(ids []int, timeout time.Duration) {
	late := time.NewTimer(timeout)
	defer late.Stop()
	for range 2 { // A second round is needed because the driver's references are not counted while an earlier inquiry runs.
		t.Uses(ids)
		var running []*inquiry
		t.mu.Lock()
		for _, id := range ids {
			if d := t.disks[id]; d != nil && d.inquiry != nil && !isClosed(d.inquiry.answered) {
				running = append(running, d.inquiry)
			}
		}
		t.mu.Unlock()
		if len(running) == 0 {
			return
		}
		for _, q := range running {
			select {
			case <-q.answered:
			case <-late.C:
				return
			}
		}
	}
}

// refresh brings the known users of some disks up to date, and returns those of the disks that exist. The caller holds
// mu.
func (t *Tracker) refresh(ids []int) map[int]*disk {
	t.takeEvents()
	there := map[int]*disk{}
	for _, id := range ids {
		d := t.disk(id)
		if !t.watch(d) {
			if d.next == nil {
				delete(t.disks, id)
			}
			continue
		}
		there[id] = d
		d.refreshUsers()
	}
	points := t.mounts.points()
	for _, d := range t.disks {
		d.mounts = points[d.dev]
		if d.hasKnownUser() {
			// When that user has gone, somebody else may be left. Its own close may take a moment, so the inquiries
			// begin in quick succession, however long the disk has been open.
			d.unsure, d.opened, d.searched = true, time.Now(), nil
		}
	}
	t.countReferences()
	return there
}

// countReferences notices users that cause no event. Each open of any ublk disk takes a reference to the driver's
// module, so a changed count says only that some disk needs an inquiry. The caller holds mu.
func (t *Tracker) countReferences() {
	if t.ours > 0 {
		return
	}
	text, err := os.ReadFile(t.references)
	if err != nil {
		t.references = "" // the driver is built into the kernel
		return
	}
	unexplained, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	for _, d := range t.disks {
		unexplained-- // The daemon holds one reference for each disk that it serves.
		if d.hasKnownUser() {
			unexplained--
		}
	}
	if unexplained != t.unexplained {
		t.unexplained = unexplained
		t.invalidateAll()
	}
}

func (t *Tracker) invalidateAll() {
	t.invalidations++
	t.markChanged()
}

const (
	// answerLifetime is how long an answer stays valid at most, where a change may have gone unnoticed.
	answerLifetime = 10 * time.Second
	// openAnswerLifetime is the same for the answer "open" if the driver has no reference count: nothing
	// at all tells of such a user's close.
	openAnswerLifetime = 2 * time.Second
	// inquiryGapPerDisk spaces the inquiries after all answers have expired at once, so that they cost a node with many
	// disks no larger share of a CPU than a node with few.
	inquiryGapPerDisk = 10 * time.Millisecond
)

// isExpired reports whether the last answer about a disk is too old. The caller holds mu.
func (t *Tracker) isExpired(d *disk) bool {
	age := time.Since(d.since)
	switch {
	case d.unsure:
		return true
	case d.open && age > t.openFor(d):
		return true
	case age < time.Duration(len(t.disks)-1)*inquiryGapPerDisk:
		return false
	case d.invalidations != t.invalidations:
		return true
	}
	return (t.references == "" || d.handle == "") && age > answerLifetime
}

// openFor returns how long the answer "open" stays valid. A close is reported before it has written the page cache out,
// so a disk that was found open only just now is asked about again soon.
func (t *Tracker) openFor(d *disk) time.Duration {
	pause := max(d.since.Sub(d.opened), 0) + pollPause
	if t.references == "" {
		return min(pause, openAnswerLifetime)
	}
	return min(pause, answerLifetime)
}

// inquire starts an inquiry unless one runs, or none can be made now. The caller holds mu.
func (t *Tracker) inquire(d *disk) {
	if d.inquiry != nil || d.trap == nil || d.helpers > 0 {
		return
	}
	q := newInquiry(d.path, d.trap)
	q.wasOpen = d.open
	q.isProbed = func() bool { return t.isProbed(d) }
	d.inquiry, d.unsure, d.invalidations = q, false, t.invalidations
	t.ours++
	q.found = func(open bool, since time.Time) { t.note(d, q, open, since, nil) }
	go func() {
		s, err := t.helper.begin()
		if err == nil {
			err = q.run(s)
		}
		if err != nil {
			t.note(d, q, true, time.Now(), err)
		}
		// A close that hangs must not keep the references from being counted for the other disks.
		uncount := sync.OnceFunc(func() {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.ours--
		})
		defer time.AfterFunc(closeTimeout, uncount).Stop()
		if s != nil {
			s.end()
		}
		uncount()
		t.search(d, q)
		t.mu.Lock()
		defer t.mu.Unlock()
		d.inquiry = nil
		close(q.ended)
		if d.unsure && !d.hasKnownUser() {
			t.markChanged()
		} else if wait := t.openFor(d); d.open && wait < time.Second {
			time.AfterFunc(wait, t.wake)
		}
	}()
}

// search looks for the mount or the stacked device that an inquiry has found open. Only a Secondary needs to know, because
// a user that may write has to promote it.
func (t *Tracker) search(d *disk, q *inquiry) {
	t.mu.Lock()
	isOpen := d.open
	t.mu.Unlock()
	var found []ublk.Holder
	if isOpen && q.trap.isOnSecondary() {
		found, _ = ublk.KernelHolders(d.path) // The disk may be gone.
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	was := d.use()
	d.searched = found
	if d.use() != was {
		t.markChanged()
	}
}

// isProbed reports whether a probe is known to have a disk open.
func (t *Tracker) isProbed(d *disk) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.takeEvents()
	d.refreshUsers()
	return slices.ContainsFunc(d.knownUsers(), IsProbe)
}

// note records the answer of an inquiry.
func (t *Tracker) note(d *disk, q *inquiry, open bool, since time.Time, failure error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if open != d.open {
		d.opened = since
		t.markChanged()
	}
	d.open, d.since, d.failure = open, since, failure
	if !open {
		d.searched = nil
	}
	if !isClosed(q.answered) {
		close(q.answered)
	}
}
