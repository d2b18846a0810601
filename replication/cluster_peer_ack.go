package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/store"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file tracks which nodes have which writes. Its first part runs on the Primary that sends the writes, its second
// on the nodes that receive them, and its third is for a pair. A dagtag, in DRBD's term, is the position of a write in
// the stream of a node's writes, counted in sectors. A stamp names the data of a disk within their generation, and its
// position advances with each write.

// This part runs on the Primary. When several nodes get a Primary's writes, each of them tracks what the others lack,
// in case the Primary is lost. When all peers have answered a write, the Primary tells them with P_PEER_ACK which nodes
// have it. Until then the peers keep the write's extents in their activity logs, and if the Primary is lost they count
// all other nodes as lacking the write.

// ownWrites lists, in the order of their dagtags, our writes for which no P_PEER_ACK has been sent yet.
type ownWrites struct {
	list  []ownWrite
	first int
	next  int // The index of the write that is likely to finish next.

	heldUpTo  uint64 // The dagtag of our last write when putOffPeerAcks last ran.
	heldUntil int64  // When peer-ack-delay has passed since that write.
}

// ownWrite is one of our writes for which the peers have yet to get a P_PEER_ACK.
type ownWrite struct {
	dagtag uint64
	has    nodes.Set // The nodes that have done the write. It is valid once done is true.
	void   nodes.Set // Nodes that have lost their disk since the write. They may have another disk by now.
	vol    uint16
	done   bool // The write has left the transfer log, so all peers have answered or are gone.
}

// owePeerAck notes a write for which the peers of a cluster must get a P_PEER_ACK.
func (c *Core) owePeerAck(r *Request) {
	if c.isCluster() {
		c.own.list = append(c.own.list, ownWrite{dagtag: r.dagtag, vol: r.dev.vol})
	}
}

// voidOwnWrites is called when the peer's disk has gone out of reach. That disk then counts as lacking all writes
// for which no P_PEER_ACK has been sent yet. The peer no longer waits for those packets, so it may take a resync
// from a source that those writes have not reached.
func (p *PeerDevice) voidOwnWrites() {
	q := &p.dev.c.own
	for i := q.first; i < len(q.list); i++ {
		if w := &q.list[i]; w.vol == p.dev.vol {
			w.void |= p.conn.node()
		}
	}
}

// noteWhoHasWrite notes which nodes have a write that all peers have answered.
func (c *Core) noteWhoHasWrite(r *Request) {
	q := c.own.list[c.own.first:]
	i, ok := c.own.next-c.own.first, true
	if uint(i) >= uint(len(q)) || q[i].dagtag != r.dagtag {
		i, ok = slices.BinarySearchFunc(q, r.dagtag, func(w ownWrite, tag uint64) int { return int(int64(w.dagtag - tag)) })
	}
	if !ok {
		return
	}
	c.own.next = c.own.first + i + 1
	w := &q[i]
	w.done = true
	if r.local&localOK != 0 {
		w.has |= nodes.Of(int(c.cfg.NodeID))
	}
	for k, n := range c.connections() {
		if n != nil && r.net[k]&netOK != 0 {
			w.has |= nodes.Of(int(n.peer))
		}
	}
}

// putOffPeerAcks delays the P_PEER_ACK for the finished writes, and reports whether it did. A cluster sends that packet
// at once unless an administrator has raised peer-ack-delay. The packet then waits until nothing has been written for
// that long, or until peer-ack-window is full. It never waits if a demotion, a resync or a second Primary depends on
// it.
func (c *Core) putOffPeerAcks() bool {
	q, opts := &c.own, &c.cfg.Options
	delay := int64(opts.PeerAckDelay) * 1e6
	if delay <= peerAckDelay || q.first == len(q.list) || c.role != state.Primary || c.demoting {
		return false
	}
	if q.heldUpTo != c.drbd9.dagtag {
		q.heldUpTo, q.heldUntil = c.drbd9.dagtag, c.now+delay
	}
	if c.now >= q.heldUntil || c.drbd9.dagtag-q.list[q.first].dagtag >= uint64(opts.PeerAckWindow) || slices.ContainsFunc(c.vols, (*Device).needsPeerAcksNow) {
		return false
	}
	c.wake(q.heldUntil)
	return true
}

// needsPeerAcksNow reports whether some node waits to hear who has the volume's writes.
func (d *Device) needsPeerAcksNow() bool {
	return d.cluster.writers != 0 || d.disk == state.Inconsistent || d.anyMember(func(p *PeerDevice) bool {
		return p.repl != state.Established || p.disk >= state.Inconsistent && p.disk != state.UpToDate
	})
}

