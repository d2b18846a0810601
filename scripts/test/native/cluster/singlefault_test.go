package cluster

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// This file measures the longest time without a write while one fault lasts.

// faultLasts is how long the writes are watched at least. It is longer than any pause that urbd allows itself.
const faultLasts = 8 * time.Second

// A singleFault begins a fault on the victim. other is the node at the far end of a link that fails.
type singleFault func(b *testing.B, victim, other *native.Node)

var deadLine = fault.Line{Loss: 100}

func losePower(_ *testing.B, victim, _ *native.Node) {
	silence(victim)
	victim.Kill()
}

func pauseDaemon(b *testing.B, victim, _ *native.Node) {
	victim.Daemon().Signal(syscall.SIGSTOP)
	b.Cleanup(func() { victim.Daemon().Signal(syscall.SIGCONT) })
}

func cutOff(_ *testing.B, victim, _ *native.Node) { silence(victim) }

func cutOneWay(_ *testing.B, victim, other *native.Node) {
	victim.Wire().SetLink(other.Wire(), deadLine)
}

func hangDisk(b *testing.B, victim, _ *native.Node) {
	set := func(f fault.DiskFault) {
		if err := victim.Disk(0).Fault().Set(f); err != nil {
			b.Error(err)
		}
	}
	set(fault.DiskFault{Hang: true})
	b.Cleanup(func() { set(fault.DiskFault{}) })
}

func failVotes(_ *testing.B, victim, _ *native.Node) {
	victim.Shell("mount --bind /var/lib/urbd /var/lib/urbd; mount -o remount,bind,ro /var/lib/urbd")
}

// BenchmarkSingleFault reports the longest time without an answered write, for each fault on a Secondary with a disk
// and on the Primary. Where the fault takes the Primary away, beta is promoted as soon as it agrees.
func BenchmarkSingleFault(b *testing.B) {
	for _, layout := range []struct {
		name     string
		diskless []string
	}{{"three-disks", nil}, {"tie-breaker", hosts[2:3]}} {
		for _, f := range []struct {
			name         string
			begin        singleFault
			takesPrimary bool
		}{
			{"power-loss", losePower, true}, {"paused-daemon", pauseDaemon, true}, {"partition", cutOff, true},
			{"one-way-link", cutOneWay, false}, {"hung-disk", hangDisk, false}, {"failing-votes", failVotes, false},
		} {
			for victim, role := range []string{"Primary", "Secondary"} {
				b.Run(layout.name+"/"+f.name+"/"+role, func(b *testing.B) {
					c := watchedCluster(b, layout.diskless)
					writes := make(chan time.Time)
					go keepWriting(b.Context(), c, 0, writes)
					last := <-writes
					f.begin(b, c.Nodes[victim], c.Nodes[1-victim])
					if victim == 0 && f.takesPrimary {
						go takeOver(b.Context(), c, writes)
					}
					b.ReportMetric(longestPause(b, last, writes).Seconds(), "s")
					b.ReportMetric(0, "ns/op")
				})
			}
		}
	}
}

// keepWriting writes and flushes a block on node i a hundred times a second, and sends the time of each success.
func keepWriting(ctx context.Context, c *native.Cluster, i int, writes chan<- time.Time) {
	for pace := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-pace {
		if onFirstBlock(c, i, native.Write, filledBlock(0x22)) != nil {
			continue
		}
		select {
		case writes <- time.Now():
		case <-ctx.Done():
		}
	}
}

// takeOver does for beta what a cluster manager does.
func takeOver(ctx context.Context, c *native.Cluster, writes chan<- time.Time) {
	for ctx.Err() == nil {
		if _, err := c.Nodes[1].TryAwait(time.Second, func(s *native.Status) bool { return s.MayPromote == "yes" }); err != nil {
			continue
		}
		if _, err := c.Nodes[1].Try("urbdadm", "primary", r0); err == nil {
			keepWriting(ctx, c, 1, writes)
		}
	}
}

// longestPause returns the longest time between two writes, from last to the first write after faultLasts.
func longestPause(b *testing.B, last time.Time, writes <-chan time.Time) (longest time.Duration) {
	for end := time.Now().Add(faultLasts); last.Before(end); {
		select {
		case at := <-writes:
			longest, last = max(longest, at.Sub(last)), at
		case <-time.After(time.Minute):
			b.Fatal("nothing was written for a minute")
		}
	}
	return longest
}
