package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/scripts/test/native"
)

// Each benchmark measures a fixed amount of work, so run them with -benchtime 1x. What is compared alternates, so that both
// sides meet the same noise of the machine.

const (
	benchMiB = 1024
	rounds   = 5
)

// full returns a pair with the same random data on both disks. Its first node is Primary.
func full(b *testing.B) *native.Cluster {
	c := native.New(b, native.Options{DiskMB: benchMiB + 1, Dual: true, Net: "verify-alg sha256;"})
	data := make([]byte, 8*mib)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // It never fails.
	for _, n := range c.Nodes {
		for at := int64(0); at < benchMiB*mib; at += 8 * mib {
			put(b, n.Disk(0), data, at)
		}
	}
	c.Nodes[0].Run("urbdadm", "primary", r0)
	return c
}

// cpu returns the CPU time that the daemons of a cluster have used.
func cpu(b *testing.B, c *native.Cluster) (sum time.Duration) {
	for _, n := range c.Nodes {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.Daemon().Pid()))
		if err != nil {
			b.Fatal(err)
		}
		_, rest, _ := strings.Cut(string(text), ") ")
		for _, field := range strings.Fields(rest)[11:13] { // utime and stime, in 10 ms.
			ticks, _ := strconv.Atoi(field)
			sum += time.Duration(ticks) * 10 * time.Millisecond
		}
	}
	return sum
}

// readAndHash has dd and openssl read and hash all disks at once. It returns their CPU time.
func readAndHash(b *testing.B, c *native.Cluster) (used time.Duration) {
	var all []*exec.Cmd
	for _, n := range c.Nodes {
		line := fmt.Sprintf("dd if=%s bs=1M count=%d iflag=direct status=none | openssl sha256", n.Disk(0).Path, benchMiB)
		all = append(all, exec.Command("bash", "-o", "pipefail", "-c", line))
		if err := all[len(all)-1].Start(); err != nil {
			b.Fatal(err)
		}
	}
	for _, tools := range all {
		if err := tools.Wait(); err != nil {
			b.Fatal(err)
		}
		usage := tools.ProcessState.SysUsage().(*syscall.Rusage)
		used += time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	return used
}

func timeOf(do func()) time.Duration {
	began := time.Now()
	do()
	return time.Since(began)
}

func percentile(times []time.Duration, percent int) time.Duration {
	slices.Sort(times)
	return times[len(times)*percent/100]
}

// BenchmarkScrubFull is a scrub of two full disks beside plain tools that read and hash the same disks.
func BenchmarkScrubFull(b *testing.B) {
	besideTools(b, "scrub", func(n *native.Node) { scrub(b, n, r0, 0) })
}

// BenchmarkVerifyFull is the same for a verify.
func BenchmarkVerifyFull(b *testing.B) {
	besideTools(b, "verify", func(n *native.Node) { n.RunFor(10*time.Minute, "urbdadm", "verify", "--wait", r0) })
}

func besideTools(b *testing.B, verb string, compare func(*native.Node)) {
	c := full(b)
	var tools, scrubs []time.Duration
	var toolsCPU time.Duration
	before := cpu(b, c)
	for range rounds {
		tools = append(tools, timeOf(func() { toolsCPU += readAndHash(b, c) }))
		scrubs = append(scrubs, timeOf(func() { compare(c.Nodes[0]) }))
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(benchMiB/percentile(tools, 50).Seconds(), "MiB/s-tools")
	b.ReportMetric(benchMiB/percentile(scrubs, 50).Seconds(), "MiB/s-"+verb)
	b.ReportMetric(percentile(tools, 50).Seconds()/percentile(scrubs, 50).Seconds(), "of-tools")
	b.ReportMetric(toolsCPU.Seconds()/rounds, "cpu-s-tools")
	b.ReportMetric((cpu(b, c)-before).Seconds()/rounds, "cpu-s-"+verb)
}

// BenchmarkScrubEmpty is a scrub of a thin volume of 1 TiB that has no data.
func BenchmarkScrubEmpty(b *testing.B) {
	c := native.New(b, native.Options{DiskMB: 1 << 20, Dual: true})
	c.Nodes[0].Run("urbdadm", "primary", r0)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(timeOf(func() { scrub(b, c.Nodes[0], r0, 0) }).Seconds(), "s")
}

// BenchmarkScrubBesideRequests compares random requests of 4 KiB beside a scrub with those while it is stopped.
func BenchmarkScrubBesideRequests(b *testing.B) {
	for _, x := range []struct {
		name    string
		command uint16
		depth   int
	}{{"write/depth1", native.Write, 1}, {"write/depth16", native.Write, 16}, {"read/depth1", native.Read, 1}} {
		b.Run(x.name, func(b *testing.B) {
			const length = 2 * time.Second
			c := full(b)
			primary, volume := c.Nodes[0], open(b, c, 0)
			primary.Run("urbdadm", "peer-device-options", r0, "--c-max-rate=0")
			var alone, beside []time.Duration
			var scrubbed uint64
			var scrubbing time.Duration
			for range rounds {
				alone = append(alone, request(b, volume, x.command, x.depth, length)...)
				var load sync.WaitGroup
				load.Go(func() { request(b, volume, x.command, x.depth, length/4) }) // The scrub must not end on an idle volume.
				command := primary.Start("scrub", "urbdadm", "scrub", r0, "--restart")
				load.Wait()
				from := awaitLatest(b, primary, "it runs", (*control.Scrub).IsActive)
				command.Kill()
				scrubbing += timeOf(func() { beside = append(beside, request(b, volume, x.command, x.depth, length)...) })
				scrub(b, primary, "r0 --stop", 0, "is not finished")
				scrubbed += awaitLatest(b, primary, "it has stopped", func(s *control.Scrub) bool { return !s.IsActive() }).Done - from.Done
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(percentile(alone, 99).Seconds()*1000, "ms-p99-alone")
			b.ReportMetric(percentile(beside, 99).Seconds()*1000, "ms-p99-beside")
			b.ReportMetric(100*float64(len(beside))/float64(len(alone)), "%-of-requests")
			b.ReportMetric(float64(scrubbed)/mib/scrubbing.Seconds(), "MiB/s-scrub")
		})
	}
}

// request keeps depth requests to the first 16 MiB of a volume under way for a while, and returns their times.
func request(b *testing.B, volume *native.Client, command uint16, depth int, length time.Duration) []time.Duration {
	var all sync.WaitGroup
	times := make([][]time.Duration, depth)
	for i := range depth {
		all.Go(func() {
			for data, began := corrupt(1), time.Now(); time.Since(began) < length && !b.Failed(); {
				times[i] = append(times[i], timeOf(func() {
					if err := volume.Do(command, 0, rand.Int64N(4096)*block, data); err != nil {
						b.Error(err)
					}
				}))
			}
		})
	}
	all.Wait()
	return slices.Concat(times...)
}
