package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/interval"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/transfer"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file is online verify, which compares the disks of two nodes by the digests of their blocks. The node that got
// the command is in the state VerifyS, and its peer in VerifyT:
//
//	VerifyS  P_OV_REQUEST  ->  VerifyT reads and digests its block
//	         reads its own <-  P_OV_REPLY
//	         P_OV_RESULT   ->
//
// The block is busy on both nodes from its request to its result: writes of applications wait, so that both digests are
// of the same moment. A write of the peer that was on its way is done before the block is read; the streams keep the
// order that this needs. Two urbd nodes do this for ranges of blocks (verify_ranges.go).

// startVerify starts an online verify. If one is running, it only changes the sector at which that one
// stops. Mirrors drbd_adm_start_ov.
func (p *PeerDevice) startVerify(cmd *Command) {
	c := p.dev.c
	if p.repl == state.VerifyS {
		p.ov.StopAt(cmd.Stop)
		c.mayProceed = true
		c.reply(cmd.ID, state.SSNothingToDo, "")
		return
	}
	if rv := c.states().MayVerify(p.at()); !rv.OK() {
		why := ""
		if rv == state.SSNoVerifyAlg && p.conn.verifyAlgDiffers() {
			why = p.conn.explainVerifyAlgs()
		}
		c.reply(cmd.ID, rv, why)
		return
	}
	c.agree(p.conn, p, twopc.Request{Want: twopc.WantVerify}, func(rv state.RV) {
		switch {
		case rv.OK():
			rv = c.states().MayVerify(p.at())
			if rv.OK() {
				p.becomeVerifyS(cmd)
			} else if p.established() && p.conn.usable() {
				p.conn.fail(state.NetworkFailure, state.CauseProtocolError, "the peer is VerifyT, but the verify can't begin any more")
			}
		case rv == state.SSUnknownError:
			rv = state.SSNeedConnection
		default:
			if rv = c.states().MayVerify(p.at()); rv.OK() {
				rv = state.SSCWFailedByPeer
			}
		}
		c.reply(cmd.ID, rv, "")
	})
}

// hearVerifyAlg notes the verify-alg that the peer names in a handshake. Only a verify needs the same algorithm on both
// nodes, so the connection goes on, as in DRBD 9.3.5. An older peer ends the connection, and our warning is then the
// only explanation on this node.
func (n *Connection) hearVerifyAlg(alg string) {
	didDiffer := n.verifyAlgDiffers()
	n.session.PeerVerifiesBy(alg)
	if n.verifyAlgDiffers() && !didDiffer {
		n.c.out.Trace = append(n.c.out.Trace, Transition{Kind: StNoVerify, Vol: -1, Conn: int(n.idx),
			Cause: state.CauseVerifyAlgDiffers, Why: n.explainVerifyAlgs()})
	}
}

// verifyAlgDiffers reports whether the peer is known to have another verify-alg, by which every block would seem to differ.
func (n *Connection) verifyAlgDiffers() bool {
	theirs, isKnown := n.session.PeerVerifyAlg()
	return isKnown && theirs != n.net.VerifyAlg
}

func (n *Connection) explainVerifyAlgs() string {
	theirs, _ := n.session.PeerVerifyAlg()
	return fmt.Sprintf("Different verify-alg settings. me=%q peer=%q", n.net.VerifyAlg, theirs)
}

func (p *PeerDevice) becomeVerifyS(cmd *Command) {
	r := transfer.Span{From: cmd.Start, End: cmd.Stop}
	if cmd.Start == VerifyFrom {
		r.From = p.ov.NextStart()
	}
	p.ov.PlanNext(r, p.dev.bits())
	p.dev.c.request("verify", func(s *resource.State) { p.of(s).Move(state.VerifyS) })
}

// verifyTimer asks for the blocks of a tick when it is due, and returns the time
// of the next one. Mirrors make_ov_request.
func (p *PeerDevice) verifyTimer() int64 {
	o, now := p.ov, p.dev.c.now
	if p.repl != state.VerifyS || o.IsFinishing() {
		return 0
	}
	if now >= o.NextTick() {
		p.tickVerify(now)
	}
	p.askForDigests()
	p.verifyProgress()
	if _, isHeld := o.Held(); isHeld || !o.IsActive() || !o.HasMore(p.dev.size) {
		return 0
	}
	return o.NextAsk(now)
}

// idOfVerify is the block id of our verify requests to an urbd. A refusal travels on the control stream, so it may
// arrive when the verify has ended and a resync has asked for the same sector. The id tells the two apart.
const idOfVerify = wire.IDSyncer - 1

