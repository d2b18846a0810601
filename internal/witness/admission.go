package witness

import (
	"net"
	"net/netip"
	"slices"
	"sync"
)

// This file limits the connections to the witness that have not authenticated yet. A link is an authenticated
// connection from a server, and a site is the set of resources that share one token.

// An admissionQueue holds the connections of callers that have no link yet. It bounds what unauthenticated callers can
// occupy. When it is full, a new caller evicts the oldest caller of the largest group, so those who flood it evict only
// each other.
type admissionQueue struct {
	limit int

	mu      sync.Mutex
	callers []*caller // The oldest comes first.
	groups  map[groupKey]*callerGroup
}

// A callerGroup is the callers from one network. Those that have named a known site form a separate group.
type callerGroup struct {
	key  groupKey
	size int
}

type groupKey struct {
	network   netip.Prefix
	namesSite bool
}

type caller struct {
	conn  net.Conn
	group *callerGroup // It is nil when the caller has left.
}

// sourceOf returns the address of the other end, or the zero Addr if the connection is not one of TCP.
func sourceOf(c net.Conn) netip.Addr {
	tcp, _ := c.RemoteAddr().(*net.TCPAddr)
	return tcp.AddrPort().Addr().Unmap()
}

// networkOf returns the addresses that one machine can be expected to have.
func networkOf(a netip.Addr) netip.Prefix {
	network, _ := a.Prefix(min(a.BitLen(), 64)) // That length is valid for every address.
	return network
}

func (l *admissionQueue) enter(conn net.Conn) *caller {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.callers) >= l.limit {
		loser := slices.MaxFunc(l.callers, func(a, b *caller) int { return a.group.size - b.group.size })
		l.remove(loser)
		_ = loser.conn.Close() // Its goroutine ends by that.
	}
	c := &caller{conn: conn}
	l.callers = append(l.callers, c)
	l.join(c, groupKey{network: networkOf(sourceOf(conn))})
	return c
}

// promote moves a caller that has named a known site into the group of such callers.
func (l *admissionQueue) promote(c *caller) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if old := c.group; old != nil {
		l.quit(c)
		l.join(c, groupKey{old.key.network, true})
	}
}

// leave removes a caller from the queue. It may be called again.
func (l *admissionQueue) leave(c *caller) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.group != nil {
		l.remove(c)
	}
}

func (l *admissionQueue) remove(c *caller) {
	i := slices.Index(l.callers, c)
	l.callers = slices.Delete(l.callers, i, i+1)
	l.quit(c)
}

func (l *admissionQueue) join(c *caller, key groupKey) {
	if l.groups[key] == nil {
		l.groups[key] = &callerGroup{key: key}
	}
	c.group = l.groups[key]
	c.group.size++
}

func (l *admissionQueue) quit(c *caller) {
	c.group.size--
	if c.group.size == 0 {
		delete(l.groups, c.group.key)
	}
	c.group = nil
}
