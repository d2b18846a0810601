package wire

import "github.com/urbd/urbd/replication/unit"

// This file has shortcuts for the two packets of every write, P_DATA and P_WRITE_ACK. Both are a header of 16
// bytes and a body of 24. A test compares the shortcuts with the general code.

const (
	writeBodyLen = 24

	// WriteLen is the length of a packet that DecodeWrite has taken, without its bulk data.
	WriteLen = header100Len + writeBodyLen
)

// hasPlainWrites reports whether the packets of a write have that form at this level.
func (l *Level) hasPlainWrites() bool { return l.Version >= 100 && l.DigestLen == 0 }

// appendWrite is Append for the packets of a write. It returns nil for any other packet, and if b has no room.
func (p *Packet) appendWrite(b []byte, l *Level) []byte {
	if cap(b)-len(b) < WriteLen || !l.hasPlainWrites() {
		return nil
	}
	var length, third, fourth uint32
	switch {
	case p.Code == PData && len(p.Digest) == 0:
		length, third, fourth = writeBodyLen+p.DataLen, p.Seq, p.Flags
	case p.Code == PWriteAck:
		length, third, fourth = writeBodyLen, p.Size, p.Seq
	default:
		return nil
	}
	w := (*[WriteLen]byte)(b[len(b):cap(b)])
	be.PutUint64(w[0:], magic100<<32|uint64(p.Volume)<<16|uint64(p.Code))
	be.PutUint64(w[8:], uint64(length)<<32)
	be.PutUint64(w[16:], uint64(p.Sector))
	be.PutUint64(w[24:], p.BlockID)
	be.PutUint32(w[32:], third)
	be.PutUint32(w[36:], fourth)
	return b[:len(b)+WriteLen]
}

// DecodeWrite does the work of DecodeHeader and Decode if b begins with a valid P_DATA without a digest, or with
// a valid P_WRITE_ACK. In all other cases it returns false, and leaves p alone.
func DecodeWrite(b []byte, l *Level, s Stream, p *Packet) bool {
	if len(b) < WriteLen || !l.hasPlainWrites() || be.Uint32(b) != magic100 || be.Uint32(b[12:]) != 0 {
		return false
	}
	code, bulk := Code(be.Uint16(b[6:])), be.Uint32(b[8:])-writeBodyLen
	switch {
	case code == PData && s == Data && bulk <= MaxBioSize && bulk%unit.SectorSize == 0:
		*p = Packet{}
		p.Seq, p.Flags, p.DataLen = be.Uint32(b[32:]), be.Uint32(b[36:]), bulk
	case code == PWriteAck && s == Control && bulk == 0:
		*p = Packet{}
		p.Size, p.Seq = be.Uint32(b[32:]), be.Uint32(b[36:])
	default:
		return false
	}
	p.Code, p.Volume = code, be.Uint16(b[4:])
	p.Sector, p.BlockID = unit.Sector(be.Uint64(b[16:])), be.Uint64(b[24:])
	return true
}
