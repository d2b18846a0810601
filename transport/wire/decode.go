package wire

import (
	"fmt"

	"github.com/urbd/urbd/replication/unit"
)

// Decode reads the body of the packet with header h into p, whose earlier
// content is lost. body holds the FixedLen bytes behind the header; p.Digest and
// p.Bytes point into it afterwards. Any error is an *Error.
//
// It panics if body is shorter than FixedLen.
func Decode(h Header, body []byte, l Level, p *Packet) error {
	n, err := l.FixedLen(h)
	if err != nil {
		return err
	}
	if len(body) < n {
		panic(fmt.Sprintf("wire: %v: %d bytes given, %d needed", h.Code, len(body), n))
	}
	return DecodeFixed(h, body, n, l, p)
}

// DecodeFixed is Decode where FixedLen of the header said n before.
func DecodeFixed(h Header, body []byte, n int, l Level, p *Packet) error {
	r := rowOf(h.Code)
	*p = Packet{Code: h.Code, Volume: l.volumeOf(h, r.Scope)}
	p.DataLen = h.Length - uint32(n)
	return p.decodeBody(body[:n], l, r.Layout)
}

func (p *Packet) decodeBody(b []byte, l Level, y Layout) error {
	switch y {
	case layoutEmpty:
		return nil
	case layoutData:
		p.decodeDataHead(b)
		p.Digest = tail(b[24:])
		return p.checkSize("data", p.DataLen, MaxBioSize)
	case layoutTrim:
		p.decodeDataHead(b)
		p.Size = be.Uint32(b[24:])
		return p.checkSize("range", p.Size, MaxTrimSize)
	case layoutBlockAck:
		p.Seq = p.decodeBlock(b)
	case layoutOVResult:
		p.Seq = p.decodeBlock(b)
		p.Result = be.Uint32(b[24:])
	case layoutBlockReq, layoutBlockReqSum:
		p.decodeBlock(b)
		p.Digest = tail(b[24:])
		return p.checkRequest()
	case layoutRSReq, layoutRSReqSum:
		p.NodeID = p.decodeBlock(b)
		p.Dagtag = be.Uint64(b[24:])
		p.Digest = tail(b[32:])
		return p.checkRequest()
	case layoutCompare:
		p.Flags = p.decodeBlock(b)
		p.Digest = tail(b[24:])
	case layoutBlockDesc:
		p.Sector, p.Size = unit.Sector(be.Uint64(b)), be.Uint32(b[8:])
	case layoutFound:
		p.Sector, p.Size, p.Flags = unit.Sector(be.Uint64(b)), be.Uint32(b[8:]), be.Uint32(b[12:])
	case layoutBarrier:
		p.Barrier = be.Uint32(b)
	case layoutBarrierAck:
		p.Barrier, p.SetSize = be.Uint32(b), be.Uint32(b[4:])
	case layoutStable:
		p.BlockID, p.Youngest, p.SetSize = be.Uint64(b), be.Uint64(b[8:]), be.Uint32(b[16:])
	case layoutChallenge, layoutResponse, layoutPeerReport, layoutVote, layoutALSeq, layoutNote, layoutHello:
		p.Bytes = b
	case layoutBitmap, layoutRLE:
		p.Bytes = tail(b)
		return p.checkBitmap(y)
	default:
		return p.decodeSmall(b, l, y)
	}
	return nil
}

func (p *Packet) decodeSmall(b []byte, l Level, y Layout) error {
	switch y {
	case layoutState:
		p.State = StateWord(be.Uint32(b))
	case layoutChange:
		p.Mask, p.Value = StateWord(be.Uint32(b)), StateWord(be.Uint32(b[4:]))
	case layoutRetCode:
		p.RetCode = int32(be.Uint32(b))
	case layoutUUID:
		p.UUID = be.Uint64(b)
	case layoutCurrentUUID:
		p.UUID, p.Nodes = be.Uint64(b), be.Uint64(b[8:])
	case layoutDelayProbe:
		p.Seq, p.Size = be.Uint32(b), be.Uint32(b[4:])
	case layoutDagtag:
		p.Dagtag = be.Uint64(b)
	case layoutPeerDagtag:
		p.Dagtag, p.NodeID = be.Uint64(b), be.Uint32(b[8:])
	case layoutPeerAck:
		p.Nodes, p.Dagtag = be.Uint64(b), be.Uint64(b[8:])
	case layoutPeerBlock:
		p.Sector, p.Nodes, p.Size = unit.Sector(be.Uint64(b)), be.Uint64(b[8:]), be.Uint32(b[16:])
	case layoutFlush:
		p.FlushSeq = be.Uint64(b)
	case layoutFlushNode:
		p.FlushSeq, p.NodeID = be.Uint64(b), be.Uint32(b[8:])
	case layoutEnable:
		p.Enable = b[0] != 0
	default:
		return p.decodeParam(b, l, y)
	}
	return nil
}

func (p *Packet) decodeParam(b []byte, l Level, y Layout) (err error) {
	switch y {
	case layoutFeatures:
		p.Features = decodeFeatures(b)
	case layoutProtocol:
		p.Protocol, err = decodeProtocol(p.Code, b)
	case layoutSyncParam:
		p.SyncParam, err = decodeSyncParam(p.Code, b)
	case layoutSizes:
		p.Sizes = decodeSizes(b)
	case layoutUUIDs:
		p.UUIDs = decodeUUIDs(b)
	case layoutUUIDs110:
		p.UUIDs110, err = decodeUUIDs110(b)
	case layoutTwoPC:
		p.TwoPC = decodeTwoPC(b, l)
	case layoutTwoPCReply:
		p.Vote = decodeTwoPCReply(b)
	default:
		panic("wire: layout " + y.String() + " has no decoder")
	}
	return err
}

func (p *Packet) decodeDataHead(b []byte) {
	p.Sector = unit.Sector(be.Uint64(b))
	p.BlockID = be.Uint64(b[8:])
	p.Seq = be.Uint32(b[16:])
	p.Flags = be.Uint32(b[20:])
}

// decodeBlock returns the fourth word, which is a sequence number, a node id or
// a pad.
func (p *Packet) decodeBlock(b []byte) (last uint32) {
	p.Sector = unit.Sector(be.Uint64(b))
	p.BlockID = be.Uint64(b[8:])
	p.Size = be.Uint32(b[16:])
	return be.Uint32(b[20:])
}

func (p *Packet) checkRequest() error {
	if p.Size == 0 {
		return malformed(p.Code, "asks for 0 bytes")
	}
	return p.checkSize("request", p.Size, MaxBioSize)
}

// checkSize refuses n bytes of what unless they are whole sectors below most.
func (p *Packet) checkSize(what string, n, most uint32) error {
	if n%unit.SectorSize != 0 || n > most {
		return malformed(p.Code, "%s of %d bytes, must be a multiple of 512 up to %d", what, n, most)
	}
	return nil
}

func (p *Packet) checkBitmap(y Layout) error {
	if y == layoutBitmap && len(p.Bytes)%8 != 0 {
		return malformed(p.Code, "%d bytes, must be whole 64-bit words", len(p.Bytes))
	}
	if y == layoutRLE && p.Bytes[0]&rleCodeMask != rleVLIBits {
		return malformed(p.Code, "encoding 0x%02x is not known", p.Bytes[0])
	}
	return nil
}

// tail returns b, or nil if it is empty.
func tail(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	return b
}
