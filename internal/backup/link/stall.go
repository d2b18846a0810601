package link

import (
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/urbd/urbd/internal/proc/procfs"
)

// A stallDetector detects that the server's disk hangs. Such a server still sends heartbeats, so the client would wait
// for ever.
//
// The detector counts heartbeats instead of time. None is sent while the client accepts no data, and that wait is not
// the disk's fault.
type stallDetector struct {
	frames  atomic.Uint64 // It grows before and after each frame, so it is odd while the server works on one, and while it closes the folder.
	stalled chan error

	timeout, period time.Duration
	lastFrames      uint64
	lastBytes       int64
	waited          time.Duration
}

// newStallDetector allows more time than the link's timeout, because a flush to a slow disk is one long wait.
func newStallDetector(timeout time.Duration) *stallDetector {
	return &stallDetector{stalled: make(chan error, 1), timeout: timeout * 5 / 2, period: beatPeriod(timeout)}
}

// tick is called for each heartbeat.
func (d *stallDetector) tick() {
	const enough = 4 << 10 // The heartbeats and the detector itself move fewer bytes.
	bytes, isCounted := procfs.BytesMoved(os.Getpid())
	frames := d.frames.Load()
	d.waited += d.period
	if !isCounted || frames%2 == 0 || frames != d.lastFrames || bytes >= d.lastBytes+enough {
		d.waited = 0
	}
	d.lastFrames, d.lastBytes = frames, bytes
	if d.waited > d.timeout && len(d.stalled) == 0 {
		d.stalled <- fmt.Errorf("the folder's disk has not answered for %v. Check that disk or share, and repeat the command", d.timeout)
	}
}
