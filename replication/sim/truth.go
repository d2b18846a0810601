package sim

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// truths has the oracles of a run with two Primaries. While the nodes are apart each has its own oracle, because both
// may go on writing. When they meet, the target of the resync adopts the oracle of its source. Writes that the target
// answered alone are then lost. That is allowed only after a split brain: if the table of generations shows no split
// brain, the run fails.
type truths struct {
	w    *World
	vols map[uint16]*divergedOracles
}

// divergedOracles is the state of one volume's oracles. The arrays are indexed by node-id.
type divergedOracles struct {
	of      [2]*Oracle
	parted  uint64  // This is the oracles' clock when each node got its own oracle.
	met     [2]bool // The node has connected to the other node again.
	equal   [2]bool // The node has found that nothing needs a resync.
	through [2]bool // The node has no disk, so its applications see the other node's data.
	decided bool    // There was a split brain, and it has been resolved.
	ruled   [2]bool // The node has been Primary since the nodes parted.
	runs    [2]int  // The value of Node.run when the nodes parted.
	began   [2]bool // The node has begun a generation since the nodes parted.

	syncUUID [2]uint64 // This is the node's current UUID when it last left WFSyncUUID.
	defeated [2]uint64 // This is the node's current UUID when it last lost a split brain.
	sourcing [2]bool   // The node's last resync was one as a source, and the node has not seen it succeed.
	cutShort [2]bool   // The node's last resync as a source ended with the loss of its own disk.

	promotedWithoutDisk [2]bool // The node had no disk at its last promotion.
}

func newTruths(p *Pair) *truths {
	t := &truths{w: p.World, vols: map[uint16]*divergedOracles{}}
	p.oracle.two = true
	for _, v := range p.A.vols {
		o := newOracle()
		o.common = p.oracle.common
		t.vols[v.num] = &divergedOracles{of: [2]*Oracle{o, o}}
	}
	return t
}

// truth returns the oracle that checks the applications of this volume. That is the other node's oracle if only the
// other node has a disk.
func (v *Volume) truth() *Oracle {
	t := v.n.w.truths
	if t == nil {
		return v.n.w.oracle
	}
	x, i := t.vols[v.num], v.n.ID
	if x.through[i] {
		i = 1 - i
	}
	return x.of[i]
}

// second returns the oracle that truth does not return, or nil if both nodes share one oracle.
func (v *Volume) second() *Oracle {
	if t := v.n.w.truths; t != nil && t.vols[v.num].apart() {
		x := t.vols[v.num]
		if o := x.of[0]; o != v.truth() {
			return o
		}
		return x.of[1]
	}
	return nil
}

func (x *divergedOracles) apart() bool { return x.of[0] != x.of[1] }

// begun tells the volume's oracle that a request has begun. If the nodes have connected again but still have separate
// oracles, the other node's oracle expects a write too, and a read is not checked.
func (v *Volume) begun(op *operation) {
	v.truth().begin(op)
	o := v.second()
	if o == nil {
		return
	}
	x := v.n.w.truths.vols[v.num]
	if !x.met[v.n.ID] || x.through != [2]bool{} || v.other().Disk() < state.Inconsistent {
		return
	}
	op.unsure = true
	if op.isWrite() {
		o.expect(op, false)
		op.shared = true
	}
}

// ended tells the oracles that a request has been answered.
func (v *Volume) ended(op *operation, data []uint64) {
	second := v.second()
	if second != nil {
		x := v.n.w.truths.vols[v.num]
		// Unless the write was done alone, the other node has it. That holds even for a node that has just died, if its
		// ack was on its way.
		op.alone = (!x.met[v.n.ID] && v.Repl() < state.Established || x.through[1-v.n.ID]) && v.Disk() >= state.Inconsistent
		// A disk that is not UpToDate cannot answer a write alone. The other node's oracle demands that write.
		op.alone = op.alone && (v.Disk() == state.UpToDate || !op.shared)
	}
	if second != nil && op.isWrite() && v.Disk() < state.Inconsistent && !v.diskHas(op) && !v.n.w.truths.vols[v.num].through[v.n.ID] {
		// The other node did the write just before the nodes parted. This node's disk never got the write.
		v.truth().abandon(op)
	} else {
		v.truth().end(v.n.w, op, data)
	}
	if second != nil && op.isWrite() {
		// If this node works through the other node's disk, the second oracle describes the disk that this node has
		// lost. That disk did not get the write, so the write does not count as successful there.
		second.endWrite(op, op.Errno == 0 && !v.n.w.truths.vols[v.num].through[v.n.ID])
	}
}

// diskHas reports whether the volume's disk holds all that a write has written.
func (v *Volume) diskHas(op *operation) bool {
	data := v.disk.now.data
	for s := op.sector; s < op.sector+unit.Sector(op.n512); s++ {
		if int(s) >= len(data) || data[s] != op.valueOf(s) {
			return false
		}
	}
	return true
}

