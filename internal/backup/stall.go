package backup

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/folder"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/proc/procfs"
)

// This file times out calls to a local folder whose disk or network share hangs. A context cannot cancel a system call
// that waits for a hard mount.

// folderTimeout is for how long such a folder may make no progress. Only tests change it.
var folderTimeout = 150 * time.Second

// A watchdog watches the calls of one user of a folder. Once one of them has stalled, all later ones fail.
type watchdog struct{ hasStalled atomic.Bool }

// A watchedCall is one call under a watchdog.
type watchedCall struct {
	mu        sync.Mutex // It is locked during a callback, because the time that a caller takes is not the folder's.
	isActive  bool       // There has been progress since the last tick.
	idleTicks int
}

const ticksPerTimeout = 10

func stallError() error {
	return fmt.Errorf("the folder's disk has not answered for %v. Check that disk or share, and repeat the command", folderTimeout)
}

// watched returns the result of do, unless that stalls. Its goroutine then stays behind.
func watched[T any](w *watchdog, do func(*watchedCall) (T, error)) (none T, _ error) {
	const enough = 64 << 10
	if w.hasStalled.Load() {
		return none, stallError()
	}
	var result T
	call, ended := &watchedCall{isActive: true}, make(chan error, 1)
	go func() {
		var err error
		result, err = do(call)
		ended <- err
	}()
	ticker := time.NewTicker(folderTimeout / ticksPerTimeout)
	defer ticker.Stop()
	for lastBytes := int64(0); ; {
		select {
		case err := <-ended:
			return result, err
		case <-ticker.C:
		}
		bytes, isCounted := procfs.BytesMoved(os.Getpid())
		if call.tick(!isCounted || bytes >= lastBytes+enough) {
			w.hasStalled.Store(true)
			return none, stallError()
		}
		lastBytes = bytes
	}
}

// tick reports whether the call has stalled.
func (c *watchedCall) tick(hasMovedBytes bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idleTicks++
	if hasMovedBytes || c.isActive {
		c.idleTicks, c.isActive = 0, false
	}
	return c.idleTicks >= ticksPerTimeout
}

func (w *watchdog) run(do func(*watchedCall) error) error {
	_, err := watched(w, func(c *watchedCall) (any, error) { return nil, do(c) })
	return err
}

// guarded wraps a callback, so that it counts as progress and is no longer called once the call has timed out.
func guarded[T any](c *watchedCall, callback func(T) error) func(T) error {
	if callback == nil {
		return nil
	}
	return func(value T) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.idleTicks >= ticksPerTimeout {
			return stallError()
		}
		c.isActive = true
		return callback(value)
	}
}

// A localReader reads a folder on this machine under a watchdog, and closes the folder with itself.
type localReader struct {
	reader *folder.Reader
	dir    io.Closer
	*watchdog
}

func (r localReader) Backup() model.Backup { return r.reader.Backup() }

func (r localReader) Attachments() (map[string][]byte, error) {
	return watched(r.watchdog, func(*watchedCall) (map[string][]byte, error) { return r.reader.Attachments() })
}

func (r localReader) Check(ctx context.Context, progress model.Progress) error {
	return r.run(func(c *watchedCall) error {
		report := guarded(c, func(bytes [2]int64) error {
			progress(bytes[0], bytes[1])
			return nil
		})
		return r.reader.Check(ctx, func(done, total int64) { _ = report([2]int64{done, total}) }) // After a stall nobody waits for the result.
	})
}

func (r localReader) Read(ctx context.Context, volume int, take func(*block.Batch) error) error {
	return r.run(func(c *watchedCall) error { return r.reader.Read(ctx, volume, guarded(c, take)) })
}

func (r localReader) Extent(ctx context.Context, volume int, run block.Run) (block.Run, error) {
	return watched(r.watchdog, func(*watchedCall) (block.Run, error) { return r.reader.Extent(ctx, volume, run) })
}

func (r localReader) ReadRuns(ctx context.Context, volume int, runs []block.Run, take func(*block.Batch) error) error {
	return r.run(func(c *watchedCall) error { return r.reader.ReadRuns(ctx, volume, runs, guarded(c, take)) })
}

func (r localReader) HashesOf(ctx context.Context, volume int, runs []block.Run, digest block.Hash) ([]block.Hash, error) {
	return watched(r.watchdog, func(*watchedCall) ([]block.Hash, error) { return r.reader.HashesOf(ctx, volume, runs, digest) })
}

func (r localReader) DifferencesTo(ctx context.Context, volume int, base string, found func(block.Run) error) error {
	return r.run(func(c *watchedCall) error { return r.reader.DifferencesTo(ctx, volume, base, guarded(c, found)) })
}

func (r localReader) Close() error {
	return r.run(func(*watchedCall) error {
		r.reader.Close()
		return r.dir.Close()
	})
}
