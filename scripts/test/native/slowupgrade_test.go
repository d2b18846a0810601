package native

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// Writes that need several seconds are waited for. A planned end that left them would be a crash of the Primary, after which
// the peer is Inconsistent until all extents of the activity log are copied.
func TestAPlannedEndWaitsForSlowWrites(t *testing.T) {
	for name, x := range map[string]struct {
		writes, length int
		slowDown       func(*Node)
		isRefused      bool
	}{
		"link":                {16, 256 << 10, func(n *Node) { n.Degrade(lab.Netem{MBit: 8}) }, false},
		"far too slow a link": {16, 256 << 10, func(n *Node) { n.Degrade(lab.Netem{MBit: 2}) }, true},
		"disk":                {20, 4 << 10, func(n *Node) { n.Disk(0).Fault().Play(fault.Speed{Access: 250 * time.Millisecond, Depth: 1}) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := New(t, Options{DiskMB: 16, Faults: true, NoTimeouts: true})
			a, b := c.Nodes[0], c.Nodes[1]
			a.Run("urbdadm", "primary", Resource)
			client, err := Dial(a.Socket(Minor(0, 0)))
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			b.Watch(func(s *Status) {
				if s.Disks["0"] == "Inconsistent" {
					t.Error("the peer's disk is Inconsistent")
				}
			})
			x.slowDown(a)
			var writers errgroup.Group
			for i := range x.writes {
				writers.Go(func() error { return client.Do(Write, 0, int64(i)<<18, bytes.Repeat([]byte{1}, x.length)) })
			}
			lab.Eventually(t, time.Minute, "writes under way", func() error {
				if a.Figures(0).Requests == 0 {
					return fmt.Errorf("%s has none", a.Name)
				}
				return nil
			})
			if !x.isRefused {
				a.Restart() // An upgrade would let these writes end first, and meet others.
			} else if _, err := a.TryUpgrade(); err == nil || !strings.Contains(err.Error(), "for the writes under way") {
				t.Errorf("the upgrade is not refused for the writes: %v", err)
			}
			a.Reconnect()
			if err := writers.Wait(); err != nil {
				t.Fatal(err)
			}
			c.InSync()
		})
	}
}
