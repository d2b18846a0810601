package many

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// standIn listens where systemd's socket for handlers would be. It closes each connection
// after serve has had it.
func (n *node) standIn(serve func(net.Conn)) {
	n.t.Helper()
	var l net.Listener
	var err error
	if failed := n.Inside(func() { l, err = net.Listen("unix", "/run/urbd/handlers.sock") }); err != nil || failed != nil {
		n.t.Fatalf("%s: listen in systemd's place: %v %v", n.Name, err, failed)
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false) // that path is another file outside the node
	n.t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			serve(conn)
			_ = conn.Close()
		}
	}()
}

// connectAll brings all resources up, and waits until they are connected.
func (p *pair) connectAll() {
	p.t.Helper()
	p.each(func(n *node) { n.RunFor(10*time.Minute, "urbdadm", "up", "all") })
	p.each(func(n *node) { n.awaitConnected(p.count, time.Minute) })
}

// All resources lose their peer at once while systemd turns every call away, as it does during
// a shutdown or beyond its limit. Each fence-peer handler runs once, and no I/O stays frozen.
// URBD_MANY=500 sets the number of resources.
func TestFencingOfAll(t *testing.T) {
	count, err := strconv.Atoi(os.Getenv(stepsEnv))
	if err != nil {
		count = 20
	}
	// With the default ping-timeout a busy machine would lose peers, and fence them, too early.
	p := newPair(t, count, "net { fencing resource-and-stonith; ping-timeout 300; socket-check-timeout 20; }", `handlers { fence-peer "printenv DRBD_RESOURCE >>/run/fenced; exit 7"; }`)
	a, b := p.nodes[0], p.nodes[1]
	p.connectAll()
	var want []string
	for i := range count {
		want = append(want, name(i))
		a.Run("urbdsetup", "new-current-uuid", strconv.Itoa(i), "--clear-bitmap")
	}
	all := func(what, text string) {
		t.Helper()
		lab.Eventually(t, 3*time.Minute, what, func() error {
			status := a.Run("urbdsetup", "status")
			if n := strings.Count(status, text); n != count || strings.Contains(status, "suspended") {
				return fmt.Errorf("%d of %d have %s:\n%s", n, count, text, status)
			}
			return nil
		})
	}
	all("good disks", "peer-disk:UpToDate")
	a.RunFor(10*time.Minute, "urbdadm", "primary", "all")
	a.standIn(func(net.Conn) {})
	b.daemon.Kill()
	all("lost peers", "connection:Connecting")
	// One status asks for the resources before their connections, so the first may have missed that I/O is frozen.
	all("fenced peers", "connection:Connecting")
	got := strings.Fields(a.Run("cat", "/run/fenced"))
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("the handler ran for %v", got)
	}
}

// A helper that dies before it has answered may not have taken the snapshot: the disk is
// not overwritten.
func TestResyncWithoutHandler(t *testing.T) {
	p := newPair(t, 1, `handlers { before-resync-target "true"; }`)
	a, b := p.nodes[0], p.nodes[1]
	p.connectAll()
	b.standIn(func(conn net.Conn) {
		for call := make([]byte, 64<<10); ; {
			if n, err := conn.Read(call); err != nil || call[n-1] == '}' {
				return
			}
		}
	})
	a.Run("urbdadm", "primary", "--force", name(0))
	lab.Eventually(t, time.Minute, "the refusal of the resync", func() error {
		if status := b.Run("urbdsetup", "status"); !strings.Contains(status, "StandAlone") || !strings.Contains(status, " disk:Inconsistent") {
			return fmt.Errorf("%s", status)
		}
		return nil
	})
	b.daemon.AwaitLog("before-resync-target handler returned 127")
}
