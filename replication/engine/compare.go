package engine

import (
	"context"
	"crypto/sha256"
	"fmt"
	"sync"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/compare"
)

// This file is the engine's part of a comparison (package compare), in which all UpToDate disks read the same range at
// the same point in the order of writes. Scrubs and repairs call Compare. A replacement is a comparison that also
// overwrites the range with good data. The core never sees data, so the engine passes them in and out, and computes the
// digests in other goroutines.

// comparisonState is the engine's state for comparisons.
type comparisonState struct {
	turn    chan struct{}  // It holds a token while a replacement is under way, because all replacements share one request tag.
	hashing sync.WaitGroup // The goroutines that read payload memory.

	// These belong to the engine's thread.
	buf     uint32 // The buffer with the replacement.
	written func(errno int32)
}

// Compare carries out a comparison on a volume, as repair.Volume describes it.
func (e *Engine) Compare(ctx context.Context, vol int, r compare.Request, data []byte) (compare.Result, error) {
	if (r.Kind == compare.Data || r.Expected != nil) && (len(data) != int(r.Bytes) || len(data) == 0 || r.Bytes > r.Kind.MaxBytes()) {
		panic(fmt.Sprintf("engine: %d bytes of data for a comparison of %d", len(data), r.Bytes))
	}
	if r.Expected != nil {
		return e.replace(ctx, vol, r, append([]byte(nil), data...))
	}
	read := make([]byte, len(data)) // The caller may have gone when the answer comes.
	seen, err := call(ctx, e, func(reply chan<- compare.Result) {
		e.requestComparison(vol, r, func(seen compare.Result) {
			if seen.Buf != 0 {
				copy(read, e.pool.mem(seen.Buf))
				e.free([]replication.BufID{replication.BufID(seen.Buf)})
			}
			reply <- seen
		})
	})
	if err == nil {
		copy(data, read)
	}
	return seen, err
}

func (e *Engine) requestComparison(vol int, r compare.Request, then func(compare.Result)) {
	e.lastCmd++
	e.replies[e.lastCmd] = func(reply replication.Reply) {
		if reply.Comparison == nil { // The volume has been removed.
			reply.Comparison = &compare.Result{Outcome: compare.NoGoodDisk}
		}
		then(*reply.Comparison)
	}
	e.event(replication.EvCommand).Cmd = &replication.Command{Kind: replication.CmdCompare, ID: e.lastCmd, Vol: vol, Compare: &r}
	e.step()
}

// replace carries out a comparison with a replacement, and waits for the end of its write.
func (e *Engine) replace(ctx context.Context, vol int, r compare.Request, data []byte) (compare.Result, error) {
	ended := make(chan compare.Result, 1)
	select {
	case e.comparisons.turn <- struct{}{}:
		e.box.post(func() { e.beginReplacement(vol, r, data, ended) })
	case <-ctx.Done():
		return compare.Result{}, ctx.Err()
	case <-e.dead:
		return compare.Result{}, ErrStopped
	}
	select {
	case seen := <-ended:
		return seen, nil
	case <-ctx.Done():
		return compare.Result{}, ctx.Err()
	case <-e.dead:
		return compare.Result{}, ErrStopped
	}
}

func (e *Engine) beginReplacement(vol int, r compare.Request, data []byte, ended chan<- compare.Result) {
	s := &e.comparisons
	buf, mem, ok := e.pool.get(r.Bytes)
	if !ok {
		<-s.turn
		ended <- compare.Result{Outcome: compare.Dropped}
		return
	}
	copy(mem, data)
	end := func(outcome compare.Outcome) {
		s.buf, s.written = 0, nil
		e.free([]replication.BufID{replication.BufID(buf)})
		<-s.turn
		ended <- compare.Result{Outcome: outcome}
	}
	s.buf = buf
	s.written = func(errno int32) {
		if errno != 0 {
			end(compare.Dropped)
		} else {
			end(compare.Replaced)
		}
	}
	e.requestComparison(vol, r, func(seen compare.Result) {
		if seen.Outcome != compare.Replaced {
			end(seen.Outcome)
		}
	})
}

// hashAside computes the digest of a comparison's read in a goroutine, and then reports the read to the core. Hashing 1
// MiB takes a millisecond or more, and no request should wait for that.
func (e *Engine) hashAside(x io) {
	data := e.pool.mem(uint32(x.buf))[:x.bytes]
	e.comparisons.hashing.Go(func() {
		sum := sha256.Sum256(data)
		e.box.post(func() {
			ev := e.event(replication.EvDiskDone)
			ev.Vol, ev.ID, ev.Buf, ev.Digest, ev.Check = x.vol.vol, x.id, x.buf, sum[:], x.check()
			e.step()
		})
	})
}