func (n *Connection) verifyID() uint64 {
	if isCRC(n.net.VerifyAlg) && n.toleratesStrongAlg() {
		return idOfStrongVerify
	}
	if n.echoesVerifyIDs() {
		return idOfVerify
	}
	return wire.IDSyncer
}

// askForDigests asks for blocks as long as the tick's credit lasts.
func (p *PeerDevice) askForDigests() {
	o, c := p.ov, p.dev.c
	if index, isHeld := o.Held(); isHeld && !p.askForDigest(c.preqs.reqs[index]) {
		return
	}
	o.Release()
	mayAsk := func() bool { return o.HasCredit() && o.HasMore(p.dev.size) && c.CanReceive(p.conn.idx) }
	for room := p.verifyRoom(); room > 0 && mayAsk(); {
		block := o.Ask(p.dev.size, min(room, p.longestRange()))
		room -= min(room, block.End-block.From)
		r := c.takePeerReq(p, prOVRequest)
		r.lifetime, r.op, r.sector, r.bytes, r.id = &o.Lifetime, OpRead, block.From, uint32((block.End - block.From).Bytes()), p.conn.verifyID()
		r.askedAt = c.now
		r.take(interval.Verify)
		p.traffic.Ask(r.sectors())
		if !p.askForDigest(r) {
			o.Hold(r.idx)
			return
		}
	}
}

// askForDigest asks the peer for the digest of a block. It returns false if it has to wait for an unfinished
// write to that block, which may not have been sent yet. Blocks must be requested in order, because VerifyT
// counts from the first one.
func (p *PeerDevice) askForDigest(r *peerReq) bool {
	if p.dev.active.OverlapsBefore(r.iv, interval.Write) {
		return false
	}
	k := &p.sendOn(wire.Data, wire.POVRequest).Packet
	k.Sector, k.Size, k.BlockID = r.sector, r.bytes, r.id
	return true
}

// onOVRequest digests a block for the peer. Mirrors receive_DataRequest.
func (c *Core) onOVRequest(n *Connection, p *PeerDevice, ev *Event) error {
	k, d := ev.Packet, p.dev
	if err := d.inDevice(k.Sector, k.Size, wire.MaxBioSize); err != nil {
		return err
	}
	if p.repl != state.VerifyT || d.disk != state.UpToDate {
		p.sendAck(wire.PNegRSDReply, k.Sector, k.Size, k.BlockID)
		return nil
	}
	r := c.takePeerReq(p, prOVRead)
	r.lifetime, r.op, r.sector, r.bytes, r.id = &p.ov.Lifetime, OpRead, k.Sector, k.Size, k.BlockID
	p.ov.PeerAsked(r.span(), d.bits(), c.now)
	if isCRC(n.net.VerifyAlg) && k.BlockID != idOfStrongVerify {
		r.proof = byCRC
	}
	p.unacked++
	c.startPeerReq(r)
	return nil
}

// verifyRead sends the digest of our block. Mirrors w_e_end_ov_req.
func (c *Core) verifyRead(r *peerReq, sum []byte) {
	if c.isCluster() && !r.orphan && r.p.conn.usable() && r.p.dev.cluster.writers != 0 {
		r.p.sendChanges(true) // The peer needs the position of our stamp; see mayDiffer.
	}
	p := r.p
	if !r.orphan {
		p.unacked--
	}
	if r.orphan || r.isStale() || !p.conn.usable() {
		c.putPeerReq(r)
		return
	}
	if p.dev.hasUnrepeatedWrite(r.sector, r.end()) {
		p.sendAck(wire.PNegRSDReply, r.sector, r.bytes, r.id)
		p.unverified(r)
		return
	}
	if r.buf != 0 {
		c.out.Free = append(c.out.Free, r.buf)
		r.buf = 0
	}
	c.preqs.keep(r, sum)
	r.kind = prOVResult
	k := &p.sendOn(wire.Data, wire.POVReply).Packet
	k.Sector, k.Size, k.BlockID, k.Digest = r.sector, r.bytes, r.id, c.preqs.digests[r.idx].bytes()
	if p.conn.verifiesRanges() && !p.dev.idle() {
		k.BlockID = idOfUsedNode
	}
}

// verifyReq finds the request of a verify that begins at a sector. Where ranges are compared, the size in bytes has to fit
// unless it is 0, because the request for a range's first block may overtake the result of that range.
func (p *PeerDevice) verifyReq(sector unit.Sector, bytes uint32, kind prKind) *peerReq {
	idx, ok := p.dev.active.Owner(sector, interval.Verify, func(idx uint32) bool {
		r := p.dev.c.preqs.reqs[idx]
		return r.p == p && (r.bytes == bytes || bytes == 0 || !p.conn.verifiesRanges())
	})
	if !ok {
		return nil
	}
	r := p.dev.c.preqs.reqs[idx]
	if !r.used || r.p != p || r.kind != kind || r.isStale() || r.orphan {
		return nil
	}
	return r
}

