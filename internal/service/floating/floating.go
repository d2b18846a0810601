// Package floating manages the floating IP address of a service. It adds the address to an interface with a short
// lifetime, and announces it by gratuitous ARP or neighbour advertisement.
package floating

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ndp"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// An Address is an IP address that may be put on one interface of this node.
type Address struct {
	prefix netip.Prefix
	link   *net.Interface
	// hasRoute is true if the interface has another address in the same network. The floating address must then not add
	// a prefix route, or the route to that network would expire with it.
	hasRoute bool
}

// Find chooses the interface for an address: the named one, or else the one that is in the same network. It refuses an
// address that belongs to the node itself, because that one would be lost with the first move.
func Find(prefix netip.Prefix, name string) (*Address, error) {
	all, err := list()
	if err != nil {
		return nil, err
	}
	a := &Address{prefix: prefix}
	if name != "" {
		if a.link, err = net.InterfaceByName(name); err != nil {
			return nil, fmt.Errorf("there is no interface %s for %v: give one that 'ip link' lists on all nodes", name, prefix)
		}
	}
	for _, other := range all {
		own := prefixOf(other)
		if own.Addr() == prefix.Addr() && !isFloating(other) {
			return nil, fmt.Errorf("%v is an address of the node itself: give the service one that no machine has", prefix.Addr())
		}
		if isFloating(other) || !own.Contains(prefix.Addr()) || a.link != nil && a.link.Index != other.LinkIndex {
			continue
		}
		if a.link, err = net.InterfaceByIndex(other.LinkIndex); err != nil {
			return nil, err
		}
		a.hasRoute = true
	}
	if a.link == nil {
		return nil, fmt.Errorf("no interface is in the network of %v: name one, as in %[1]v@eth0", prefix)
	}
	return a, nil
}

// list returns the addresses of all interfaces. It retries a netlink dump that was interrupted by a change, as the
// renewal of any floating address can do.
func list() (all []netlink.Addr, err error) {
	for range 10 {
		if all, err = netlink.AddrList(nil, netlink.FAMILY_ALL); !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return all, err
}

func prefixOf(a netlink.Addr) netip.Prefix {
	ip, _ := netip.AddrFromSlice(a.IP)
	bits, _ := a.Mask.Size()
	return netip.PrefixFrom(ip.Unmap(), bits)
}

// isFloating reports whether an address was set by Renew, as opposed to a permanent address or one from DHCP.
func isFloating(a netlink.Addr) bool {
	const longest = 5 // seconds
	return a.Flags&unix.IFA_F_PERMANENT == 0 && a.PreferedLft == 0 && a.ValidLft <= longest
}

// Interface returns the name of the interface.
func (a *Address) Interface() string { return a.link.Name }

// IsSet reports whether the interface has the address.
func (a *Address) IsSet() bool {
	all, _ := list() // An error counts as "not set".
	for _, other := range all {
		if other.LinkIndex == a.link.Index && prefixOf(other) == a.prefix {
			return true
		}
	}
	return false
}

func (a *Address) request() (netlink.Link, *netlink.Addr) {
	ip := a.prefix.Addr()
	return &netlink.Device{Index: a.link.Index, Name: a.link.Name},
		&netlink.Addr{IPNet: &net.IPNet{IP: ip.AsSlice(), Mask: net.CIDRMask(a.prefix.Bits(), ip.BitLen())}}
}

// Renew adds the address, or extends its lifetime. The kernel removes the address when the lifetime expires. The
// address is deprecated from the start, so that the node's own connections do not choose it as their source.
func (a *Address) Renew(lifetime time.Duration) error {
	link, addr := a.request()
	addr.ValidLft = int(lifetime / time.Second)
	if addr.ValidLft < 1 {
		panic("floating: an address without a lifetime would stay for ever")
	}
	if a.prefix.Addr().Is6() {
		addr.Flags |= unix.IFA_F_NODAD
	}
	if a.hasRoute {
		addr.Flags |= unix.IFA_F_NOPREFIXROUTE
	}
	if err := netlink.AddrReplace(link, addr); err != nil {
		return fmt.Errorf("put %v on %s: %w", a.prefix, a.link.Name, err)
	}
	return nil
}

// Drop removes the address, if it is still there.
func (a *Address) Drop() error {
	if err := netlink.AddrDel(a.request()); err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) {
		return fmt.Errorf("take %v from %s: %w", a.prefix, a.link.Name, err)
	}
	return nil
}

// announceTimeout limits the wait for an interface whose queue is full.
const announceTimeout = 100 * time.Millisecond

// Announce updates the neighbours' caches for the address. It does nothing on an interface that is not Ethernet.
func (a *Address) Announce() (err error) {
	switch {
	case len(a.link.HardwareAddr) != 6:
	case a.prefix.Addr().Is4():
		err = a.sendARP()
	default:
		err = a.sendAdvertisement()
	}
	if err != nil {
		return fmt.Errorf("announce %v on %s: %w", a.prefix.Addr(), a.link.Name, err)
	}
	return nil
}

// sendARP sends the announcement of RFC 5227: a request whose sender and target are the address.
func (a *Address) sendARP() error {
	ip := a.prefix.Addr()
	packet, err := arp.NewPacket(arp.OperationRequest, a.link.HardwareAddr, ip, make(net.HardwareAddr, 6), ip)
	if err != nil {
		return err
	}
	client, err := arp.Dial(a.link)
	if err != nil {
		return err
	}
	defer client.Close()
	broadcast := net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	return errors.Join(client.SetDeadline(time.Now().Add(announceTimeout)), client.WriteTo(packet, broadcast))
}

// sendAdvertisement sends the unsolicited neighbour advertisement of RFC 4861, section 7.2.6.
func (a *Address) sendAdvertisement() error {
	conn, _, err := ndp.Listen(a.link, ndp.Unspecified)
	if err != nil {
		return err
	}
	defer conn.Close()
	advertisement := &ndp.NeighborAdvertisement{Override: true, TargetAddress: a.prefix.Addr(),
		Options: []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: a.link.HardwareAddr}}}
	return errors.Join(conn.SetDeadline(time.Now().Add(announceTimeout)), conn.WriteTo(advertisement, nil, netip.IPv6LinkLocalAllNodes()))
}
