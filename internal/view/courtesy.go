package view

import (
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// A reader that gives way works for one turn, and then pauses.
	turn = 10 * time.Millisecond
	// mostPause is by how many times the pause exceeds the work at full load. That is reached when the resource keeps its
	// disk busy for the share fullLoad of the time, because a writer that waits for each answer gets no further.
	mostPause = 15
	fullLoad  = 0.25
	// longestPause keeps one slow read from stopping a backup for long.
	longestPause = time.Second
)

// courtesy has a reader pause in proportion to how busy the resource keeps its disks. The reader's work is the time of its
// reads, or its process's time on a CPU if that is more. Time in which it waits for a slow link costs nobody anything.
type courtesy struct {
	pausing sync.Mutex // All readers wait during a pause.
	began   time.Time  // When the turn began, and what the two sums were then.
	cpu     time.Duration
	wasBusy time.Duration
	paused  time.Duration // The pause with which the turn began.

	mu      sync.Mutex
	busy    time.Duration // The sum of the times that the resource's own operations have taken.
	reading time.Duration // The time of our reads in this turn.
}

func (c *courtesy) begin() { c.began, c.cpu = time.Now(), cpuTime() }

func (c *courtesy) noteBusy(sum time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.busy = sum
}

func (c *courtesy) noteRead(began time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reading += time.Since(began)
}

// giveWay is called before each read. It returns early if stop is closed.
func (c *courtesy) giveWay(stop <-chan struct{}) {
	c.pausing.Lock()
	defer c.pausing.Unlock()
	if pause := c.endTurn(time.Now(), cpuTime); pause > 0 {
		select {
		case <-time.After(pause):
		case <-stop:
		}
	}
}

// endTurn returns the pause that is due now.
func (c *courtesy) endTurn(now time.Time, cpu func() time.Duration) (pause time.Duration) {
	worked := now.Sub(c.began) - c.paused
	if worked < turn {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	usedCPU := cpu()
	load := min(float64(c.busy-c.wasBusy)/float64(now.Sub(c.began))/fullLoad, 1)
	work := min(max(c.reading, usedCPU-c.cpu), 2*worked)
	c.paused = min(time.Duration(mostPause*load*float64(work)), longestPause)
	c.began, c.cpu, c.wasBusy, c.reading = now, usedCPU, c.busy, 0
	return c.paused
}

func cpuTime() time.Duration {
	var ts unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &ts) // Every Linux has this clock.
	return time.Duration(ts.Nano())
}
