package adm

import (
	"bytes"
	"slices"
	"strings"
	"sync"

	"github.com/urbd/urbd/control/config"
)

// Much of the time that a resource takes to go down is spent waiting: for its peers, and for the kernel
// to let go of disks and block devices. Those waits overlap if several resources go down side by side.

// mostWorkers is how many resources go down at a time. Each worker has a process of the setup tool.
const mostWorkers = 8

// mayWorkSideBySide reports whether there are many targets, and their order does not matter.
func (a *app) mayWorkSideBySide(targets []target) bool {
	onAnother := func(v *config.Volume) bool {
		return strings.HasPrefix(v.Disk, "/dev/drbd") || strings.HasPrefix(v.Disk, "/dev/ublkb")
	}
	stacked := slices.ContainsFunc(targets, func(t target) bool { return t.host != nil && slices.ContainsFunc(t.host.Volumes, onAnother) })
	return a.many && !a.opts.dryRun && a.opts.setup == "" && !stacked
}

// runSideBySide is runDirect with several workers. What is printed about one target stays together.
func (a *app) runSideBySide(cmd *command, targets []target) (worst int) {
	var mu sync.Mutex // It guards targets, worst and our output.
	next := func() (t target, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		if ok = len(targets) > 0 && worst < exitExecute; ok {
			t, targets = targets[0], targets[1:]
		}
		return t, ok
	}
	var workers sync.WaitGroup
	for range min(mostWorkers, len(targets)/4) {
		workers.Go(func() {
			var out, messages lockedBuffer
			worker := *a
			worker.stdin, worker.stdout, worker.stderr, worker.servers = nil, &out, &messages, nil
			defer func() { worker.servers.end() }()
			for t, ok := next(); ok; t, ok = next() {
				code := worker.runTarget(cmd, t)
				mu.Lock()
				worst = max(worst, code)
				_, _ = a.stdout.Write(out.take())
				_, _ = a.stderr.Write(messages.take())
				mu.Unlock()
			}
		})
	}
	workers.Wait()
	return worst
}

// lockedBuffer collects output that a lower tool may add to at any time, as when it crashes.
type lockedBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *lockedBuffer) take() []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.text.Reset()
	return bytes.Clone(b.text.Bytes())
}