// other is the volume on the other node.
func (v *Volume) other() *Volume { return v.n.w.Nodes[1-v.n.ID].volume(v.num) }

// part notes the end of the connection, and gives each node its own oracle.
func (t *truths) part() {
	if t == nil {
		return
	}
	for vol, x := range t.vols {
		x.split(t)
		x.met, x.equal, x.through = [2]bool{}, [2]bool{}, [2]bool{}
		for i, o := range x.of {
			o.leave(uint8(1 - i))
			v := t.w.Nodes[i].volume(vol)
			v.underWay(func(op *operation) { o.expect(op, false) })
			if v.Disk() < state.Inconsistent { // The other node's disk served this node's reads.
				v.doubtReads()
			}
		}
	}
}

// arrivesLate notes a write that reaches a node after its sender has ended the connection or has died. It was
// never answered, and may take effect now, after writes that the receiver has answered meanwhile.
func (t *truths) arrivesLate(n *Node, p *wire.Packet, data []uint64) {
	if t == nil || p.Code != wire.PData && p.Code != wire.PTrim && p.Code != wire.PZeroes {
		return
	}
	x := t.vols[p.Volume]
	if x == nil || !x.apart() || n.volume(p.Volume).Repl() < state.Established {
		return
	}
	if p.Code != wire.PData {
		data = make([]uint64, p.Size/unit.SectorSize)
	}
	x.of[n.ID].allow(p.Volume, 1-n.ID, unit.Sector(p.Sector), data)
}

// split gives the nodes an oracle each.
func (x *divergedOracles) split(t *truths) {
	if !x.apart() {
		x.of[1], x.parted, x.decided, x.began = x.of[0].clone(), t.w.oracle.clock, false, [2]bool{}
		for i, n := range t.w.Nodes {
			x.ruled[i], x.runs[i] = n.Core != nil && n.Core.Primary() || n.exposed != nil, n.incarnation
		}
	}
}

// letGo notes that a node loses its disk while the other node has good data. The lost disk lacks all later writes, so
// it gets its own oracle in case the node ever uses that disk again.
func (t *truths) letGo(v *Volume) {
	x, i := t.vols[v.num], v.n.ID
	if x.apart() || v.Repl() < state.Established || v.other().Disk() < state.UpToDate {
		return
	}
	x.split(t)
	x.met, x.equal, x.through[i] = [2]bool{true, true}, [2]bool{true, true}, true
	x.of[i].leave(0)
	x.of[i].leave(1)
}

// removed notes that a detached volume is removed and created again, so it has yet to compare its data with the peer's.
// Like a restarted node, a Primary then forgets whether it has answered writes that only the peer's disk has.
func (t *truths) removed(v *Volume) {
	if t == nil {
		return
	}
	x, i := t.vols[v.num], v.n.ID
	x.equal[i] = false
	x.ruled[1-i] = x.ruled[1-i] || v.n.Core.Primary() && x.through[i]
}

// lostCache tells the oracles that n has lost its power, and therefore its cache and its connection to the peer.
func (p *Pair) lostCache(n *Node) {
	if p.truths == nil {
		p.oracle.powerCut()
		return
	}
	p.truths.part()
	for _, x := range p.truths.vols {
		x.of[n.ID].powerCut()
	}
}

// transition updates the oracles after a state change of n.
func (t *truths) transition(n *Node, tr *replication.Transition) {
	if t == nil {
		return
	}
	t.refused(n, tr)
	switch tr.Kind {
	case replication.StCurrentUUID:
		t.vols[uint16(tr.Vol)].began[n.ID] = true
	case replication.StRole:
		for vol, x := range t.vols {
			x.promotedWithoutDisk[n.ID] = state.Role(tr.To) == state.Primary && n.volume(vol).Disk() < state.Inconsistent
		}
		// A node that is demoted at the moment of losing its connection was still Primary when the nodes parted.
		if state.Role(tr.To) == state.Primary || n.left == t.w.now {
			for _, x := range t.vols {
				x.ruled[n.ID] = true
				// In two cases the peer counts as having been Primary too. A restarted node does not know which writes
				// it had answered before. A node without a disk uses the peer's data, while its own detached disk may
				// have other data.
				if n.incarnation != x.runs[n.ID] || x.through[n.ID] && x.began[n.ID] {
					x.ruled[1-n.ID] = true
				}
			}
		}
	case replication.StConn:
		if state.Conn(tr.From) == state.Connected {
			n.left = t.w.now
			t.part()
		}
	case replication.StRepl:
		t.moved(n.volume(uint16(tr.Vol)), state.Repl(tr.From), state.Repl(tr.To))
	case replication.StPeerDisk:
		if v := n.volume(uint16(tr.Vol)); state.Disk(tr.To) == state.UpToDate {
			t.vols[v.num].noteGoodPeer(v)
		}
		if state.Disk(tr.To) == state.UpToDate && state.Disk(tr.From) < state.Inconsistent {
			t.served(n.volume(uint16(tr.Vol)))
		}
	case replication.StDisk:
		switch v, to := n.volume(uint16(tr.Vol)), state.Disk(tr.To); {
		case to == state.Failed || to == state.Detaching:
			t.letGo(v)
		case to == state.UpToDate && v.other().Disk() < state.Inconsistent && state.Disk(tr.From) == state.Outdated:
			t.letGo(v.other()) // The peer lost its disk before this disk became UpToDate again.
		case to == state.UpToDate && state.Disk(tr.From) == state.Negotiating:
			if x := t.vols[v.num]; x.through[n.ID] && v.other().Disk() < state.Inconsistent {
				x.through[n.ID] = false // This node's disk is now the only one.
				v.doubtReads()
			}
			if !v.Repl().IsSource() { // On a source, the same state change begins a resync.
				t.found(v)
			}
		}
	}
}

