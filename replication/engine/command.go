package engine

import (
	"context"

	"github.com/urbd/urbd/replication"
)

// This file has the calls with which other goroutines give commands to an engine and ask for its state.

// Command gives an administrator's command to the core and waits for the answer. If ctx ends after the
// command was posted, the command is still carried out and its answer is dropped. The engine sets cmd.ID.
func (e *Engine) Command(ctx context.Context, cmd *replication.Command) (replication.Reply, error) {
	return call(ctx, e, func(reply chan<- replication.Reply) {
		e.lastCmd++
		cmd.ID = e.lastCmd
		e.replies[cmd.ID] = func(r replication.Reply) {
			if cmd.Kind == replication.CmdDelPeer {
				e.forget(cmd.Peer)
			}
			if cmd.Kind == replication.CmdSecondary && r.Code.OK() && e.shown == 0 && e.cfg.RequestJournal != nil {
				e.cfg.RequestJournal.noteDemotion() // If this engine has never resumed, the entries are still those of its predecessor.
			}
			if cmd.Kind == replication.CmdResize {
				e.resizes--
			}
			e.clearDiskLimits(cmd)
			reply <- r
		}
		e.handsOver = e.handsOver || cmd.Kind == replication.CmdHandOver
		e.endViewsFor(cmd)
		e.setDiskLimits(cmd)
		e.noteDegraded(cmd)
		ev := e.event(replication.EvCommand)
		ev.Cmd = cmd
		e.step()
		if cmd.Kind == replication.CmdNewPeer {
			e.addConn(cmd.Peer)
		}
	})
}

// Status returns a snapshot of the core.
func (e *Engine) Status(ctx context.Context) (*replication.Status, error) {
	return call(ctx, e, func(reply chan<- *replication.Status) {
		reply <- e.status()
	})
}

// Post has f run on the engine's thread, unless the engine ends first. It does not wait. f must
// not block.
func (e *Engine) Post(f func()) { e.box.post(f) }

// Stats are counters that begin at 0 when the engine starts.
type Stats struct {
	Turns     uint64 // rounds of the loop
	Enters    uint64 // io_uring_enter calls
	Dropped   uint64 // completions without a handler
	Steps     uint64 // events given to the core
	Requests  uint64 // requests of ublk
	Completed uint64
	DiskIOs   uint64
	Starved   uint64 // disk operations that waited for a buffer
	Paused    uint64 // times that a data stream was paused
	FreePages uint32 // payload memory that is free, 4 KiB pages
}

// Stats returns the counters. Tests and benchmarks of other packages ask for them, and only the engine's thread may read them.
func (e *Engine) Stats(ctx context.Context) (Stats, error) {
	return call(ctx, e, func(reply chan<- Stats) { reply <- e.counters() })
}

func (e *Engine) counters() Stats {
	s, r := e.stats, e.ring.Stats()
	s.Enters, s.Dropped = r.Enters, r.Dropped
	s.FreePages = e.pool.freePages
	return s
}
