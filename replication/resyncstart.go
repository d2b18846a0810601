package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
)

// This file begins a resync.

// startSource enters SyncSource if the handler allows it.
func (p *PeerDevice) startSource() { p.beforeResync("before-resync-source", p.enterSource) }

// enterSource enters SyncSource: the sync UUID is made, made durable, then
// announced. Mirrors drbd_start_resync(C_SYNC_SOURCE).
func (p *PeerDevice) enterSource() {
	if p.conn.nine() {
		p.enterSource9()
		return
	}
	d, c, n := p.dev, p.dev.c, p.conn
	u, moves := d.ids.StartSource(int(n.peer), c.random()), p.moves
	d.meta.sync(func(ok bool) {
		if !ok || !n.usable() || p.moves != moves || min(d.disk, p.disk) < state.Inconsistent {
			return // one of both may have lost its disk meanwhile
		}
		// Also one that is paused from its start has an Inconsistent target.
		c.request("start resync", func(s *resource.State) {
			p.of(s).Move(state.SyncSource)
			p.of(s).Disk = state.Inconsistent
		})
		p.served = !c.inUse()
		p.sendSyncUUID(u)
		p.rs.progress(p)
	})
}

// startTarget takes the generation of the resync, and enters SyncTarget if the handler allows
// it. The source has made that generation its bitmap UUID: if the connection breaks while the
// handler runs, it is what both know each other by.
func (p *PeerDevice) startTarget(sync uint64) {
	if p.conn.nine() {
		p.startTarget9()
		return
	}
	d := p.dev
	d.ids.StartTarget(int(p.conn.peer), sync, d.c.role == state.Primary)
	d.meta.sync(nil)
	p.beforeResync("before-resync-target", func() {
		if d.disk >= state.Inconsistent { // it may have failed meanwhile
			p.enterTarget()
		}
	})
}

// enterTarget enters SyncTarget: our disk is Inconsistent from here on. That and our
// generation are stable before the first block is written.
func (p *PeerDevice) enterTarget() {
	d, c := p.dev, p.dev.c
	c.request("start resync", func(s *resource.State) {
		p.of(s).Move(state.SyncTarget)
		d.of(s).Move(state.Inconsistent)
	})
	p.rs.active, p.rs.entering = false, true
	p.markThirdsAhead()
	d.meta.writeBitmap(nil) // the source clears its bits as we write
	d.meta.sync(func(ok bool) {
		p.rs.entering = false
		c.kick = true
		if ok && p.repl.Syncing() && p.repl.IsTarget() {
			p.rs.active, p.rs.next = true, c.now
			p.rs.progress(p)
		}
	})
}

// oldTools is the exit code of a before-resync-source handler that drbdadm of long ago ends
// with where it knows none.
const oldTools = 3

// beforeResync runs a handler that may have to see the data as they are before a resync,
// and goes on when it has ended. The connection's data stream is not read meanwhile, as DRBD's
// receiver waits. Any exit code but 0 ends the connection. Mirrors drbd_start_resync.
func (p *PeerDevice) beforeResync(name string, then func()) {
	c, n, moves, session := p.dev.c, p.conn, p.moves, p.conn.session
	n.held++
	c.serial++
	id := makeID(idHandler, n.idx, 0, c.serial)
	c.handlers = append(c.handlers, handlerWait{id, func(exit int32) {
		n.held--
		c.kick = true
		n.reconnect()
		switch {
		case !n.usable() || n.session != session || p.moves != moves:
		case exit != 0 && !(name == "before-resync-source" && exit == oldTools):
			n.giveUp(fmt.Sprintf("%s handler returned %d, dropping connection", name, exit))
		default:
			then()
		}
	}})
	c.runHandler(name, p.dev, p)
	c.out.Handler[len(c.out.Handler)-1].ID = id
}

// resyncAfterGrow synchronises the part by which the volume grew. The Primary
// is the source; of two equals the one that accepted the control stream.
func (p *PeerDevice) resyncAfterGrow(source bool) {
	if source {
		p.claimBitmap()
		p.startSource()
		return
	}
	p.dev.c.request("resync of new space", func(s *resource.State) { p.of(s).Move(state.WFSyncUUID) })
}

// aheadPause is how long we stay Ahead after the peer has everything that was
// sent, in ns.
const aheadPause = 1e9

// aheadTimer starts the resync a while after the peer has reported everything
// stable that was sent; it returns when it wants to look again. Mirrors
// start_resync_timer_fn.
func (p *PeerDevice) aheadTimer() int64 {
	c := p.dev.c
	switch {
	case p.aheadUntil < 0 || p.inFlight > 0:
		return 0
	case p.aheadUntil == 0:
		p.aheadUntil = c.now + aheadPause
	case c.now >= p.aheadUntil:
		p.aheadUntil = -1
		p.startSource()
		return 0
	}
	return p.aheadUntil
}
