package genl

import (
	"fmt"
	"syscall"

	"github.com/vishvananda/netlink/nl"
)

// Numbers and flags in the type of an attribute. NLA_F_NESTED is tolerated, never set.
const (
	padAttr       = 0                 // aligns the 64-bit one behind it
	flagMandatory = 1 << 14           // DRBD_GENLA_F_MANDATORY: refuse if the number is unknown
	typeMask      = flagMandatory - 1 // the number
)

// NativeEndian finds its answer at the first call, which must not be two at once.
var _ = nl.NativeEndian()

// Attrs reads the attributes of b, which they must fill. The library's parser
// panics if the last one lacks its padding.
func Attrs(b []byte) ([]syscall.NetlinkRouteAttr, error) {
	if len(b)%4 != 0 {
		return nil, fmt.Errorf("attributes of %d bytes are not padded", len(b))
	}
	attrs, err := nl.ParseRouteAttr(b)
	if err != nil {
		return nil, fmt.Errorf("length of an attribute: %w", err)
	}
	return attrs, nil
}

// A writer builds the nest that is being appended to a message.
type writer struct {
	*nl.RtAttr
	at int // where the nest lies in the message
}

// put appends one attribute.
func (w writer) put(typ uint16, data []byte) { w.AddRtAttr(int(typ), data) }

// put64 appends a 64-bit attribute whose value lies on a multiple of 8 of the
// message, like nla_put_64bit.
func (w writer) put64(typ uint16, v uint64) {
	if (w.at+w.Len())%8 == 0 {
		w.put(padAttr, nil)
	}
	w.put(typ, nl.Uint64Attr(v))
}

// nest appends an attribute whose payload is what fill puts there.
func (m *Message) nest(n Nest, fill func(writer)) {
	w := writer{nl.NewRtAttr(int(n), nil), headerLen + len(m.body)}
	fill(w)
	if w.Len() > 0xffff {
		panic(fmt.Sprintf("genl: nest %d has %d bytes, a netlink attribute holds 65535", n, w.Len()))
	}
	m.body = append(m.body, w.Serialize()...)
}
