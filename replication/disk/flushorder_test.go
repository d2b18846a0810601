package disk

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// lateAnswer stands between a ring and a Device, and holds back the completion of operation 1.
type lateAnswer struct {
	dev   *Device
	token uring.Token
	seen  int // How many completions the kernel has posted.
}

func (l *lateAnswer) Complete(t uring.Token, res int32, flags uint32) {
	l.seen++
	if l.dev.lanes[t.Index()].op.id == 1 {
		l.token = t
		return
	}
	l.dev.Complete(t, res, flags)
}

// The kernel answers a flush and the preflush of meta data before an earlier flush. If that one has dropped the cache,
// the flush must not succeed, and the meta data must not be written.
func TestFlushWaitsForEarlierFlushes(t *testing.T) {
	for name, c := range map[string]struct {
		first  unix.Errno
		giveUp bool
		want   unix.Errno
	}{
		"the first succeeds":   {},
		"the first fails":      {first: unix.EIO, want: unix.EIO},
		"the disk is given up": {giveUp: true, want: unix.EIO},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFile(t, t.TempDir(), 1<<20)
			b := newBench(t, f, f, Options{})
			f.direct = true
			late := &lateAnswer{dev: b.dev}
			b.ring.Detach(b.dev.kind)
			b.dev.kind = b.ring.Attach(late)
			page := b.mem.Bytes()[:4096]
			copy(page, "meta data")

			b.dev.Flush(1)
			b.dev.Flush(2)
			b.dev.WriteMeta(3, 0, page, true)
			for late.seen < 3 {
				if err := b.ring.SubmitAndWait(1, time.Minute); err != nil {
					t.Fatal(err)
				}
				b.ring.Dispatch()
			}
			if len(b.done) != 0 {
				t.Fatalf("operations have ended before the first flush: %v", b.done)
			}
			if c.giveUp {
				b.dev.GiveUp(func(uint64, []byte) {})
				if got := b.dev.InFlight(); got != 1 {
					t.Errorf("%d operations are left, want only the one that the kernel has", got)
				}
			}
			b.dev.Complete(late.token, -int32(c.first), 0)
			b.run()

			for id := uint64(1); id <= 3; id++ {
				if got, isDone := b.done[id]; !isDone || got != int32(c.want) {
					t.Errorf("operation %d: done %v with errno %d, want errno %d", id, isDone, got, c.want)
				}
			}
			stored, err := os.ReadFile(f.path)
			if err != nil {
				t.Fatal(err)
			}
			if isWritten := bytes.HasPrefix(stored, page); isWritten != (c.want == 0) {
				t.Errorf("the meta data were written: %v", isWritten)
			}
		})
	}
}
