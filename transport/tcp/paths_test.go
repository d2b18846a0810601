package tcp

import (
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/urbd/urbd/transport/route"
	"github.com/urbd/urbd/transport/tcp/tcptest"
	"golang.org/x/sys/unix"
)

// patient is a pair with some paths that would not outlast a test if it waited for
// connect-int once.
func patient(t *testing.T, paths int) (a, b Params) {
	a = Params{ConnectInt: time.Hour, PingTimeo: 1000 * stretched, SockCheckTimeo: 50 * stretched}
	b = a
	a.PeerNodeID, b.NodeID = 1, 1
	for range paths {
		x, y := tcptest.Addr(t), tcptest.Addr(t)
		a.Paths, b.Paths = append(a.Paths, route.Path{Local: x, Remote: y}), append(b.Paths, route.Path{Local: y, Remote: x})
	}
	return a, b
}

// over connects a pair, and returns the number of a's path that both have taken.
func over(t *testing.T, a, b Params) int {
	t.Helper()
	var ours, theirs route.Path
	a.Took, b.Took = func(p route.Path) { ours = p }, func(p route.Path) { theirs = p }
	na, nb := pair(testContext(t), a, b, 0)
	if na.err != nil {
		t.Fatal(na.err)
	}
	for _, fd := range []int{na.res.Data, na.res.Control} {
		if got := peerOf(t, fd); got != ours.Remote.Addr() {
			t.Errorf("a stream leads to %v, the path to %v", got, ours.Remote)
		}
	}
	connected(t, na, nb)
	if ours.Remote != theirs.Local {
		t.Errorf("one took %v, the other %v", ours, theirs)
	}
	return slices.Index(a.Paths, ours)
}

func peerOf(t *testing.T, fd int) netip.Addr {
	sa, err := unix.Getpeername(fd)
	if err != nil {
		t.Fatal(err)
	}
	return netip.AddrFrom4(sa.(*unix.SockaddrInet4).Addr)
}

// silent returns an address where a connect gets no answer: a listener whose queue is full.
func silent(t *testing.T) netip.AddrPort {
	at := tcptest.Addr(t)
	l := &listener{ln: newFake(t, Params{Local: at}).ln.(*net.TCPListener)}
	if err := l.control(func(fd int) error { return unix.Listen(fd, 0) }); err != nil || !dialable(at) {
		t.Fatalf("fill the queue of %v: %v", at, err)
	}
	return at
}

func TestFirstPathIsPreferred(t *testing.T) {
	leaks(t)
	a, b := patient(t, 3)
	a.PingTimeo, b.PingTimeo = time.Minute, time.Minute
	tried := make(chan error, 10)
	a.Trouble = func(err error) { tried <- err }
	var ca, cb Connector
	var took route.Path
	a.Took = func(p route.Path) { took = p }
	out := make(chan node, 2)
	go side(testContext(t), &ca, a, out)
	<-tried
	go side(testContext(t), &cb, b, out)
	connected(t, <-out, <-out)
	if took != a.Paths[0] {
		t.Errorf("took %v of %v", took, a.Paths)
	}
}

func TestDeadPaths(t *testing.T) {
	for name, kill := range map[string]func(*testing.T, *route.Path){
		"silent":     func(t *testing.T, p *route.Path) { p.Remote = silent(t) },
		"refused":    func(t *testing.T, p *route.Path) { p.Remote = tcptest.Addr(t) },
		"port taken": func(t *testing.T, p *route.Path) { newFake(t, Params{Local: p.Local}) },
	} {
		t.Run(name, func(t *testing.T) {
			leaks(t)
			a, b := patient(t, 3)
			for i := range 2 {
				kill(t, &a.Paths[i])
				kill(t, &b.Paths[i])
			}
			if i := over(t, a, b); i != 2 {
				t.Errorf("over path %d", i)
			}
		})
	}
}

// Nodes that prefer different paths, and come up together, agree on one.
func TestPathsCrossed(t *testing.T) {
	leaks(t)
	for range 20 {
		a, b := patient(t, 2)
		slices.Reverse(b.Paths)
		over(t, a, b)
	}
}

// Nodes at one address each get the peers that they ask for. The last node is elsewhere:
// to it they look alike, and they have no reason to name themselves, as DRBD never does.
func TestPeersAtOneAddress(t *testing.T) {
	leaks(t)
	host := tcptest.Addr(t).Addr()
	at := []netip.AddrPort{netip.AddrPortFrom(host, 7001), netip.AddrPortFrom(host, 7002), netip.AddrPortFrom(host, 7003), tcptest.Addr(t)}
	connectors := make([]Connector, len(at))
	out := map[[2]int]chan node{}
	for i := range at {
		for j := range at {
			if i == j {
				continue
			}
			p, _ := patient(t, 0)
			p.MinVersion, p.MaxVersion, p.NodeID, p.PeerNodeID = 118, 118, uint8(i), uint8(j)
			p.Paths = []route.Path{{Local: at[i], Remote: at[j], Shared: at[j].Addr() == host}}
			out[[2]int{i, j}] = make(chan node, 1)
			go side(testContext(t), &connectors[i], p, out[[2]int{i, j}])
		}
	}
	results := map[[2]int]*Result{}
	for ends, c := range out {
		n := <-c
		if n.err != nil {
			t.Fatalf("%v: %v", ends, n.err)
		}
		defer n.res.close()
		results[ends] = n.res
		unix.Write(n.res.Control, []byte{'0' + byte(ends[0])})
	}
	for ends, r := range results { // of the data stream the handshake has made sure
		if got := hear(r.Control); got != '0'+byte(ends[1]) {
			t.Errorf("%v: the control stream leads to node %c", ends, got)
		}
	}
}
