package cluster

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestScenario_resync_var_bm_bsize(t *testing.T) {
	c := unconnected(t, 2, native.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
	refuses(t, a, "power of two", "urbdadm", "create-md", "--force", "--bitmap-block-size=12k", r0)
	a.Run("urbdadm", "create-md", "--force", "--no-checksums", "--bitmap-block-size=64k", r0)
	b.Run("urbdadm", "create-md", "--force", "--no-checksums", "--bitmap-block-size=8k", r0)
	everywhere(c, "up", r0)
	disksAre(c, 0, "Inconsistent", "Inconsistent")
	a.Run("urbdadm", "primary", "--force", r0)
	c.InSync()
	a.Run("urbdadm", "secondary", r0)
	size := a.Figures(0).Size << 10
	for i, blockKiB := range []int64{64, 8} {
		n, peer := c.Nodes[i], c.Nodes[1-i]
		n.Run("urbdadm", "primary", r0)
		peer.Run("urbdadm", "down", r0)
		scribble(t, n.Socket(native.Minor(i, 0)), byte(1+i), 4<<10, 1<<20-512) // within a block, and across two
		n.Run("urbdadm", "down", r0)
		n.Run("urbdadm", "up", r0)
		if got := n.Figures(0).OutOfSync; got != 3*blockKiB {
			t.Errorf("%s has read %d KiB from its bitmap, want three blocks of %d", n.Name, got, blockKiB)
		}
		peer.Run("urbdadm", "up", r0)
		c.InSync()
		if got := peer.Figures(0).Received; got != 3*blockKiB {
			t.Errorf("%s got %d KiB, want three blocks of %d", peer.Name, got, blockKiB)
		}
		lab.SameData(t, a.Disk(0), b.Disk(0), size)
	}
}

// scribble writes a KiB at each of some places.
func scribble(t *testing.T, socket string, fill byte, places ...int64) {
	t.Helper()
	volume, err := native.Dial(socket)
	if err != nil {
		t.Fatal(err)
	}
	defer volume.Close()
	for _, at := range places {
		if err := volume.Do(native.Write, native.FUA, at, bytes.Repeat([]byte{fill}, 1024)); err != nil {
			t.Fatal(err)
		}
	}
}

// BenchmarkMemory is what a daemon has resident as the source of a full resync to all its peers, when
// all bits are set. Its disks are sparse.
func BenchmarkMemory(b *testing.B) {
	for _, x := range [][2]int{{2, 1}, {2, 1024}, {4, 1}, {4, 1024}} {
		peers, gib := x[0], x[1]
		b.Run(fmt.Sprintf("%dpeers/%dGiB", peers, gib), func(b *testing.B) {
			c := native.New(b, native.Options{Nodes: hosts[:peers+1], DiskMB: gib << 10, Down: true, Disk: "c-plan-ahead 0; resync-rate 1M;"})
			a := c.Nodes[0]
			everywhere(c, "up", r0)
			meshed(c)
			a.Run("urbdadm", "primary", "--force", r0)
			for _, n := range c.Nodes[1:] {
				lab.Eventually(b, time.Minute, "the resync", func() error {
					if f := n.Figures(0); f.Received == 0 {
						return fmt.Errorf("%s: %+v", n.Name, f)
					}
					return nil
				})
			}
			var pages, resident int
			for b.Loop() {
				text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", a.Daemon().Pid()))
				if _, err := fmt.Sscan(string(text), &pages, &resident); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(resident*os.Getpagesize())/(1<<20), "MiB")
		})
	}
}