func (t *truths) moved(v *Volume, from, to state.Repl) {
	x, i := t.vols[v.num], v.n.ID
	if from == state.WFSyncUUID { // The node may have taken the UUID although its handler has not ended.
		d, _ := v.status()
		x.syncUUID[i] = d.CurrentUUID
	}
	if from.IsSource() {
		x.cutShort[i] = v.Disk() <= state.Failed
	}
	if to.IsSource() || to.IsTarget() {
		x.sourcing[i] = to.IsSource()
	}
	if !x.apart() {
		return
	}
	// attached is true if a resync begins because the peer has its disk again.
	attached := from == state.Established && to == state.WFBitMapT
	// A resync source does not count as connected yet, because it marks its writes and does not send them.
	if from == state.Off && to != state.WFBitMapS || attached {
		x.met[i], x.through[i] = true, v.Disk() < state.Inconsistent && v.other().Disk() >= state.Inconsistent
		v.underWay(func(op *operation) { x.of[1-i].expect(op, true) })
		v.doubtReads()
	}
	if to == state.WFBitMapS && x.through[i] {
		// The node's disk is back, and is newer than the peer's data that the node has been using.
		x.through[i] = false
		v.underWay(func(op *operation) { x.of[i].expect(op, false) })
		// The peer may have learnt of the disk before this state change.
		v.other().underWay(func(op *operation) { x.of[i].expect(op, true) })
		v.doubtReads()
	}
	x.equal[i] = to == state.Established
	if to == state.SyncTarget || to == state.PausedSyncT {
		t.join(v)
	} else {
		t.found(v)
	}
}

// served notes that a node without a disk sees the other node's data from now on.
func (t *truths) served(v *Volume) {
	x, i := t.vols[v.num], v.n.ID
	if x.apart() && !x.through[i] && v.Repl() >= state.Established && v.Disk() < state.Inconsistent {
		x.through[i] = true
		v.underWay(func(op *operation) { x.of[1-i].expect(op, true) })
		v.doubtReads()
	}
}

// found gives both nodes one oracle again if both have a disk, and both have found that no resync is needed.
func (t *truths) found(v *Volume) {
	if x := t.vols[v.num]; x.apart() && x.equal == [2]bool{true, true} && v.Disk() >= state.Inconsistent && v.other().Disk() >= state.Inconsistent {
		t.join(v)
	}
}

// underWay calls f for each write that an application waits for.
func (v *Volume) underWay(f func(*operation)) {
	for i := range v.tags {
		if t := &v.tags[i]; t.busy && t.op.isWrite() {
			f(t.op)
		}
	}
}

// join makes the node of v adopt its peer's oracle. The run fails if the node thereby loses a write that it answered
// alone, unless decide has allowed the loss.
func (t *truths) join(v *Volume) {
	x, i := t.vols[v.num], v.n.ID
	if s, l := x.of[i].alone(v.num, i, x.parted, v.other().disk.now.data); l != nil && !x.decided {
		t.w.failf("node %d wrote sector %d of volume %d alone, and loses that without split brain: %s", i, s, v.num, printVersions(l))
	}
	if d, _ := v.status(); x.decided && v.Repl().IsTarget() {
		x.defeated[i] = d.CurrentUUID
	}
	x.of[i], x.through = x.of[1-i], [2]bool{}
	v.doubtReads()
}

// doubtReads marks the requests in flight as unsure, so the oracle does not check what those reads return. While a node
// changes over to other data, a read may return the old data or the new.
func (v *Volume) doubtReads() {
	for i := range v.tags {
		if t := &v.tags[i]; t.busy {
			t.op.unsure = true
		}
	}
}

// decide notes that the generations show a split brain, or that a node has connected with --discard-my-data. A node may
// then lose writes that it answered alone.
func (t *truths) decide(vol uint16) {
	if t != nil {
		t.vols[vol].decided = true
	}
}
