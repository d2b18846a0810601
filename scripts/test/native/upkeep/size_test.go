package upkeep

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const (
	diskMB     = 16
	timeout    = 30 * time.Second
	fastResync = "c-plan-ahead 0; resync-rate 100M;"
	majority   = "options { quorum majority; }"
)

var three = []string{"alpha", "beta", "gamma"}

// adm runs urbdadm with the words of line.
func adm(n *native.Node, line string) string {
	return n.Run(append([]string{"urbdadm"}, strings.Fields(line)...)...)
}

// awaitSize waits until the volume of all nodes has one size, which is more than diskMB or not.
func awaitSize(t *testing.T, grown bool, nodes ...*native.Node) {
	t.Helper()
	lab.Eventually(t, timeout, "one size on all nodes", func() error {
		first := nodes[0].Figures(0).Size
		for _, n := range nodes {
			if size := n.Figures(0).Size; size != first || size > diskMB<<10 != grown {
				return fmt.Errorf("%s has %d KiB, and %s has %d KiB", n.Name, size, nodes[0].Name, first)
			}
		}
		return nil
	})
}

// awaitConnection waits for a state of the connection from n to peer.
func awaitConnection(n, peer *native.Node, state string) {
	n.Await(peer.Name+" "+state, func(s *native.Status) bool { return s.Peers[peer.Name] != nil && s.Peers[peer.Name].State == state })
}

// enlarge gives a node that is down an empty disk of twice the size.
func enlarge(n *native.Node) {
	adm(n, "wipe-md --force r0")
	n.Disk(0).Grow(2*diskMB, 0)
	adm(n, "create-md --force r0")
}

// The volume keeps its size while a node is away, and grows on all nodes when that node is back.
func TestGrowWithNodeDown(t *testing.T) {
	c := native.New(t, native.Options{Nodes: three, DiskMB: diskMB, Disk: fastResync, More: majority})
	a, b, away := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	adm(a, "primary r0")
	var load native.Load
	load.Start(a, native.Minor(0, 0), 1)
	adm(away, "down r0")
	for i, n := range c.Nodes {
		n.Disk(0).Grow(2*diskMB, byte(i))
	}
	adm(a, "resize r0")
	awaitSize(t, false, a, b)
	load.Await(t)
	adm(away, "up r0")
	awaitSize(t, true, c.Nodes...)
	c.InSync()
	load.End(t)
	c.Compare(&load, a, native.Minor(0, 0))
	lab.SameData(t, a.Disk(0), away.Disk(0), a.Figures(0).Size<<10)
}

// Both ends stop trying when a disk is too small. They connect and grow when both disks have grown.
func TestDiskTooSmall(t *testing.T) {
	for i := range 2 { // The node with the lower node-id leads the handshake, so each takes both parts.
		t.Run(three[i], func(t *testing.T) {
			c := native.New(t, native.Options{DiskMB: diskMB, Disk: fastResync})
			large, small := c.Nodes[i], c.Nodes[1-i]
			adm(small, "disconnect r0")
			awaitConnection(large, small, "Connecting")
			large.Disk(0).Grow(2*diskMB, 0)
			adm(large, "resize --assume-clean --assume-peer-has-space r0")
			adm(small, "connect r0")
			awaitConnection(large, small, "StandAlone")
			lab.Eventually(t, timeout, "the small node gives up", func() error {
				if state := adm(small, "cstate r0"); state != "StandAlone\n" {
					return fmt.Errorf("it is %s", state)
				}
				return nil
			})

			c.Each(func(n *native.Node) {
				n.Disk(0).Grow(3*diskMB, 0)
				adm(n, "connect r0")
			})
			awaitSize(t, true, c.Nodes...)
			c.InSync()
			if size := small.Figures(0).Size; size <= 2*diskMB<<10 {
				t.Fatalf("the volume has %d KiB on disks of %d MiB", size, 3*diskMB)
			}
		})
	}
}

// In a chain the smallest disk decides, also for a new disk that is two connections away from it.
func TestSmallestSizeIsPassedOn(t *testing.T) {
	c := native.New(t, native.Options{Nodes: three, DiskMB: diskMB, Disk: fastResync, Down: true})
	small, middle, end := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	for _, n := range c.Nodes[1:] {
		enlarge(n)
		adm(n, "up r0")
	}
	adm(end, "disconnect r0:alpha")
	awaitConnection(end, middle, "Connected")
	adm(small, "up r0")
	awaitConnection(small, middle, "Connected")
	adm(small, "primary --force r0")
	middle.Await("the data", (*native.Status).UpToDate)
	adm(small, "secondary r0")
	end.Await("the data", (*native.Status).UpToDate)
	awaitSize(t, false, c.Nodes...)

	adm(end, "disconnect r0:beta")
	adm(end, "connect r0:beta")
	awaitConnection(end, middle, "Connected")
	awaitSize(t, false, c.Nodes...)
}
