package cluster

import (
	"flag"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// This file measures how soon real daemons notice a dead node when the configuration names no timeouts.
// The simulator checks the limits (replication/sim/vigilance_test.go), because its clock is exact.

var (
	slowPeerTime  = flag.Duration("slowpeer.time", time.Minute, "how long BenchmarkSlowPeer runs")
	slowPeerSpins = flag.Bool("slowpeer.spin", true, "whether it keeps the processors busy itself, or other programs do")
)

// watchedCluster returns three nodes with quorum and default time-outs. The first one is Primary.
func watchedCluster(b *testing.B, diskless []string) *native.Cluster {
	c := native.New(b, native.Options{Nodes: hosts[:3], Diskless: diskless, DiskMB: diskMB, More: majority, NoTimeouts: true, Faults: true})
	lab.Eventually(b, time.Minute, "the first write", func() error { return promoteAndWrite(c, 0, 0x11) })
	return c
}

// silence makes a node vanish as a loss of power does: its peers get no packet, and no reset.
func silence(n *native.Node) { n.Wire().Set(fault.Line{Loss: 100}, fault.Line{Loss: 100}) }

// BenchmarkDeadNode reports the time from the loss of a node to the next answered write.
func BenchmarkDeadNode(b *testing.B) {
	recoveries := []struct {
		name   string
		victim int
		write  func(*native.Cluster) error
	}{
		{"Secondary", 1, func(c *native.Cluster) error { return onFirstBlock(c, 0, native.Write, filledBlock(0x22)) }},
		{"Primary", 0, func(c *native.Cluster) error {
			c.Nodes[1].Await("may_promote", func(s *native.Status) bool { return s.MayPromote == "yes" })
			return promoteAndWrite(c, 1, 0x22)
		}},
	}
	for layout, diskless := range map[string][]string{"three-disks": nil, "tie-breaker": hosts[2:3]} {
		for _, r := range recoveries {
			b.Run(layout+"/"+r.name, func(b *testing.B) {
				c := watchedCluster(b, diskless)
				silence(c.Nodes[r.victim])
				lost := time.Now()
				lab.Eventually(b, time.Minute, "a write", func() error { return r.write(c) })
				b.ReportMetric(time.Since(lost).Seconds(), "s")
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

// BenchmarkSlowPeer keeps all processors busy and gives one Secondary a slow disk, under a load that checks
// itself. It fails if a connection is lost.
func BenchmarkSlowPeer(b *testing.B) {
	c := watchedCluster(b, nil)
	var ended atomic.Bool
	defer ended.Store(true)
	c.Each(func(n *native.Node) {
		n.Watch(func(s *native.Status) {
			if !ended.Load() && !s.Connected() {
				b.Errorf("%s has lost a connection: %v", n.Name, s)
				ended.Store(true)
			}
		})
	})
	for range runtime.NumCPU() {
		go func() {
			for !ended.Load() && *slowPeerSpins {
			}
		}()
	}
	load := native.Load{Tireless: true}
	load.Start(c.Nodes[0], native.Minor(0, 0), 1)
	delays := []time.Duration{20 * time.Millisecond, 300 * time.Millisecond, 2 * time.Second, 100 * time.Millisecond}
	for i, end := 0, time.Now().Add(*slowPeerTime); time.Now().Before(end) && !ended.Load(); i++ {
		if err := c.Nodes[1].Disk(0).Fault().Set(fault.DiskFault{Delay: delays[i%len(delays)]}); err != nil {
			b.Fatal(err)
		}
		time.Sleep(10 * time.Second) // This is the length of the fault. Nothing is waited for.
	}
	load.End(b)
	b.ReportMetric(float64(load.Done.Load()), "requests")
	b.ReportMetric(0, "ns/op")
}