// sendPeerAcks sends P_PEER_ACK for the finished writes, in the order of the writes. Consecutive writes
// that the same nodes have share one packet.
func (c *Core) sendPeerAcks() {
	q, last := &c.own, ownWrite{}
	for ; q.first < len(q.list) && q.list[q.first].done; q.first++ {
		w := q.list[q.first]
		if last.done && (w.has != last.has || w.has&w.void != last.has&last.void) {
			c.tellWhoHas(&last)
		}
		last = w
	}
	if last.done {
		c.tellWhoHas(&last)
	}
	if q.first > len(q.list)/2 {
		q.list = q.list[:copy(q.list, q.list[q.first:])]
		q.first = 0
	}
}

// tellWhoHas sends the P_PEER_ACK for w and the writes before it to each peer that got w over its present connection.
func (c *Core) tellWhoHas(w *ownWrite) {
	for _, n := range c.connections() {
		if n != nil && n.usable() && n.usesDagtags() && w.has.Has(int(n.peer)) && w.dagtag > n.dagtagAtLoss {
			n.send(wire.Control).Packet = wire.Packet{Code: wire.PPeerAck, Nodes: uint64(w.has &^ w.void), Dagtag: w.dagtag}
		}
	}
}

// tag9 gives a write its dagtag.
func (c *Core) tag9(r *Request) {
	c.drbd9.dagtag += uint64(r.sectors())
	r.dagtag = c.drbd9.dagtag
}

// sendTag9 sends a P_DAGTAG before the write r if the peer cannot work out the dagtag from the writes that
// it has got.
func (n *Connection) sendTag9(r *Request) {
	if !n.usesDagtags() {
		return
	}
	if before := r.dagtag - uint64(r.sectors()); !n.link.tagged || n.link.dagtag != before {
		n.send(wire.Data).Packet = wire.Packet{Code: wire.PDagtag, Dagtag: before}
	}
	n.link.tagged, n.link.dagtag = true, r.dagtag
}

// ackPeer9 runs in a pair, and tells the peer which nodes have the writes that it has just reported stable. These are
// count writes, starting at the index first of the transfer log. Consecutive writes that the same nodes have share one
// P_PEER_ACK.
func (c *Core) ackPeer9(n *Connection, first int32, count uint32) {
	if !n.usesDagtags() {
		return
	}
	k := wire.Packet{Code: wire.PPeerAck}
	for i := first; count > 0; i = c.tl.at(i).next {
		r := c.tl.at(i)
		if !r.isWrite() || !r.net[n.idx].inFlight() {
			continue
		}
		has := uint64(0)
		if r.net[n.idx]&netOK != 0 {
			has |= 1 << n.peer
		}
		if r.local&(localOK|localPending) != 0 { // If our disk fails a pending write, the peer learns that from our state.
			has |= 1 << c.cfg.NodeID
		}
		if has != k.Nodes && k.Dagtag != 0 {
			n.peerAck(k.Nodes, k.Dagtag)
		}
		k.Nodes, k.Dagtag = has, r.dagtag
		count--
	}
	n.peerAck(k.Nodes, k.Dagtag)
}

// This part runs on the nodes that receive the writes.

// gotWrites lists the writes that we got from a peer, and for which no P_PEER_ACK has said who else has
// them.
type gotWrites struct {
	dagtag uint64 // The dagtag of the peer's last write.
	list   []gotWrite
	first  int
}

// gotWrite is a peer's write of n sectors that waits for its P_PEER_ACK.
type gotWrite struct {
	at     uint64    // The position of our stamp after this write.
	void   nodes.Set // The nodes that count as lacking the write, whatever the Primary says.
	joined nodes.Set // The kernels whose disks have connected or been synchronised since the write came.
	dagtag uint64
	dev    *Device
	from   unit.Sector
	n      unit.Sector
	heldIn *store.Store // The store whose activity log holds the write's extents, or nil.
	early  bool         // A resync may have to undo this write, so it clears no bit; see noteEarlyWrites.

	beforeStamp bool // Our stamp has been replaced since the write came; see setStamp.
}

// onDagtag takes a P_DAGTAG, with which the peer says how far its writes have got.
func (c *Core) onDagtag(n *Connection, _ *PeerDevice, ev *Event) error {
	n.got.dagtag = ev.Packet.Dagtag
	return nil
}

