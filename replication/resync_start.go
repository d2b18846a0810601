package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file begins a resync once its direction is decided and the blocks to copy are marked. Each node first runs its
// before-resync handler, and stores what it needs to continue the resync after a crash. In DRBD 8.4's dialect the
// source then sends a sync UUID, which the target takes as its generation for the time of the resync. DRBD 9's dialect
// has none (resync_dialect9.go). The resyncs of new space, and those after a Primary was Ahead, begin here too.

// startSource enters SyncSource if the handler allows it.
func (p *PeerDevice) startSource() { p.beforeResync("before-resync-source", p.enterSource) }

// enterSource enters SyncSource. The sync UUID is on stable storage before it is announced. Mirrors
// drbd_start_resync(C_SYNC_SOURCE).
func (p *PeerDevice) enterSource() {
	if p.conn.targetLeadsResync() {
		p.enterSource9()
		return
	}
	d, c, n := p.dev, p.dev.c, p.conn
	u, moves := d.gens.StartSource(int(n.peer), c.random()), p.replChanges
	d.store.Sync(func(ok bool) {
		if !ok || !n.usable() || p.replChanges != moves || min(d.disk, p.disk) < state.Inconsistent {
			return // Either node may have lost its disk meanwhile.
		}
		// The target is Inconsistent even if the resync is paused from its start.
		c.request("start resync", func(s *resource.State) {
			p.of(s).Move(state.SyncSource)
			p.of(s).Disk = state.Inconsistent
		})
		p.noteUntouched()
		p.sendSyncUUID(u)
		p.resyncProgress()
	})
}

// startTarget adopts the sync UUID, and enters SyncTarget if the handler allows it. The source has made that
// UUID its bitmap UUID. So if the connection breaks while the handler runs, the two nodes recognise each
// other by it.
func (p *PeerDevice) startTarget(sync uint64) {
	if p.conn.targetLeadsResync() {
		p.startTarget9()
		return
	}
	d := p.dev
	d.gens.StartTarget(int(p.conn.peer), sync, d.c.role == state.Primary)
	d.store.Sync(nil)
	p.beforeResync("before-resync-target", func() {
		if d.disk >= state.Inconsistent { // Our disk may have failed meanwhile.
			p.enterTarget()
		}
	})
}

// enterTarget enters SyncTarget, which makes our disk Inconsistent. That state and our generation are on
// stable storage before the first block is written.
func (p *PeerDevice) enterTarget() {
	d, c := p.dev, p.dev.c
	c.request("start resync", func(s *resource.State) {
		p.of(s).Move(state.SyncTarget)
		d.of(s).Move(state.Inconsistent)
	})
	s := p.rs
	s.Enter()
	p.noteSourcePosition() // An earlier resync may have brought us data up to the source's present position.
	p.markThirdNodesAhead()
	d.store.BecomesTarget()
	// Our bits must be on disk, because the source clears its own as we write.
	d.store.WriteBitmap(func(ok bool) { p.takeFirstGeneration(ok && !s.HasEnded()) })
	d.store.Sync(func(ok bool) {
		if !p.rs.Entered(s) {
			return
		}
		c.mayProceed = true
		if ok && !s.HasEnded() && p.repl.IsTarget() {
			s.Activate(c.now)
			p.resyncProgress()
		}
	})
}

// oldTools is the exit code of a very old drbdadm that does not know the handler before-resync-source.
const oldTools = 3

// beforeResync runs a handler that may need to see the data as they are before a resync, and calls then when
// the handler has ended. The connection's data stream is not read meanwhile, just as DRBD's receiver waits.
// Any exit code but 0 ends the connection. Mirrors drbd_start_resync.
func (p *PeerDevice) beforeResync(name string, then func()) {
	c, n, moves, session := p.dev.c, p.conn, p.replChanges, p.conn.session
	n.held++
	c.serial++
	id := makeID(idHandler, n.idx, 0, c.serial)
	c.handlers = append(c.handlers, handlerWait{id, func(exit int32) {
		n.held--
		p.isEarlyTarget = false
		c.mayProceed = true
		n.reconnect()
		switch {
		case session.HasEnded() || p.replChanges != moves:
		case exit != 0 && !(name == "before-resync-source" && exit == oldTools):
			n.giveUp(state.CauseHandler, fmt.Sprintf("%s handler returned %d, dropping connection", name, exit))
		default:
			then()
		}
	}})
	c.runHandler(name, p.dev, p)
	c.out.Handler[len(c.out.Handler)-1].ID = id
}

// resyncAfterGrow synchronises the space by which the volume grew. source says whether we are its source.
// This resync begins without an exchange of bitmaps. So a target that may have missed writes to the old
// space takes all blocks.
func (p *PeerDevice) resyncAfterGrow(source bool) {
	if d := p.dev; p.isWorseDisk(!source) && d.store.IsOpen() && p.slot >= 0 {
		d.store.MarkAll(p.slot)
	}
	if source {
		p.claimBitmap()
		if p.conn.targetLeadsResync() {
			p.isEarlyTarget = true
			p.dev.forgetAcksLeftBehind()
		}
		p.startSource()
		return
	}
	p.dev.c.request("resync of new space", func(s *resource.State) { p.of(s).Move(state.WFSyncUUID) })
}

// isGoodCopy reports whether the peer's disk may stand in for ours. The target of a resync may not, even if we still
// show it as UpToDate: a write that only it has done would be overwritten.
func (p *PeerDevice) isGoodCopy() bool { return p.disk == state.UpToDate && !p.isEarlyTarget }

// isWorseDisk compares the states of the two disks. With ours true it reports whether our disk is the worse one, and
// with ours false whether the peer's is.
func (p *PeerDevice) isWorseDisk(ours bool) bool {
	if ours {
		return p.dev.disk < p.disk
	}
	return p.disk < p.dev.disk
}

// noteUntouched is called when we become the source of a resync. It makes a Secondary announce no dirty bits from now
// on, because the after-split-brain policies take their number for the size of our changes, and the bits of a resync
// only say what the target lacks. A resync that resolves a split brain is the exception. If it is interrupted before
// the target has stored that it lost, the policies decide again, and must see the same numbers.
func (p *PeerDevice) noteUntouched() {
	said, _ := p.dev.gens.Heard(int(p.conn.peer))
	hasForked := said.Bitmap != 0 && !uuid.Same(said.Current, p.dev.gens.Current()) && !uuid.Same(said.Current, p.gen().Bitmap)
	p.untouchedSinceResync = !p.dev.c.inUse() && !hasForked
}

// aheadPause is how long we stay Ahead after the peer has got all writes that were sent, in ns.
const aheadPause = 1e9

// aheadTimer starts the resync a while after the peer has reported all sent writes stable. It returns the
// time at which it wants to run again. Mirrors start_resync_timer_fn.
func (p *PeerDevice) aheadTimer() int64 {
	c := p.dev.c
	switch {
	case p.aheadUntil < 0 || p.inFlight > 0:
		return 0
	case p.aheadUntil == 0:
		p.aheadUntil = c.now + aheadPause
	case c.now >= p.aheadUntil && p.dev.disk == state.Inconsistent:
		// The resync would make the peer's disk Inconsistent too. A handshake finds a better source, if there is one.
		p.aheadUntil = -1
		p.conn.connectAnew("the disk is Inconsistent, and cannot be the source of a resync: connecting anew")
		return 0
	case c.now >= p.aheadUntil:
		p.aheadUntil = -1
		p.startSource()
		return 0
	}
	return p.aheadUntil
}
