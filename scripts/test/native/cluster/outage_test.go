package cluster

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// longestOutage is the longest outage that must cost nothing.
const longestOutage = time.Second

// limitLink lets a node send 100 Mbit/s through a queue of 20 ms. The kernel does that, so a busy machine does not make
// the round trips longer, and with them TCP's time-outs.
func limitLink(t *testing.T, n *native.Node) {
	const bytesPerSecond, burst = 100e6 / 8, 16 << 10
	var err error
	failed := n.Inside(func() {
		var link netlink.Link
		if link, err = netlink.LinkByName("eth0"); err == nil {
			err = netlink.QdiscReplace(&netlink.Tbf{LinkIndex: link.Attrs().Index, Parent: netlink.HANDLE_ROOT,
				Rate: bytesPerSecond, Limit: bytesPerSecond / 50, Buffer: netlink.Xmittime(bytesPerSecond, burst)})
		}
	})
	if err := errors.Join(failed, err); err != nil {
		t.Fatalf("%s: limit the link: %v", n.Name, err)
	}
}

// cutFor takes a node off the network, and returns for how long that was at most.
func cutFor(n *native.Node, d time.Duration) time.Duration {
	begin := time.Now()
	n.Cut()
	time.Sleep(d - time.Since(begin)) // This is the length of the fault. Nothing is waited for.
	n.Reconnect()
	return time.Since(begin)
}

// Outages of up to a second on a loaded link cost no connection and no request. An outage of a Secondary is the harder
// case, because the Primary has quorum without that node.
//
// The test repeats an outage that a busy machine has made longer than it was meant to be.
func TestShortOutagesCostNothing(t *testing.T) {
	c := native.New(t, native.Options{Nodes: hosts[:3], DiskMB: diskMB, More: "options { quorum majority; on-no-quorum io-error; }", NoTimeouts: true})
	lab.Eventually(t, time.Minute, "the first write", func() error { return promoteAndWrite(c, 0, 0) })
	var wasParted atomic.Bool
	for _, n := range c.Nodes {
		limitLink(t, n)
		n.Watch(func(s *native.Status) { wasParted.CompareAndSwap(false, !s.Connected()) })
	}
	load := native.Load{Tireless: true}
	load.Start(c.Nodes[0], native.Minor(0, 0), 1)
	defer load.End(t)
	fillQueues := func() {
		const requests = 300 // They take about a second.
		before := load.Done.Load()
		lab.Eventually(t, time.Minute, "answered requests", func() error {
			if load.Done.Load() < before+requests && load.Failed.Load() == 0 {
				return errors.New("there are too few")
			}
			return nil
		})
	}
	fillQueues()
	for _, outage := range []struct {
		node  int
		lasts time.Duration
	}{{1, 300 * time.Millisecond}, {0, 700 * time.Millisecond}, {1, 700 * time.Millisecond}, {2, 850 * time.Millisecond}, {0, 950 * time.Millisecond}, {1, 950 * time.Millisecond}} {
		for attempt := 1; ; attempt++ {
			n := c.Nodes[outage.node]
			took := cutFor(n, outage.lasts)
			fillQueues()
			if !wasParted.Load() && load.Failed.Load() == 0 {
				break
			}
			if took <= longestOutage || attempt == 5 {
				t.Fatalf("%s was cut off for %v. A connection was lost: %v. %d requests have failed.", n.Name, took, wasParted.Load(), load.Failed.Load())
			}
			t.Logf("the machine is busy, and has made an outage last %v: it is tried again", took)
			c.InSync()
			fillQueues()
			wasParted.Store(false)
			load.Failed.Store(0)
		}
	}
}