// notePeerWrite adds a write of the peer to the list of those that wait for a P_PEER_ACK, and advances our stamp. If
// the write does not belong to the data of our disk, the disk becomes Inconsistent.
func (p *PeerDevice) notePeerWrite(r *peerReq) {
	d, n, cs := p.dev, p.conn, &p.dev.cluster
	at := n.got.dagtag
	if n.sendsReports() {
		at = p.exchange().heard.Stamp.At
	}
	if !cs.follows && !cs.leads && d.disk > state.Inconsistent && !p.continues(r, at) {
		d.c.request("a write to other data", func(s *resource.State) { d.of(s).Move(state.Inconsistent) })
	}
	cs.pendingPeerAcks++
	if cs.pendingPeerAcks == 1 {
		cs.knownUpTo = cs.stamp.At
	}
	cs.writers |= n.node()
	if cs.leads || cs.writers != n.node() || p.namedSecondWriter() {
		at = cs.stamp.At + 1 // With two Primaries, the stamp counts the writes of both.
	}
	cs.stamp.At, r.dagtag, r.listed = at, n.got.dagtag, len(n.got.list)
	n.got.list = append(n.got.list, gotWrite{dagtag: r.dagtag, at: at, void: cs.passedTo, dev: d, from: r.sector, n: r.sectors()})
	if from := d.source(); from != nil && from != p {
		from.repeatResyncRequests(r.sector, r.end())
	}
	if cs.watchesWrites {
		d.c.markRulesDue()
	}
}

// namedSecondWriter reports whether the peer's last status report named another writer besides itself. That writer may
// have stopped since, but the position in that status report does not include its writes.
func (p *PeerDevice) namedSecondWriter() bool {
	return p.conn.sendsReports() && p.exchange().heard.Writers&^p.conn.node() != 0
}

// advancePeerPosition advances our copy of the peer's dagtag and stamp by one write, whether or not our disk can do
// that write.
func (p *PeerDevice) advancePeerPosition(sectors unit.Sector) {
	p.conn.got.dagtag += uint64(sectors)
	if p.dev.c.isCluster() {
		s := &p.exchange().heard
		s.Stamp.At++
		s.TrackedUpTo++
	}
}

// continues reports whether r is the very next write for the data on our disk. That is the case for a write that was
// already in flight when we stopped following its Primary.
func (p *PeerDevice) continues(r *peerReq, at uint64) bool {
	before := p.peerReport().Stamp
	before.At = at - 1
	if !p.conn.sendsReports() {
		before.At = at - uint64(r.sectors())
	}
	return p.dev.cluster.stamp.Same(before) || p.conn.sendsReports() && !p.exchange().hasReport
}

// notePeerWriteDone is called when our disk has finished a write of the peer. The extents of a successful write stay in
// the activity log until the P_PEER_ACK. The Primary sends none for a write that failed, so such a write
// leaves the list at once, as one that no other node has.
func (n *Connection) notePeerWriteDone(r *peerReq, ok bool) {
	if r.dagtag == 0 {
		return
	}
	q := n.got.list[n.got.first:]
	i, found := r.listed-n.got.first, true
	if uint(i) >= uint(len(q)) || q[i].dagtag != r.dagtag {
		i, found = slices.BinarySearchFunc(q, r.dagtag, func(w gotWrite, tag uint64) int { return int(int64(w.dagtag - tag)) })
	}
	switch {
	case !found:
	case !ok:
		q[i].markForLackingPeers(n, 0)
		n.got.list = slices.Delete(n.got.list, n.got.first+i, n.got.first+i+1)
		r.p.noteGapInWrites()
	case r.inAL:
		q[i].heldIn, r.inAL = r.p.dev.store, false
	}
}

// noteGapInWrites is called when our disk has failed a write of the peer. A later resync then treats the disk like one
// that receives the peer's writes only from now on: no earlier write clears a bit, and the source must have all earlier
// writes.
func (p *PeerDevice) noteGapInWrites() {
	p.dev.noteEarlyWrites()
	p.askFlushAgain()
	if p.dev.disk > state.Inconsistent {
		p.dev.cluster.mayHaveFailedWrite |= ^p.conn.node()
	}
	if w := p.exchange(); w.hasReport {
		w.fedFrom = w.heard.Stamp.At
	}
}

