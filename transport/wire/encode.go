package wire

import (
	"encoding/binary"
	"fmt"
)

var be = binary.BigEndian

// Append appends p as a peer at level l expects it, header and body without
// bulk data, and returns the longer slice. The length in the header counts the
// p.DataLen bytes that the caller sends behind it.
//
// It panics if p cannot be sent at all: no such packet, a digest of another
// size than the level's, a pointer missing, a name too long.
func (p *Packet) Append(b []byte, l Level) []byte {
	if whole := p.appendWrite(b, &l); whole != nil {
		return whole
	}
	return p.appendAny(b, l)
}

func (p *Packet) appendAny(b []byte, l Level) []byte {
	r := rowOf(p.Code)
	if r == nil || !r.Handled() {
		panic(fmt.Sprintf("wire: %v must never be sent", p.Code))
	}
	start, head := len(b), l.headerLen(p.Code)
	b = append(b, make([]byte, head)...)
	b = p.appendBody(b, l, r.Layout)
	n := uint32(len(b) - start - head)
	if r.Layout == layoutData {
		n += p.DataLen
	}
	l.putHeader(b[start:], p.Code, l.volumeField(p, r.Scope), n)
	return b
}

func (p *Packet) appendBody(b []byte, l Level, y Layout) []byte {
	switch y {
	case layoutEmpty:
		return b
	case layoutData:
		return p.appendData(b, l)
	case layoutTrim:
		return be.AppendUint32(p.appendDataHead(b), p.Size)
	case layoutBlockAck:
		return p.appendBlock(b, p.Seq)
	case layoutOVResult:
		return appendPad4(be.AppendUint32(p.appendBlock(b, p.Seq), p.Result))
	case layoutBlockReq:
		return p.appendBlock(b, 0)
	case layoutBlockReqSum:
		return append(p.appendBlock(b, 0), p.Digest...)
	case layoutRSReq:
		return be.AppendUint64(p.appendBlock(b, p.NodeID), p.Dagtag)
	case layoutRSReqSum:
		return append(be.AppendUint64(p.appendBlock(b, p.NodeID), p.Dagtag), p.Digest...)
	case layoutCompare:
		return append(p.appendBlock(b, p.Flags), p.Digest...)
	case layoutBlockDesc:
		return appendPad4(be.AppendUint32(be.AppendUint64(b, uint64(p.Sector)), p.Size))
	case layoutFound:
		return be.AppendUint32(be.AppendUint32(be.AppendUint64(b, uint64(p.Sector)), p.Size), p.Flags)
	case layoutBarrier:
		return appendPad4(be.AppendUint32(b, p.Barrier))
	case layoutBarrierAck:
		return be.AppendUint32(be.AppendUint32(b, p.Barrier), p.SetSize)
	case layoutStable:
		return p.appendStable(b)
	case layoutChallenge, layoutResponse, layoutPeerReport, layoutVote, layoutALSeq, layoutNote, layoutHello, layoutBitmap, layoutRLE:
		return append(b, p.Bytes...)
	}
	return p.appendSmall(b, l, y)
}

// appendSmall does the layouts of a few words that are not block I/O.
func (p *Packet) appendSmall(b []byte, l Level, y Layout) []byte {
	switch y {
	case layoutState:
		return be.AppendUint32(b, uint32(p.State))
	case layoutChange:
		return be.AppendUint32(be.AppendUint32(b, uint32(p.Mask)), uint32(p.Value))
	case layoutRetCode:
		return be.AppendUint32(b, uint32(p.RetCode))
	case layoutUUID:
		return be.AppendUint64(b, p.UUID)
	case layoutCurrentUUID:
		return be.AppendUint64(be.AppendUint64(b, p.UUID), p.Nodes)
	case layoutDelayProbe:
		return be.AppendUint32(be.AppendUint32(b, p.Seq), p.Size)
	case layoutDagtag:
		return be.AppendUint64(b, p.Dagtag)
	case layoutPeerDagtag:
		return be.AppendUint32(be.AppendUint64(b, p.Dagtag), p.NodeID)
	case layoutPeerAck:
		return be.AppendUint64(be.AppendUint64(b, p.Nodes), p.Dagtag)
	case layoutPeerBlock:
		b = be.AppendUint64(be.AppendUint64(b, uint64(p.Sector)), p.Nodes)
		return appendPad4(be.AppendUint32(b, p.Size))
	case layoutFlush:
		return be.AppendUint64(b, p.FlushSeq)
	case layoutFlushNode:
		return be.AppendUint32(be.AppendUint64(b, p.FlushSeq), p.NodeID)
	case layoutEnable:
		return append(b, boolByte(p.Enable), 0, 0, 0)
	}
	return p.appendParam(b, l, y)
}

// appendParam does the layouts that have a struct of their own.
func (p *Packet) appendParam(b []byte, l Level, y Layout) []byte {
	switch y {
	case layoutFeatures:
		return p.Features.append(b)
	case layoutProtocol:
		return p.Protocol.append(b, l)
	case layoutSyncParam:
		return p.SyncParam.append(b, l)
	case layoutSizes:
		return p.Sizes.append(b, l)
	case layoutUUIDs:
		return p.UUIDs.append(b)
	case layoutUUIDs110:
		return p.UUIDs110.append(b)
	case layoutTwoPC:
		return p.TwoPC.append(b, l)
	case layoutTwoPCReply:
		return p.Vote.append(b)
	}
	panic("wire: layout " + y.String() + " has no encoder")
}

// appendDataHead appends struct p_data.
func (p *Packet) appendDataHead(b []byte) []byte {
	b = be.AppendUint64(b, uint64(p.Sector))
	b = be.AppendUint64(b, p.BlockID)
	b = be.AppendUint32(b, p.Seq)
	return be.AppendUint32(b, p.Flags)
}

func (p *Packet) appendData(b []byte, l Level) []byte {
	if len(p.Digest) != l.DigestLen {
		panic(fmt.Sprintf("wire: %v with a digest of %d bytes on a connection that has %d", p.Code, len(p.Digest), l.DigestLen))
	}
	return append(p.appendDataHead(b), p.Digest...)
}

// appendBlock appends struct p_block_ack or the like of it: sector, block id,
// size and one word more.
func (p *Packet) appendBlock(b []byte, last uint32) []byte {
	b = be.AppendUint64(b, uint64(p.Sector))
	b = be.AppendUint64(b, p.BlockID)
	b = be.AppendUint32(b, p.Size)
	return be.AppendUint32(b, last)
}

func (p *Packet) appendStable(b []byte) []byte {
	b = be.AppendUint64(b, p.BlockID)
	b = be.AppendUint64(b, p.Youngest)
	return appendPad4(be.AppendUint32(b, p.SetSize))
}

func appendPad4(b []byte) []byte { return append(b, 0, 0, 0, 0) }

func boolByte(v bool) byte {
	if v {
		return 1
	}
	return 0
}
