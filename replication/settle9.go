package replication

import (
	"math/bits"

	"github.com/urbd/urbd/replication/internal/standing"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// settle9 does what is due in a cluster, by where all nodes stand now. It does not matter in which
// order they came there.
func (c *Core) settle9() {
	if !c.cluster.unsettled {
		return
	}
	for c.cluster.unsettled {
		c.cluster.unsettled = false
		c.lookAround()
		for _, d := range c.vols {
			d.settle()
		}
	}
	for _, d := range c.vols {
		d.tellRecord()
		d.place.watches = d.place.writers != d.leaders()
		for p := range d.members() {
			progress := p.watchesProgress()
			d.place.watches = d.place.watches || progress
			p.tell(progress)
			p.traceStability()
		}
	}
	c.tellLost()
	c.kick = true
}

// traceStability tells of what no state shows, if the Primary is far away: whether we may promote
// on the peer's data.
func (p *PeerDevice) traceStability() {
	if w, c := p.words(), p.dev.c; w.written != (p.theirs().Writers != 0) {
		w.written = !w.written
		c.out.Trace = append(c.out.Trace, Transition{Kind: StPeerStable, Vol: int(p.dev.vol), Conn: int(p.conn.idx), From: bit(w.written), To: bit(!w.written)})
	}
}

func (d *Device) settle() {
	d.endNegotiation()
	d.followWriters()
	for p := range d.members() {
		p.catchUp()
	}
	d.lead()
	d.stepRecord()
	d.witnessOwnData()
	d.judgeDisk()
	for p := range d.members() {
		p.followDiskless()
		p.judgePeer()
		p.forgetIfEqual()
		p.reviewWithholding()
	}
	d.seekSource()
	for p := range d.members() {
		p.offer()
	}
	d.beginAgain()
	d.takeUpSuccessor()
	d.moveTurn()
}

// watchesProgress tells whether something between us and the peer waits for a third node's writes
// to get further.
func (p *PeerDevice) watchesProgress() bool {
	mine, theirs := p.mine(), p.theirs()
	switch {
	case mine.Writers == 0:
		return true // nothing moves
	case min(mine.Disk, theirs.Disk) < state.Inconsistent || mine.Writers != theirs.Writers:
		return false
	case mine.Is(standing.Follows) && theirs.Is(standing.Follows):
		return mine.Is(standing.Dirty) || p.conn.ours() && theirs.Is(standing.Dirty) || p.gen().Bitmap != 0 || p.countsForUs()
	}
	return !mine.Is(standing.Direct)
}

// countsForUs tells whether the peer has a bitmap UUID toward us.
func (p *PeerDevice) countsForUs() bool {
	said := p.words().said
	return said != nil && said.Toward(int(p.dev.c.cfg.NodeID)).Bitmap != 0
}

// forgetIfEqual ends the counting for a peer that has our data. What a verify found stays.
func (p *PeerDevice) forgetIfEqual() {
	if p.slot < 0 || !p.dev.attached() || p.weight() == 0 && p.gen().Bitmap == 0 {
		p.doubts, p.words().gave = false, false
		return
	}
	w := p.words()
	if p.repl != state.Established || w.offered || p.recv.active || p.ov.found > 0 {
		return
	}
	mine, theirs := p.mine(), p.theirs()
	if bits.OnesCount64(uint64(mine.Writers)) > 1 && p.dev.c.far(mine.Writers) {
		return // the bits of a lost Primary: each node has counted the writes of two in an order of its own
	}
	equal := standing.Forgets(&mine, &theirs, min(p.marked, mine.Stamp.At))
	if !p.conn.ours() {
		equal = min(mine.Disk, p.disk) == state.UpToDate && uuid.Same(mine.Gen, theirs.Gen) && w.course == courseNone && !p.doubts &&
			(p.dev.place.pending == 0 || mine.Sure >= p.marked)
	}
	if equal {
		p.tellRest()
		p.forgetBits()
		p.dev.c.unsettle()
	}
}