// onPeerAck takes a P_PEER_ACK, with which the Primary says which nodes have its writes up to a dagtag.
func (c *Core) onPeerAck(n *Connection, _ *PeerDevice, ev *Event) error {
	q := &n.got
	for q.first < len(q.list) && int64(q.list[q.first].dagtag-ev.Packet.Dagtag) <= 0 {
		q.list[q.first].markForLackingPeers(n, nodes.Set(ev.Packet.Nodes))
		q.first++
	}
	if q.first > len(q.list)/2 {
		q.list = q.list[:copy(q.list, q.list[q.first:])]
		q.first = 0
	}
	return nil
}

// markForLackingPeers ends the wait for a write. It marks the blocks out of sync toward each peer that is not in has, and
// releases the extents in the activity log.
func (w *gotWrite) markForLackingPeers(writer *Connection, has nodes.Set) {
	d := w.dev
	for _, p := range d.peerDevices() {
		if p != nil && len(p.unrepeated) > 0 && (has &^ w.void).Has(int(p.conn.peer)) {
			p.noteRepeated(w)
		}
		if p != nil && p.isConsistentKernel() {
			p.noteWhetherKernelHas(w, has)
		}
		switch {
		case p == nil:
		case !(has &^ w.void).Has(int(p.conn.peer)):
			p.markMissedThirdWrite(w)
			if leader := d.peers[writer.idx]; leader != nil && leader.exchange().flush.isFor(p) {
				leader.askFlushAgain()
			}
		case p.conn != writer && p.repl == state.VerifyS:
			p.rewritten(w.from, w.from+w.n)
		case p.conn != writer && p.rs.IsActive() && p.repl == state.SyncTarget && p.sourceReportedMissedWrites() && !w.early:
			p.setInSync(w.from, w.n) // Otherwise a block that is written all the time would never be in sync.
		}
	}
	d.markAbsent(w.from, w.n)
	d.cluster.pendingPeerAcks--
	d.c.mayProceed = d.c.mayProceed || d.cluster.leads // Our own writes may be waiting for this one; see roomForWrite.
	d.cluster.knownUpTo = w.at
	if w.beforeStamp {
		d.cluster.pendingBeforeStamp--
	}
	if d.cluster.watchesWrites || w.early || w.beforeStamp {
		d.c.markRulesDue()
	}
	w.endAL()
}

// lostWriter marks the peer's last writes out of sync toward all other nodes, because the lost peer can no
// longer say who has them.
func (n *Connection) lostWriter() {
	n.dagtagAtLoss = n.c.drbd9.dagtag
	for _, w := range n.got.list[n.got.first:] {
		w.markForLackingPeers(n, n.node()) // The writer itself keeps track of these blocks.
		for p := range w.dev.members() {
			p.rs.WriterLost()
		}
	}
	n.got.list, n.got.first = n.got.list[:0], 0
}

// This part delays P_PEER_ACK in a pair of urbd nodes. There the packet is useful only to a peer that has
// just got a third node, so one packet can stand for many epochs. A single write then costs no more packets
// than at protocol level 101.

// peerAckDelay is how long a P_PEER_ACK is delayed, in ns. It is the default of peer-ack-delay.
const peerAckDelay = 1e8

// peerAck tells the other node of a pair which nodes have the writes up to dagtag. A kernel is told at once.
func (n *Connection) peerAck(has, dagtag uint64) {
	a := &n.link.ack
	if a.nodes != has {
		n.sendLateAck()
	}
	a.nodes, a.dagtag = has, dagtag
	if a.due == 0 {
		a.due = n.c.now + peerAckDelay
	}
	if n.needsPeerAcksAtOnce() {
		n.sendLateAck()
	}
}

// sendLateAck sends the delayed P_PEER_ACK now, if there is one.
func (n *Connection) sendLateAck() {
	if a := n.link.ack; a.due != 0 && n.usable() {
		n.send(wire.Control).Packet = wire.Packet{Code: wire.PPeerAck, Nodes: a.nodes, Dagtag: a.dagtag}
	}
	n.link.ack.due = 0
}

// lateAckTimer sends the delayed P_PEER_ACK when it is due. If the resource has become a cluster it sends the
// packet at once, so that it precedes the cluster's own acks. It returns the next deadline, or 0.
func (n *Connection) lateAckTimer() int64 {
	if due := n.link.ack.due; due != 0 && (n.c.now >= due || n.c.isCluster()) {
		n.sendLateAck()
	}
	return n.link.ack.due
}

// lateAck is a P_PEER_ACK whose sending is delayed.
type lateAck struct {
	nodes, dagtag uint64
	due           int64 // When the packet must be sent, or 0 if none is waiting.
}
