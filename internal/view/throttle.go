package view

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// This file slows a backup's reads down while applications use the resource's disks. The daemon reports how busy the
// disks are with each answer to a Sync. The reader works in time slices, and pauses after each in proportion to that
// load.

const (
	// A throttled reader works for one timeSlice, and then pauses.
	timeSlice = 10 * time.Millisecond
	// At full load, the pause is cpuPause times the reader's CPU time. Full load means that the resource keeps its disk
	// busy for the fraction cpuLoad of the time, because a writer on a fast disk reaches no more than that.
	cpuPause, cpuLoad = 15, 0.25
	// diskPause and diskLoad are the same for the time of the reads. A reader that has to keep up pauses for no longer than
	// it has read, because each write adds to the work of the next such reader.
	diskPause, diskLoad = 4, 2.0 / 3
	// longestPause keeps one slow read from stopping a backup for long.
	longestPause = time.Second

	// The disks count as in use for usedFor after a request of the resource, and for unknownFor after the view's instant.
	usedFor, unknownFor = 5 * time.Second, 250 * time.Millisecond

	// A disk that takes slowRead for a request has to seek. It passes over bytesPerSecond in the time that a request saves.
	slowRead       = 2 * time.Millisecond
	bytesPerSecond = 100 << 20
)

// throttle makes a reader yield to the resource. While the resource uses its disks, there is one read at a time, so
// that an application waits behind no more than one. The reader also pauses in proportion to how busy the disks are.
// Time that it spends waiting for a slow link is not charged.
type throttle struct {
	// This and isUrgent are as in Options.
	keepsUp  bool
	isUrgent bool
	cpuTime  func() time.Duration // It returns what the process has used so far.

	pausing chan struct{} // It has an element during a pause. All readers wait for that.
	began   time.Time     // When the time slice began, and the two totals at that time.
	cpu     time.Duration
	wasBusy time.Duration
	paused  time.Duration // The pause with which the time slice began.

	mu        sync.Mutex
	busy      time.Duration // The sum of the times that the resource's own operations have taken.
	usedUntil time.Time
	reading   time.Duration // The time of our reads in this time slice.
	usualRead time.Duration // The moving mean of the reads that had the disk to themselves.
	isTaken   bool          // Such a read is under way.
	waiting   []waitingRead // They are sorted by offset.
}

type waitingRead struct {
	offset int64
	admit  chan struct{}
}

func (c *throttle) begin() {
	c.began, c.cpu = time.Now(), c.cpuTime()
	c.usedUntil, c.pausing = c.began.Add(unknownFor), make(chan struct{}, 1)
}

func (c *throttle) noteBusy(sum time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if sum != c.busy {
		c.busy, c.usedUntil = sum, time.Now().Add(usedFor)
	}
}

// read calls do, which reads the disk from an offset on, when the throttle allows it. do makes one request at a time,
// and starts none after a time slice. read does not pause if stop is closed.
func (c *throttle) read(offset int64, stop <-chan struct{}, do func() (requests int, _ error)) error {
	isAlone := c.enter(offset)
	c.giveWay(stop)
	began := time.Now()
	requests, err := do()
	c.leave(time.Since(began), max(requests, 1), isAlone)
	return err
}

// enter waits for the reads before this one, if the disks are in use. The lowest offset goes first, so that a disk seeks
// little, and the view can be released early.
func (c *throttle) enter(offset int64) (isAlone bool) {
	admit := make(chan struct{})
	c.mu.Lock()
	isAlone = time.Now().Before(c.usedUntil)
	switch {
	case isAlone && c.isTaken:
		at, _ := slices.BinarySearchFunc(c.waiting, offset, func(w waitingRead, offset int64) int { return cmp.Compare(w.offset, offset) })
		c.waiting = slices.Insert(c.waiting, at, waitingRead{offset, admit})
	default:
		c.isTaken = c.isTaken || isAlone
		close(admit)
	}
	c.mu.Unlock()
	<-admit
	return isAlone
}

func (c *throttle) leave(took time.Duration, requests int, wasAlone bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reading += took
	if !wasAlone {
		return
	}
	c.usualRead += (took/time.Duration(requests) - c.usualRead) / 8
	c.isTaken = len(c.waiting) > 0
	if c.isTaken {
		close(c.waiting[0].admit)
		c.waiting = c.waiting[1:]
	}
}

// cheapGap returns how many unwanted bytes cost less than another request.
func (c *throttle) cheapGap() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.usualRead < slowRead {
		return 0
	}
	return int64(c.usualRead.Seconds() * bytesPerSecond)
}

func (c *throttle) giveWay(stop <-chan struct{}) {
	c.pausing <- struct{}{}
	defer func() { <-c.pausing }()
	if pause := c.endSlice(time.Now()); pause > 0 {
		select {
		case <-time.After(pause):
		case <-stop:
		}
	}
}

// endSlice ends the time slice if it is used up, and returns the pause that is due.
func (c *throttle) endSlice(now time.Time) (pause time.Duration) {
	worked := now.Sub(c.began) - c.paused
	if worked < timeSlice {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	usedCPU := c.cpuTime()
	load := float64(c.busy-c.wasBusy) / float64(now.Sub(c.began))
	perRead := diskPause * min(load/diskLoad, 1)
	if c.keepsUp {
		perRead = min(perRead, 1)
	}
	forDisk := perRead * float64(min(c.reading, worked))
	forCPU := cpuPause * min(load/cpuLoad, 1) * float64(min(usedCPU-c.cpu, 2*worked))
	if c.keepsUp && c.isUrgent {
		forCPU = min(forCPU, float64(worked))
	}
	c.paused = min(time.Duration(max(forDisk, forCPU)), longestPause)
	c.began, c.cpu, c.wasBusy, c.reading = now, usedCPU, c.busy, 0
	return c.paused
}

func cpuTime() time.Duration {
	var ts unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &ts) // Every Linux has this clock.
	return time.Duration(ts.Nano())
}