// verifyAnswered finds the request that a packet of the peer is about. as is our replication state in the
// verify. If we have left that state meanwhile, it returns nil and no error.
func (p *PeerDevice) verifyAnswered(k *wire.Packet, kind prKind, as state.Repl) (*peerReq, error) {
	r := p.verifyReq(k.Sector, k.Size, kind)
	switch {
	case r != nil && r.bytes == k.Size:
		return r, nil
	case p.repl != as:
		return nil, nil
	}
	return nil, fmt.Errorf("nothing of a verify waits for sector %d, %d bytes", k.Sector, k.Size)
}

// onOVReply reads our block to compare it with the peer's digest. Mirrors
// receive_DataRequest.
func (c *Core) onOVReply(n *Connection, p *PeerDevice, ev *Event) error {
	k := ev.Packet
	r, err := p.verifyAnswered(k, prOVRequest, state.VerifyS)
	if r == nil {
		return err
	}
	if r.proof == fetching {
		return fmt.Errorf("a second digest of sector %d", k.Sector)
	}
	p.ov.Arrived(r.sectors())
	p.ov.PeerAnswered(k.BlockID == idOfUsedNode)
	r.id, r.proof = k.BlockID, proofIn(k)
	c.compareWith(r, k.Digest)
	return nil
}

// compareWith reads our block, after the writes to it that have arrived before the peer's answer.
func (c *Core) compareWith(r *peerReq, theirs []byte) {
	r.p.traffic.Answered(r.sectors())
	c.preqs.keep(r, theirs)
	c.releasePeerReq(r)
	r.kind = prOVCompare
	c.startPeerReq(r)
}

// verifyCompared records the result for a block and sends it to the peer. Mirrors w_e_end_ov_reply.
func (c *Core) verifyCompared(r *peerReq, equal bool) {
	p := r.p
	if r.orphan || r.isStale() || !p.conn.usable() {
		c.putPeerReq(r)
		return
	}
	if p.dev.hasUnrepeatedWrite(r.sector, r.end()) || !equal && (r.isRange() || p.mayDiffer(r) || r.mayHaveFetchedLaterWrite()) {
		c.verifySkipped(r)
		return
	}
	if equal && r.proof == byCRC {
		c.fetchBlock(r)
		return
	}
	result := uint64(wire.IDInSync)
	if !equal {
		result = wire.IDOutOfSync
		p.differs(r)
	} else {
		p.agrees(r)
	}
	if r.isRange() {
		p.ov.RangeTook(c.now - r.askedAt)
	}
	p.sendVerified(r, result)
	p.verified(r)
}

// verifySkipped gives up a block that cannot be compared, because our disk has gone or a write may have
// reached only one of the two disks.
func (c *Core) verifySkipped(r *peerReq) {
	p := r.p
	if r.orphan || r.isStale() {
		c.putPeerReq(r)
		return
	}
	result := uint64(wire.IDInSync)
	if p.conn.keepsFindings() {
		result = wire.IDSkipped
	}
	p.sendVerified(r, result)
	p.skip(r)
}

// verifyRefused takes the peer's answer that it cannot digest a block.
func (p *PeerDevice) verifyRefused(r *peerReq) {
	p.traffic.Answered(r.sectors())
	p.skip(r)
}

// skip ends a request without a comparison, as unverified does, and also counts a single block as skipped.
func (p *PeerDevice) skip(r *peerReq) {
	if !r.isRange() {
		p.ov.Skip(r.span())
	}
	p.unverified(r)
}

// unverified ends a request without a comparison. A single block then counts as done, and the blocks of a range are
// requested again one by one.
func (p *PeerDevice) unverified(r *peerReq) {
	if !r.isRange() {
		p.verified(r)
		return
	}
	p.ov.Recheck(r.span())
	p.dev.c.putPeerReq(r)
}

// verified counts a block that has its result.
func (p *PeerDevice) verified(r *peerReq) {
	p.ov.Done(r.span())
	p.dev.c.putPeerReq(r)
	p.verifyProgress()
}

