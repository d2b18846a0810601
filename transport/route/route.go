// Package route has the paths of a connection, as the node tells them to the transport.
package route

import "net/netip"

// Path is one way to a peer: both nodes listen at their end, and connect to the other.
type Path struct {
	Local, Remote netip.AddrPort

	// Shared says that a path to another peer is Alike, so the address that a connection comes from does not tell whose
	// it is.
	Shared bool

	// Namespace is where the sockets of the path are made; nil is the process's own.
	Namespace Namespace
}

// Namespace is a network namespace. Equal values name the same one.
type Namespace interface {
	// Enter moves the calling goroutine into the namespace, until that goroutine calls leave.
	// Further calls of leave do nothing.
	Enter() (leave func(), err error)
}

// Enter is Namespace.Enter for the namespace of the path.
func (p Path) Enter() (leave func(), err error) {
	if p.Namespace == nil {
		return func() {}, nil
	}
	return p.Namespace.Enter()
}

// Alike tells whether what comes in over two paths looks the same: a peer connects from
// any port.
func (p Path) Alike(o Path) bool {
	return p.Local == o.Local && Plain(p.Remote.Addr()) == Plain(o.Remote.Addr())
}

// Plain is an address without zone, an IPv4 one in its own form.
func Plain(a netip.Addr) netip.Addr { return a.Unmap().WithZone("") }
