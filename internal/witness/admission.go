package witness

import (
	"net"
	"net/netip"
	"slices"
	"sync"
)

// A lobby holds the connections of callers that have no link yet. It is all that strangers can occupy. When it is full,
// a newcomer takes the place of the oldest caller of the largest party. So those who crowd it push out only each other.
type lobby struct {
	seats int

	mu      sync.Mutex
	callers []*caller // The oldest comes first.
	parties map[partyKey]*party
}

// A party is the callers from one network, either those that have named a site of ours or those that have not.
type party struct {
	key  partyKey
	size int
}

type partyKey struct {
	network   netip.Prefix
	namesSite bool
}

type caller struct {
	conn  net.Conn
	party *party // It is nil when the caller has left.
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

func (l *lobby) enter(conn net.Conn) *caller {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.callers) >= l.seats {
		loser := slices.MaxFunc(l.callers, func(a, b *caller) int { return a.party.size - b.party.size })
		l.remove(loser)
		_ = loser.conn.Close() // Its goroutine ends by that.
	}
	c := &caller{conn: conn}
	l.callers = append(l.callers, c)
	l.join(c, partyKey{network: networkOf(sourceOf(conn))})
	return c
}

// promote notes that a caller has named a site of ours.
func (l *lobby) promote(c *caller) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if old := c.party; old != nil {
		l.quit(c)
		l.join(c, partyKey{old.key.network, true})
	}
}

// leave frees a caller's seat. It may be called again.
func (l *lobby) leave(c *caller) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.party != nil {
		l.remove(c)
	}
}

func (l *lobby) remove(c *caller) {
	i := slices.Index(l.callers, c)
	l.callers = slices.Delete(l.callers, i, i+1)
	l.quit(c)
}

func (l *lobby) join(c *caller, key partyKey) {
	if l.parties[key] == nil {
		l.parties[key] = &party{key: key}
	}
	c.party = l.parties[key]
	c.party.size++
}

func (l *lobby) quit(c *caller) {
	if c.party.size--; c.party.size == 0 {
		delete(l.parties, c.party.key)
	}
	c.party = nil
}
