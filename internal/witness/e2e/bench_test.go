package e2e

import (
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// BenchmarkFailOver measures how long it takes from the silence of the Primary to a flushed write on its peer, with a
// witness at a round trip of 100 ms. Run it with -benchtime 1x.
func BenchmarkFailOver(b *testing.B) {
	const goal = 3 * time.Second
	for _, use := range []string{"writing", "idle"} {
		b.Run(use, func(b *testing.B) {
			p := newPair(b, native.Options{Faults: true, NoTimeouts: true})
			p.far.Degrade(lab.Netem{Delay: 50 * time.Millisecond})
			p.Up()
			p.awaitPromise(1)
			promote(b, p.alpha)
			p.onBlock(0, 0, native.Write, blockOf("before"))
			if use == "idle" {
				time.Sleep(11 * time.Second) // Nobody watches a Primary closely that has done nothing for ten seconds.
			}
			p.alpha.Degrade(lab.Netem{Loss: 100})
			lost := time.Now()
			if use == "writing" {
				p.beta.Await("may_promote", func(s *native.Status) bool { return s.MayPromote == "yes" })
				b.ReportMetric(time.Since(lost).Seconds(), "s-to-may-promote")
			}
			promote(b, p.beta)
			p.onBlock(1, 0, native.Write, blockOf("after"))
			took := time.Since(lost)
			b.ReportMetric(took.Seconds(), "s")
			b.ReportMetric(0, "ns/op")
			if took > goal {
				b.Errorf("the fail-over took %v, and the goal is %v", took, goal)
			}
		})
	}
}
