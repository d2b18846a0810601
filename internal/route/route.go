// Package route has the paths of a connection, as the node tells them to the transport.
package route

import "net/netip"

// Path is one way to a peer: both nodes listen at their end, and connect to the other.
type Path struct {
	Local, Remote netip.AddrPort

	// Shared: a path to another peer is Alike, so the address that a connection comes
	// from does not tell whose it is.
	Shared bool
}

// Alike tells whether what comes in over two paths looks the same: a peer connects from
// any port.
func (p Path) Alike(o Path) bool {
	return p.Local == o.Local && Plain(p.Remote.Addr()) == Plain(o.Remote.Addr())
}

// Plain is an address without zone, an IPv4 one in its own form.
func Plain(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }
