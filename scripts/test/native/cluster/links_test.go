package cluster

import (
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/test/native"
)

// link changes the way from a node to another, and no other.
func link(t *testing.T, from, to *native.Node, change func(*netlink.Route) error) {
	t.Helper()
	var err error
	failed := from.Inside(func() {
		ip := net.ParseIP(to.Addr)
		err = change(&netlink.Route{Dst: &net.IPNet{IP: ip, Mask: net.CIDRMask(32, 32)}, Type: unix.RTN_BLACKHOLE})
	})
	if err := errors.Join(failed, err); err != nil {
		t.Fatalf("the link from %s to %s: %v", from.Name, to.Name, err)
	}
}

// apart tells whether a node has lost another.
func apart(n *native.Node) func(*native.Status) bool {
	return func(s *native.Status) bool {
		p := s.Peers[n.Name]
		return p == nil || p.State != "Connected"
	}
}

// Two of three nodes lose each other. The one that gets no writes any more has old data, and can't
// become Primary; it gets what it lacks when the link is back.
func TestOutdate(t *testing.T) {
	c := three(t, native.Options{Disk: resyncNeverYields})
	a, d := c.Nodes[0], c.Nodes[2]
	var load native.Load
	load.Start(a, native.Minor(0, 0), 1)
	load.Await(t)
	link(t, a, d, netlink.RouteAdd)
	a.Await("loss of gamma", apart(d))
	d.Await("loss of alpha, and old data", func(s *native.Status) bool { return apart(a)(s) && s.Disks["0"] == "Outdated" })
	load.Await(t)
	d.Fails("urbdadm", "primary", native.Resource)
	link(t, a, d, netlink.RouteDel)
	c.InSync()
	load.End(t)
	c.Compare(&load, a, native.Minor(0, 0))
}

// A peer that goes silent costs a write its time-outs at most, and the other peer nothing.
func TestPeerLost(t *testing.T) {
	c := three(t, native.Options{})
	a, b, d := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	volume, err := native.Dial(a.Socket(native.Minor(0, 0)))
	if err != nil {
		t.Fatal(err)
	}
	defer volume.Close()
	d.Cut()
	begin := time.Now()
	if err := volume.Do(native.Write, 0, 0, make([]byte, 4096)); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(begin); took > 10*time.Second { // timeout x ko-count is 4.5 s
		t.Errorf("a write took %v", took)
	}
	if s := a.Status(); s.Peers[b.Name].State != "Connected" {
		t.Errorf("the other peer was lost, too: %v", s)
	}
	d.Reconnect()
	c.InSync()
}

// A Primary that is cut off from the other two lets its writes wait, or has them fail. The others
// go on, and it follows them when it is back.
//
//urbd:short
func TestQuorum(t *testing.T) {
	for _, policy := range []string{"suspend-io", "io-error"} {
		t.Run(policy, func(t *testing.T) {
			c := three(t, native.Options{More: "options { quorum majority; on-no-quorum " + policy + "; }"})
			a, b := c.Nodes[0], c.Nodes[1]
			volume, err := native.Dial(a.Socket(native.Minor(0, 0)))
			if err != nil {
				t.Fatal(err)
			}
			defer volume.Close()
			a.Cut()
			a.Await("loss of both peers", (*native.Status).Alone)
			for _, n := range c.Nodes[1:] {
				n.Await("loss of the Primary", apart(a))
			}
			suspended := map[string]string{"suspend-io": "suspended:quorum", "io-error": "quorum:no"}[policy]
			if text := a.Run("urbdadm", "status", native.Resource); !strings.Contains(text, suspended) {
				t.Errorf("status without quorum:\n%s", text)
			}
			answer := make(chan error, 1)
			go func() { answer <- volume.Do(native.Write, 0, 0, make([]byte, 4096)) }()
			select {
			case err := <-answer:
				var errno syscall.Errno
				if policy == "suspend-io" || !errors.As(err, &errno) {
					t.Errorf("a write without quorum: %v", err)
				}
			case <-time.After(3 * time.Second): // it is to stay like this
				if policy == "io-error" {
					t.Error("a write without quorum is not answered")
				}
			}
			b.Run("urbdadm", "primary", native.Resource)
			_ = volume.Close() // or the device would be in use
			a.Run("urbdsetup", "secondary", "--force", native.Resource)
			a.Reconnect()
			c.InSync()
		})
	}
}
