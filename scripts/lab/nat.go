package lab

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// Masquerade puts n behind address translation, as the far nodes see it. What n sends them comes from the address outside,
// and they cannot begin a TCP connection to n. A further call gives the router another address, which ends the connections
// without a word. It needs Options.Wire and nothing of the kernel, and goes together with Degrade.
func (n *Node) Masquerade(outside string, far ...*Node) {
	l := n.lab
	l.t.Helper()
	n.change("answer for the router's address", func() error { return addAddress("eth0", outside+"/24") })
	t := translation{inside: netip.MustParseAddr(n.Addr), outside: netip.MustParseAddr(outside)}
	for _, o := range far {
		t.far = append(t.far, netip.MustParseAddr(o.Addr))
	}
	all := slices.Clone(l.translations)
	for i := range all {
		all[i].isOver = all[i].isOver || all[i].inside == t.inside
	}
	all = append(all, t)
	l.translations = all
	for _, o := range l.nodes {
		o.wire.Inspect(func(frame []byte) {
			for _, t := range all {
				if t.apply(frame) {
					return
				}
			}
		})
	}
}

// translation is the router in front of one node.
type translation struct {
	inside, outside netip.Addr
	far             []netip.Addr
	isOver          bool // The router has another address by now.
}

// apply changes or spoils an Ethernet frame with a TCP segment that passes the router, and reports whether it does.
func (t *translation) apply(frame []byte) bool {
	const typeAt, ipAt, shortest = 12, 14, 14 + 20 + 20
	if len(frame) < shortest || binary.BigEndian.Uint16(frame[typeAt:]) != unix.ETH_P_IP || frame[ipAt+9] != unix.IPPROTO_TCP {
		return false
	}
	ip := frame[ipAt:]
	tcp := ip[4*(ip[0]&15):]
	from, to := netip.AddrFrom4([4]byte(ip[12:])), netip.AddrFrom4([4]byte(ip[16:]))
	const syn, ack = 0x02, 0x10
	begins := tcp[13]&(syn|ack) == syn
	switch {
	case from == t.inside && slices.Contains(t.far, to) && !t.isOver:
		rewrite(ip[12:16], t.outside, ip[10:], tcp[16:])
	case !slices.Contains(t.far, from) || to != t.inside && to != t.outside:
		return false
	case to == t.outside && !begins && !t.isOver:
		rewrite(ip[16:20], t.inside, ip[10:], tcp[16:])
	default:
		clear(frame)
	}
	return true
}

// rewrite puts another address into a packet, and corrects the checksums that cover it (RFC 1624).
func rewrite(field []byte, addr netip.Addr, checksums ...[]byte) {
	be, next := binary.BigEndian, addr.AsSlice()
	for _, checksum := range checksums {
		sum := uint32(^be.Uint16(checksum))
		for i := 0; i < len(next); i += 2 {
			sum += uint32(^be.Uint16(field[i:])) + uint32(be.Uint16(next[i:]))
		}
		for sum>>16 != 0 {
			sum = sum&0xffff + sum>>16
		}
		be.PutUint16(checksum, ^uint16(sum))
	}
	copy(field, next)
}
