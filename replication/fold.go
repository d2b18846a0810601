package replication

import (
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// The end of an epoch costs the peer a flush that no application asked for. So in a pair an epoch
// goes on while writes keep coming, and the transfer log stays short in another way: of the writes
// that both disks have done the youngest stands for the others, with their blocks and their extents.
// A third node needs a word on each write, and a kernel keeps each until its epoch ends.

const (
	foldEvery    = 256 // writes
	epochLongest = 5e9 // ns: a lost connection costs a resync of all that was written in the epoch
)

// foldEpoch folds the open epoch when it has grown or its time is up, and then gives it more.
func (c *Core) foldEpoch() {
	e := &c.epoch
	if e.until == 0 || e.writes < e.unfolded+foldEvery && c.now < e.until {
		return
	}
	before := e.writes
	if !c.cluster.is && len(c.waiters) == 0 {
		c.tl.walk(func(r *Request) bool {
			if p := r.dev.onlyPeer(); p != nil && p.mayFold(r) {
				p.fold(r) // it ends r, or one that the walk has passed
			}
			return true
		})
	}
	if e.unfolded = e.writes; e.writes < before {
		e.until = min(c.now+epochLife, e.began+epochLongest)
	}
}

// mayFold tells whether nothing is left of a write but to hear that it is stable, and nothing waits for that.
func (p *PeerDevice) mayFold(r *Request) bool {
	d := p.dev
	return r.done && r.op == OpWrite && r.epoch == d.c.epoch.number && r.inAL && r.local&localOK != 0 &&
		r.net[p.conn.idx]&^ackedStable == netSent|netOK|expWriteAck|expBarrAck && p.conn.ourPair() && p.conn.net.MaxEpochSize > foldEvery &&
		p.repl == state.Established && p.disk == state.UpToDate && d.disk == state.UpToDate &&
		d.mustFlush() && d.al.Used() <= d.al.Slots()/2
}

// fold makes one of a write and the one that stands for its epoch.
func (p *PeerDevice) fold(r *Request) {
	d, c := p.dev, p.dev.c
	older, younger := d.folder, r
	if older == nil || older == r || !p.mayFold(older) {
		d.folder = r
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
	older.folded, younger.folded, d.folder = nil, f, younger
	for e := unit.ExtentOf(older.sector); e <= unit.ExtentOf(older.end()-1); e++ {
		if !f.blocks.Add(e, older.sector, older.sectors()) {
			d.al.End(e, e)
		}
	}
	older.inAL = false
	f.writes++
	c.epoch.writes--
	p.count(older, older.net[p.conn.idx], 0)
	c.destroy(older)
}
