package native

import (
	"cmp"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// same has the Primary demoted and compares: nothing may be left to write.
func (c *Cluster) same(l *Load, volume int) {
	c.t.Helper()
	c.InSync()
	a := c.Nodes[0]
	if cmp.Or(c.o.Protocol, "C") == "C" { // else a flush does not wait for the peer's disk
		c.Compare(l, a, Minor(0, volume))
	}
	a.Run("urbdadm", "secondary", Resource)
	c.Compare(l, nil, Minor(0, volume))
}

// The link breaks under load, the Primary goes on, the link comes back: exactly what was
// written meanwhile is copied.
//
//urbd:short
func TestLinkCutUnderLoad(t *testing.T) {
	c := New(t, Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	var load Load
	for i, protocol := range []string{"C", "A", "B"} {
		if i > 0 {
			c.Adjust(func(o *Options) { o.Protocol = protocol })
		}
		cut, heal := b.Cut, b.Reconnect
		if protocol == "B" { // pull the cable: both see it only by what does not come
			cut, heal = b.Unplug, b.Plug
		}
		a.Run("urbdadm", "primary", Resource)
		load.Tried.Store(0)
		load.Start(a, Minor(0, 0), uint64(i))
		load.Await(t)
		cut()
		c.Each(func(n *Node) { n.Await("loss of the peer", (*Status).Alone) })
		load.Await(t)
		load.End(t)
		before, changed := b.Figures(0).Received, a.Figures(0).OutOfSync
		if written := 4 * load.Tried.Load(); changed == 0 || changed > written {
			t.Errorf("protocol %s: %d KiB out of sync after %d KiB of writes", protocol, changed, written)
		}
		heal()
		c.InSync()
		if copied := b.Figures(0).Received - before; copied != changed {
			t.Errorf("protocol %s: %d KiB were copied, %d KiB were out of sync", protocol, copied, changed)
		}
		c.same(&load, 0)
	}
	for _, n := range c.Nodes {
		if k := strings.Count(n.Daemon().Log(), "to=NetworkFailure"); k != 3 {
			t.Errorf("%s said NetworkFailure %d times, not 3", n.Name, k)
		}
	}
}

// Two volumes of one resource live through a cut together, and through writes of the
// application while they are synchronised.
func TestLinkTwoVolumes(t *testing.T) {
	c := New(t, Options{Volumes: 2, DiskMB: 48, Disk: "c-plan-ahead 0; resync-rate 4M;"})
	a, b := c.Nodes[0], c.Nodes[1]
	a.Run("urbdadm", "primary", Resource)
	loads := [2]Load{{Tireless: true}, {Tireless: true}} // Both resyncs have to last until they are seen.
	for v := range loads {
		loads[v].Start(a, Minor(0, v), uint64(v))
		loads[v].Await(t)
	}
	b.Cut()
	a.Await("loss of the peer", (*Status).Alone)
	b.Reconnect()
	a.Await("resync", func(s *Status) bool {
		p := s.Peers[b.Name]
		return p.Volumes["0"].Replication == "SyncSource" && p.Volumes["1"].Replication == "SyncSource"
	})
	for v := range loads {
		loads[v].Await(t)
		loads[v].End(t)
	}
	c.InSync()
	for v := range loads {
		c.Compare(&loads[v], a, Minor(0, v))
	}
	a.Run("urbdadm", "secondary", Resource)
	for v := range loads {
		c.Compare(&loads[v], nil, Minor(0, v))
	}
}

// The peer goes and comes back while I/O is suspended: what was not acknowledged is sent
// again, and nothing moves until I/O is resumed. A peer that hangs is dropped after timeout
// times ko-count, though its kernel keeps the connection, and is taken back when it goes on.
func TestLinkSuspendedAndKoCount(t *testing.T) {
	c := New(t, Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	a.Run("urbdadm", "primary", Resource)
	var load Load
	load.Start(a, Minor(0, 0), 1)
	load.Await(t)
	a.Run("urbdadm", "suspend-io", Resource)
	load.AwaitHeld(a)
	b.Cut()
	a.Await("loss of the peer", (*Status).Alone)
	before := load.Done.Load()
	lab.Stays(t, time.Second, "suspended", func() error {
		if now := load.Done.Load(); now != before {
			return fmt.Errorf("%d requests were completed, now %d", before, now)
		}
		return nil
	})
	b.Reconnect()
	a.Await("the peer", (*Status).Connected)
	a.Run("urbdadm", "resume-io", Resource)
	load.Await(t)
	load.End(t)

	c.Adjust(func(o *Options) { o.PingInt = 60 })
	load.Start(a, Minor(0, 0), 2)
	load.Await(t)
	answers := time.Now()
	load.Await(t) // so the peer has answered since
	b.Daemon().Signal(syscall.SIGSTOP)
	a.Await("loss of the peer", (*Status).Alone)
	if took := time.Since(answers); took < 4500*time.Millisecond {
		t.Errorf("dropped after %v, timeout x ko-count is 4.5 s", took)
	}
	a.Daemon().AwaitLog("to=Timeout")
	b.Daemon().Signal(syscall.SIGCONT)
	c.InSync()
	load.End(t)
	c.same(&load, 0)
}
