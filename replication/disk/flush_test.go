package disk

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// fullOnce stands between a ring and a Device, and turns one completion into ENOSPC.
type fullOnce struct {
	dev   *Device
	after int // This many completions pass first.
}

func (f *fullOnce) Complete(t uring.Token, res int32, flags uint32) {
	if f.after == 0 {
		res = -int32(unix.ENOSPC)
	}
	f.after--
	f.dev.Complete(t, res, flags)
}

// The kernel reports a failed write-back once. Neither a retry nor a write with FUA may hide that report.
func TestNoSpace(t *testing.T) {
	flush := func(d *Device, _ []byte) { d.Flush(1) }
	write := func(d *Device, m []byte) { d.Write(1, 0, m, false) }
	fua := func(d *Device, m []byte) { d.Write(1, 0, m, true) }
	meta := func(d *Device, m []byte) { d.WriteMeta(1, 0, m, true) }
	zero := func(d *Device, _ []byte) { d.WriteZeroes(1, 0, 4096, true, true) }
	for _, c := range []struct {
		name            string
		submit          func(*Device, []byte)
		buffered, block bool
		after           int
		want, nextFlush unix.Errno
	}{
		{name: "flush", submit: flush, want: unix.EIO},
		{name: "preflush", submit: meta, want: unix.EIO},
		{name: "preflush of a block device", submit: meta, block: true, want: unix.EIO},
		{name: "meta data on a block device", submit: meta, block: true, after: 1, want: unix.ENOSPC},
		{name: "postflush", submit: zero, after: 1, want: unix.EIO, nextFlush: unix.EIO},
		{name: "direct FUA", submit: fua},
		{name: "buffered write", submit: write, buffered: true},
		{name: "buffered FUA", submit: fua, buffered: true, want: unix.EIO, nextFlush: unix.EIO},
		{name: "buffered postflush", submit: zero, buffered: true, after: 1, want: unix.EIO, nextFlush: unix.EIO},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFile(t, t.TempDir(), 1<<20)
			b := newBench(t, f, f, Options{})
			f.direct, f.block = !c.buffered, c.block
			b.ring.Detach(b.dev.kind)
			b.dev.kind = b.ring.Attach(&fullOnce{b.dev, c.after})
			c.submit(b.dev, b.mem.Bytes()[:4096])
			b.run()
			b.dev.Flush(2)
			b.run()
			if b.done[1] != int32(c.want) || b.done[2] != int32(c.nextFlush) {
				t.Errorf("errno %d, and %d for the next flush; want %d and %d", b.done[1], b.done[2], c.want, c.nextFlush)
			}
		})
	}
}

// Only one of several flushes would hear of a failed write-back, so the others wait for its result.
func TestPageCacheIsFlushedByOneAtATime(t *testing.T) {
	for name, c := range map[string]struct {
		trouble func(*bench)
		want    unix.Errno
	}{
		"all succeed":          {func(*bench) {}, 0},
		"the first fails":      {func(b *bench) { b.dev.handleFailure(&lane{op: b.dev.flusher}, unix.EIO) }, unix.EIO},
		"the disk is given up": {func(b *bench) { b.dev.GiveUp(func(uint64, []byte) {}) }, unix.EIO},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFile(t, t.TempDir(), 1<<20)
			b := newBench(t, f, f, Options{})
			f.direct = false
			b.dev.Write(1, 0, b.mem.Bytes()[:4096], true)
			b.dev.Flush(2)
			b.dev.WriteMeta(3, 4096, b.mem.Bytes()[:4096], true)
			if got := b.dev.Stats().Parts; got != 1 {
				t.Errorf("the kernel has %d operations that flush, want 1", got)
			}
			b.dev.WriteZeroes(4, 8192, 4096, true, true)
			c.trouble(b)
			b.run()
			for id := uint64(1); id <= 4; id++ {
				if got, isDone := b.done[id]; !isDone || got != int32(c.want) {
					t.Errorf("operation %d: done %v with errno %d, want errno %d", id, isDone, got, c.want)
				}
			}
		})
	}
}

// A device that reports no cache may get one at any time, so each change to it is made durable.
func TestDeviceThatMayGainACache(t *testing.T) {
	for _, c := range []struct {
		folder, cache string
		durable       bool
	}{{"dm", "write through", true}, {"md", "write through", true}, {"dm", "write back", false}, {"device", "write through", true}} {
		t.Run(c.folder+" "+c.cache, func(t *testing.T) {
			dir := t.TempDir()
			for _, name := range []string{"queue", c.folder} {
				if err := os.Mkdir(filepath.Join(dir, name), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			err := os.WriteFile(dir+"/queue/write_cache", []byte(c.cache), 0o600)
			if err != nil {
				t.Fatal(err)
			}
			f := newFile(t, dir, 1<<20)
			if f.limits, err = queueLimits(dir+"/queue", 0); err != nil {
				t.Fatal(err)
			}
			if flags := (&op{file: f, code: opWrite}).flags(); (flags == unix.RWF_DSYNC) != c.durable {
				t.Errorf("a write has the flags %#x", flags)
			}
			b := newBench(t, f, f, Options{})
			b.dev.Write(1, 0, b.mem.Bytes()[:4096], false)
			b.dev.WriteZeroes(2, 4096, 4096, true, false)
			b.ok()
			want := uint64(2)
			if c.durable {
				want++ // A flush follows the zeroing.
			}
			if got := b.dev.Stats().Parts; got != want {
				t.Errorf("%d submissions, want %d", got, want)
			}
			closed := &File{fd: -1, limits: f.limits}
			if c.durable && closed.Sync() == nil {
				t.Error("Sync does not reach the kernel")
			}
		})
	}
}