// onOVResult takes the result that VerifyS has found for a block. Mirrors got_OVResult.
func (c *Core) onOVResult(n *Connection, p *PeerDevice, ev *Event) error {
	k := ev.Packet
	r, err := p.verifyAnswered(k, prOVResult, state.VerifyT)
	if r == nil {
		return err
	}
	switch verifyFound(k) {
	case wire.IDOutOfSync:
		p.differs(r)
	case wire.IDSkipped:
		p.skip(r)
		return nil
	default:
		p.agrees(r)
	}
	p.verified(r)
	return nil
}

// agrees handles a block that is the same on both nodes. DRBD also reports a block that it has skipped as equal. So the
// peer's result ends a finding only if the peer keeps findings itself, and has not compared by a CRC.
func (p *PeerDevice) agrees(r *peerReq) {
	if p.repl == state.VerifyS || p.conn.keepsFindings() && r.proof != byCRC {
		p.endFindings(r.sector, r.end())
	}
	p.reportDifference(p.ov.Agrees(r.span()))
}

// differs records a block that is not the same on both nodes.
func (p *PeerDevice) differs(r *peerReq) {
	if p.conn.keepsFindings() {
		p.noteFinding(r.sector, r.end())
	} else {
		p.setOutOfSync(r.sector, r.sectors())
	}
	p.reportDifference(p.ov.Differs(r.span(), !p.conn.keepsFindings()))
}

// mustClaimVerified reports whether we have to make ourselves the source of blocks that a verify has marked in the bitmap.
// That is so when a handshake of two Secondaries finds equal generations and bits on both nodes, because no
// node would then synchronise these blocks. One of the nodes claims them and becomes the source. A Primary
// needs no claim, because it begins a generation when the connection ends. DRBD 8.4 leaves such bits set,
// and DRBD 9 drops them.
func (p *PeerDevice) mustClaimVerified(peerRole state.Role, peerDisk state.Disk) bool {
	d := p.dev
	said, _ := d.gens.Heard(int(p.conn.peer))
	marked := said.DirtyBits > 0
	if p.conn.comparesAllGenerations() {
		marked = p.exchange().peerUUIDs != nil && p.bothMarked()
	}
	return !p.established() && p.conn.resolve && !d.c.inUse() && peerRole == state.Secondary && p.weight() > 0 && marked &&
		min(d.shownDisk(), peerDisk) >= state.Consistent && p.gen().Bitmap == 0 && said.Bitmap == 0
}

// bothMarked reports whether the peer has bits too, as it has after a verify. Two urbd nodes keep such bits.
func (p *PeerDevice) bothMarked() bool {
	heard, _ := p.dev.gens.Heard(int(p.conn.peer))
	return p.conn.tellsOfUncountedBits() && (heard.DirtyBits > 0 || p.exchange().peerUUIDs.Flags&uuid9.BitsUnreported != 0)
}

// verifyProgress ends a verify that has all its results, after the round trip of a ping. VerifyT counts the
// remaining blocks itself. If VerifyS stops before that count reaches zero, VerifyT learns of the end from a
// P_STATE.
func (p *PeerDevice) verifyProgress() {
	if p.ov.IsComplete(p.dev.size) && p.conn.usable() {
		p.verifyEnds()
	}
}

// verifyEnds ends a verify after the round trip of a ping. Results that are still on their way arrive before
// the answer to the ping.
func (p *PeerDevice) verifyEnds() {
	o := p.ov
	if !o.BeginFinishing() {
		return
	}
	p.conn.afterPing(func() {
		if !o.HasEnded() {
			p.finishVerify()
		}
	})
}

// finishVerify reports the result of a verify and returns to Established. Mirrors drbd_resync_finished.
func (p *PeerDevice) finishVerify() {
	c := p.dev.c
	p.reportDifference(p.ov.EndRun())
	o := p.ov.Result(c.now)
	ms := max((c.now-o.Started)/1e6, 1)
	c.out.Trace = append(c.out.Trace, Transition{Kind: StSyncDone, Vol: int(p.dev.vol), Conn: int(p.conn.idx),
		Why: fmt.Sprintf("Online verify done (total %d.%03d sec; paused 0 sec; %d K/sec)", ms/1000, ms%1000,
			(o.Total-min(o.Total, o.Left))*4*1000/uint64(ms))})
	if o.Found > 0 {
		c.out.Trace = append(c.out.Trace, Transition{Kind: StOutOfSync, Vol: int(p.dev.vol), Conn: int(p.conn.idx),
			Why: fmt.Sprintf("Online verify found %d 4k blocks out of sync!", o.Found)})
		c.runHandler("out-of-sync", p.dev, p)
	}
	c.request("verify finished", func(s *resource.State) { p.of(s).Move(state.Established) })
	p.dev.store.WriteBitmap(nil)
}
