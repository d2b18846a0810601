package pair

import (
	"fmt"
	"net"
	"sync"
)

// proxyHost is where proxies listen, in the root namespace.
const proxyHost = "10.77.0.200"

// Proxy stands between the nodes of a pair and takes their connection away after so
// many bytes, again and again: a peer that dies in any phase.
type Proxy struct {
	a, b net.Listener

	mu      sync.Mutex
	left    int64 // bytes until the next cut
	cuts    []int64
	endless bool // no more cuts
	open    map[net.Conn]bool
	done    chan struct{} // closed when the last cut was made
}

// Through makes the nodes find each other by way of a proxy, from their next "new" on.
func (p *Pair) Through() (*Proxy, error) {
	if err := addProxyAddress(p); err != nil {
		return nil, err
	}
	x := &Proxy{endless: true, open: map[net.Conn]bool{}, done: make(chan struct{})}
	var err error
	if x.a, err = x.listen(p.A, p.B); err != nil {
		return nil, err
	}
	if x.b, err = x.listen(p.B, p.A); err != nil {
		x.a.Close()
		return nil, err
	}
	p.A.via, p.B.via = x.a.Addr().String(), x.b.Addr().String()
	return x, nil
}

// proxyAddress is held by a pair while it checks whether the address exists.
var proxyAddress sync.Mutex

func addProxyAddress(p *Pair) error {
	proxyAddress.Lock()
	defer proxyAddress.Unlock()
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return err
	}
	for _, a := range addrs {
		if ip, ok := a.(*net.IPNet); ok && ip.IP.String() == proxyHost {
			return nil
		}
	}
	return p.lab().AddAddress(proxyHost)
}

// listen takes the connections that from makes and passes them on to to.
func (x *Proxy) listen(from, to *Node) (net.Listener, error) {
	l, err := net.Listen("tcp", proxyHost+":0")
	if err != nil {
		return nil, err
	}
	target := fmt.Sprintf("%s:%d", to.Addr, to.port)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go x.pass(c, target)
		}
	}()
	return l, nil
}

func (x *Proxy) pass(c net.Conn, target string) {
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(proxyHost)}}
	t, err := d.Dial("tcp", target)
	if err != nil {
		c.Close()
		return
	}
	x.mu.Lock()
	x.open[c], x.open[t] = true, true
	x.mu.Unlock()
	go x.carry(c, t)
	x.carry(t, c)
}

// carry copies one direction, as long as bytes are left.
func (x *Proxy) carry(from, to net.Conn) {
	defer x.close(from, to)
	buf := make([]byte, 16<<10)
	for {
		n, err := from.Read(buf)
		pass, cut := x.take(n)
		if pass > 0 {
			to.Write(buf[:pass])
		}
		if cut {
			x.breakAll()
		}
		if err != nil || cut {
			return
		}
	}
}

func (x *Proxy) close(both ...net.Conn) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, c := range both {
		c.Close()
		delete(x.open, c)
	}
}

// take counts n bytes and returns how many of them get through, and whether the
// connection breaks behind them.
func (x *Proxy) take(n int) (pass int, cut bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.endless || x.left >= int64(n) {
		x.left -= int64(n)
		return n, false
	}
	n = int(x.left)
	x.next()
	return n, true
}

// breakAll resets all connections, as a machine does that was switched off and is back.
func (x *Proxy) breakAll() {
	x.mu.Lock()
	defer x.mu.Unlock()
	for c := range x.open {
		c.(*net.TCPConn).SetLinger(0)
		c.Close()
	}
	clear(x.open)
}

// next starts to count for the next cut.
func (x *Proxy) next() {
	if len(x.cuts) == 0 {
		x.endless = true
		close(x.done)
		return
	}
	x.left, x.cuts = x.cuts[0], x.cuts[1:]
}

// Cut takes the connection away after each of these numbers of bytes, one after the
// other. The channel is closed when all of that has happened.
func (x *Proxy) Cut(after []int64) <-chan struct{} {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.done, x.endless, x.cuts = make(chan struct{}), false, after
	x.next()
	return x.done
}

// Left is how many cuts are still to come.
func (x *Proxy) Left() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.endless {
		return 0
	}
	return len(x.cuts) + 1
}

// Close ends the proxy and what runs through it.
func (x *Proxy) Close() {
	x.a.Close()
	x.b.Close()
	x.mu.Lock()
	defer x.mu.Unlock()
	for c := range x.open {
		c.Close()
	}
}
