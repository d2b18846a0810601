package wire

import "encoding/binary"

const (
	magic80  = 0x83740267 // DRBD_MAGIC
	magic95  = 0x835a     // DRBD_MAGIC_BIG
	magic100 = 0x8620ec20 // DRBD_MAGIC_100

	header80Len  = 8
	header95Len  = 8
	header100Len = 16

	// FirstHeaderLen is the size of the headers of P_INITIAL_DATA,
	// P_INITIAL_META and P_CONNECTION_FEATURES at any level, and the bytes that
	// DecodeHeader needs at least.
	FirstHeaderLen = header80Len

	// header95From is the body size above which levels 95 to 99 use header 95.
	header95From = 32768
)

// Header is what stands in front of every packet.
type Header struct {
	Code   Code
	Volume uint16 // as received; 0 in headers 80 and 95
	Length uint32 // bytes behind the header, bulk data included
	Stream Stream // where it came from
	Len    uint8  // bytes of the header itself
}

// DecodeHeader reads the header at the start of b, which arrived on stream s.
//
// It accepts the formats that the kernel of that level accepts. That is header 100 from level 100 on, and headers 80
// and 95 below. From level 110 on, the control stream takes any format. DecodeHeader returns ErrShort if b ends within
// the header, and otherwise an *Error. It does not refuse an unknown code, which FixedLen does.
func DecodeHeader(b []byte, l Level, s Stream) (Header, error) {
	if len(b) < FirstHeaderLen {
		return Header{}, ErrShort
	}
	switch magic := binary.BigEndian.Uint32(b); {
	case magic == magic100:
		return decodeHeader100(b, l, s)
	case magic == magic80:
		h := Header{
			Code:   Code(binary.BigEndian.Uint16(b[4:])),
			Length: uint32(binary.BigEndian.Uint16(b[6:])),
			Stream: s, Len: header80Len,
		}
		return h, l.mayUse(false, h)
	case magic>>16 == magic95:
		h := Header{
			Code:   Code(binary.BigEndian.Uint16(b[2:])),
			Length: binary.BigEndian.Uint32(b[4:]),
			Stream: s, Len: header95Len,
		}
		return h, l.mayUse(false, h)
	default:
		return Header{}, malformed(CodeNone, "wrong magic 0x%08x at protocol version %d", magic, l.Version)
	}
}

func decodeHeader100(b []byte, l Level, s Stream) (Header, error) {
	if len(b) < header100Len {
		return Header{}, ErrShort
	}
	h := Header{
		Volume: binary.BigEndian.Uint16(b[4:]),
		Code:   Code(binary.BigEndian.Uint16(b[6:])),
		Length: binary.BigEndian.Uint32(b[8:]),
		Stream: s, Len: header100Len,
	}
	if pad := binary.BigEndian.Uint32(b[12:]); pad != 0 {
		return h, malformed(h.Code, "pad of the header is 0x%08x, must be 0", pad)
	}
	return h, l.mayUse(true, h)
}

// mayUse checks the format of a header, h100 or one of the older two, against
// the level.
func (l Level) mayUse(h100 bool, h Header) error {
	anyFormat := l.Version >= 110 && h.Stream == Control
	if anyFormat || h100 == (l.Version >= 100) {
		return nil
	}
	return malformed(h.Code, "header of %d bytes at protocol version %d on the %v stream", h.Len, l.Version, h.Stream)
}

// FixedLen returns how many bytes behind the header Decode needs; the rest of
// h.Length is bulk data. It refuses, with an *Error, packets that do not belong
// on this stream or to this level, and lengths that the packet cannot have.
func (l Level) FixedLen(h Header) (int, error) {
	r := rowOf(h.Code)
	switch {
	case r == nil || !r.Handled():
		return 0, malformed(h.Code, "no handler, volume %d, %d bytes", h.Volume, h.Length)
	case r.Stream&h.Stream == 0:
		return 0, malformed(h.Code, "came on the %v stream", h.Stream)
	case l.Version < r.Since || r.Until != 0 && l.Version > r.Until:
		return 0, malformed(h.Code, "not allowed at protocol version %d", l.Version)
	}
	low, high := l.bounds(r.Layout)
	if n := h.Length; n < low || n > high {
		return 0, malformed(h.Code, "%d bytes, must have %d to %d", n, low, high)
	}
	if r.Layout == layoutData {
		return int(low), nil
	}
	return int(h.Length), nil
}

// bounds returns the least and the most bytes that a body of layout y may have.
func (l Level) bounds(y Layout) (low, high uint32) {
	size := uint32(layouts[y].size)
	switch y {
	case layoutData:
		low = size + uint32(l.DigestLen)
		return low, low + MaxBioSize
	case layoutBlockReqSum, layoutRSReqSum:
		return size + 1, size + MaxDigest
	case layoutCompare:
		return size, size + MaxDigest
	case layoutNote:
		return 1, MaxNote
	case layoutChallenge:
		if l.Version >= 110 {
			return size, size
		}
		return size, 2 * size
	case layoutResponse:
		return 1, MaxDigest
	case layoutBitmap:
		return 0, uint32(l.BitmapChunk())
	case layoutRLE:
		return size + 1, uint32(l.BitmapChunk())
	case layoutProtocol:
		if l.Version < 87 {
			return size, size
		}
		return size + 1, size + maxName
	case layoutSizes:
		if l.Has(FFWSame) {
			size += queueLimitsLen
		}
		return size, size
	case layoutHello:
		return size, MaxNote
	case layoutSyncParam:
		return l.syncParamBounds()
	case layoutUUIDs110:
		return size, size + 8*(MaxNodes+HistoryUUIDs)
	}
	return size, size
}

// putHeader writes the header of a packet with n bytes behind it to the start
// of b, which has room for it: headerLen bytes.
func (l Level) putHeader(b []byte, c Code, volume uint16, n uint32) {
	switch {
	case l.headerLen(c) == header100Len:
		binary.BigEndian.PutUint32(b, magic100)
		binary.BigEndian.PutUint16(b[4:], volume)
		binary.BigEndian.PutUint16(b[6:], uint16(c))
		binary.BigEndian.PutUint32(b[8:], n)
		binary.BigEndian.PutUint32(b[12:], 0)
	case l.Version >= 95 && n > header95From:
		binary.BigEndian.PutUint16(b, magic95)
		binary.BigEndian.PutUint16(b[2:], uint16(c))
		binary.BigEndian.PutUint32(b[4:], n)
	default:
		binary.BigEndian.PutUint32(b, magic80)
		binary.BigEndian.PutUint16(b[4:], uint16(c))
		binary.BigEndian.PutUint16(b[6:], uint16(n))
	}
}

// headerLen returns the size of the header of a packet with code c.
func (l Level) headerLen(c Code) int {
	if c >= PInitialMeta {
		return FirstHeaderLen
	}
	return l.HeaderLen()
}

// volumeField returns what to write into the volume field of p.
func (l Level) volumeField(p *Packet, s Scope) uint16 {
	if s == ScopeConnection || s == ScopeUnplug && l.Version >= 110 {
		if l.Version >= 110 {
			return VolumeNone
		}
		return 0
	}
	return p.Volume
}

// volumeOf returns the volume that a received header speaks of.
func (l Level) volumeOf(h Header, s Scope) uint16 {
	if s == ScopeConnection || s == ScopeUnplug && l.Version >= 110 {
		return VolumeNone
	}
	return h.Volume
}
