package replication

import (
	"github.com/urbd/urbd/replication/internal/blocks"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file keeps the transfer log short without ending epochs. A write stays in that log until the peer reports its
// epoch, the writes between two barriers, as stable. The end of an epoch costs the peer a flush that no application
// asked for. So in a pair of urbd nodes an epoch stays open while writes keep coming, and its writes are folded: of the
// writes that both disks have done, the youngest one stays in the log and takes over the blocks and extents of the
// others. This is not possible in a cluster, where third nodes need a report on each write, nor with kernel DRBD, which
// keeps each write until its epoch ends.

const (
	foldEvery        = 256 // The epoch is folded after this many further writes.
	maxEpochLifetime = 5e9 // In ns. It is limited because a lost connection costs a resync of all that the epoch wrote.
)

// foldEpoch folds the open epoch when it has grown or its time is up. If that removed any writes, or a write
// is still on its way, the epoch gets more time. Large writes on a slow link are so few that there may be none to fold.
func (c *Core) foldEpoch() {
	e := &c.epoch
	if e.until == 0 || e.writes < e.unfolded+foldEvery && c.now < e.until {
		return
	}
	before, isBusy := e.writes, false
	if !c.isCluster() && len(c.waiters) == 0 {
		c.tl.walk(func(r *Request) bool {
			switch p := r.dev.onlyPeer(); {
			case p == nil:
			case p.mayFold(r):
				p.fold(r) // This frees r or a request that the walk has already passed.
			case !r.done && r.net[p.conn.idx]&expWriteAck != 0 && p.mayProlongEpochFor(r):
				isBusy = true
			}
			return true
		})
	}
	e.unfolded = e.writes
	if e.writes < before || isBusy {
		e.until = min(c.now+epochLifetime, e.began+maxEpochLifetime)
	}
}

// mayFold reports whether a write waits only for its barrier ack, and may be folded.
func (p *PeerDevice) mayFold(r *Request) bool {
	return r.done && r.local&localOK != 0 && r.net[p.conn.idx]&^ackedStable == netSent|netOK|expWriteAck|expBarrAck && p.mayProlongEpochFor(r)
}

// mayProlongEpochFor reports whether a request is a write of the open epoch, in a healthy pair of urbd nodes whose
// activity log has room.
func (p *PeerDevice) mayProlongEpochFor(r *Request) bool {
	d := p.dev
	return r.op == OpWrite && r.epoch == d.c.epoch.number && r.inAL && p.conn.isUrbdPair() && p.conn.net.MaxEpochSize > foldEvery &&
		p.repl == state.Established && p.disk == state.UpToDate && d.disk == state.UpToDate &&
		d.mustFlush() && d.store.ExtentsHeld() <= d.store.LogSlots()/2
}

// fold merges a write with the request that represents the folded writes of its epoch. The younger of the two
// remains.
func (p *PeerDevice) fold(r *Request) {
	d, c := p.dev, p.dev.c
	older, younger := d.foldTarget, r
	if older == nil || older == r || !p.mayFold(older) {
		d.foldTarget = r
		return
	}
	f := older.folded
	if r.folded != nil {
		return
	} else if f == nil {
		f = c.reqs.takeFolded()
	}
	if older.dagtag > younger.dagtag {
		older, younger = younger, older
	}
	older.folded, younger.folded, d.foldTarget = nil, f, younger
	for e := unit.ExtentOf(older.sector); e <= unit.ExtentOf(older.end()-1); e++ {
		if !f.blocks.Add(e, older.sector, older.sectors()) {
			d.store.EndWrite(e, e)
		}
	}
	older.inAL = false
	f.writes++
	c.epoch.writes--
	p.count(older, older.net[p.conn.idx], 0)
	c.destroy(older)
}

// folded holds the earlier writes of the same epoch that a request represents.
type folded struct {
	writes uint32
	blocks blocks.Set
}

func (p *requestPool) takeFolded() *folded {
	n := len(p.spare) - 1
	if n < 0 {
		return new(folded)
	}
	f := p.spare[n]
	p.spare = p.spare[:n]
	return f
}

func (p *requestPool) putFolded(f *folded) {
	f.writes = 0
	f.blocks.Clear()
	p.spare = append(p.spare, f)
}

// missedFolded marks the writes that were folded into r as out of sync toward the peer.
func (p *PeerDevice) missedFolded(r *Request) {
	if r.folded != nil {
		r.folded.blocks.Each(func(from, n unit.Sector) { p.setOutOfSync(from, n) })
	}
}

// endFolded releases the writes that were folded into r. Their extents are held as long as those of r.
func (c *Core) endFolded(r *Request) {
	d := r.dev
	if d.foldTarget == r {
		d.foldTarget = nil
	}
	if r.folded == nil {
		return
	}
	if r.inAL && d.store.IsOpen() {
		for e := range r.folded.blocks.Extents() {
			d.store.EndWrite(e, e)
		}
	}
	c.reqs.putFolded(r.folded)
	r.folded = nil
}
