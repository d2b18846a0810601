package large

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
)

var (
	rounds  = flag.Int("rounds", 5, "how often random writes are measured")
	length  = flag.Duration("time", 700*time.Millisecond, "length of one measurement")
	diskDir = flag.String("dir", "/var/tmp", "`directory` on a disk with a volatile cache")
)

// BenchmarkAttach is what it costs to bring up a clean volume with two peers: when it is new, and again.
func BenchmarkAttach(b *testing.B) {
	for _, size := range []int64{20 * tib, pib} {
		b.Run(fmt.Sprintf("%dTiB", size/tib), func(b *testing.B) {
			c := newCluster(b, shape{nodes: 3, size: size})
			a := c.Nodes[0]
			up := func(unit string) {
				begin := time.Now()
				a.Run("urbdadm", "up", r0)
				b.ReportMetric(time.Since(begin).Seconds(), unit)
			}
			up("s-first")
			b.ReportMetric(float64(c.peakMemory(a))/mib, "MiB")
			a.Run("urbdadm", "down", r0)
			up("s-again")
			b.ReportMetric(float64(c.allocated(a))/1024, "KiB-on-disk")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// logs are the activity logs that are compared, each on a volume of its own. The first is the yardstick.
var logs = []struct{ name, options string }{{"al-updates no", "al-updates no;"}, {"al-extents 1236", "al-extents 1236;"}, {"default", ""}}

// BenchmarkRandomWrites compares activity logs by writes of 4 KiB to a pair, within 24 GiB of a volume of
// 256 GiB and all over it. The logs take turns, and the figures are medians over the rounds.
func BenchmarkRandomWrites(b *testing.B) {
	for _, medium := range []struct{ name, dir string }{{"memory", ""}, {"disk", *diskDir}} {
		b.Run(medium.name, func(b *testing.B) {
			s := shape{nodes: 2, size: 257 * gib, dir: medium.dir}
			for _, l := range logs {
				s.volumes = append(s.volumes, l.options)
			}
			c := newCluster(b, s)
			c.start()
			for _, within := range []int64{24, 256} {
				for v := range logs { // A log that is full is the usual case.
					c.fio(v, within, 32, "--number_ios=8000")
				}
				c.compareLogs(medium.name, within, 1)
				c.compareLogs(medium.name, within, 32)
				if a := c.Nodes[0]; !a.Status().Synced() {
					b.Fatalf("the figures are void, because a disk or the peer was lost:\n%s\n%s", a.Daemon().Log(), c.Nodes[1].Daemon().Log())
				}
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

// sample is one measurement.
type sample struct{ rate, share, p99, logWrites float64 }

func (c *cluster) compareLogs(medium string, within int64, depth int) {
	samples := make([][]sample, len(logs))
	for round := range *rounds {
		for i := range logs {
			v := (i + round) % len(logs)
			samples[v] = append(samples[v], c.fio(v, within, depth, "--time_based", fmt.Sprintf("--runtime=%dms", length.Milliseconds())))
		}
		for v := range logs {
			samples[v][round].share = samples[v][round].rate / samples[0][round].rate
		}
	}
	for v, l := range logs {
		median := func(of func(sample) float64) float64 {
			var all []float64
			for _, s := range samples[v] {
				all = append(all, of(s))
			}
			slices.Sort(all)
			return all[len(all)/2]
		}
		fmt.Printf("%-6s %3d GiB  QD%-2d  %-15s %6.0f writes/s  share %.2f  p99 %6.0f µs  %.3f log writes each\n", medium, within, depth, l.name,
			median(func(s sample) float64 { return s.rate }), median(func(s sample) float64 { return s.share }),
			median(func(s sample) float64 { return s.p99 }), median(func(s sample) float64 { return s.logWrites }))
	}
}

// fio writes at random within the first so many GiB of a volume, unless more asks for other work.
func (c *cluster) fio(volume int, within int64, depth int, more ...string) sample {
	a := c.Nodes[0]
	before := c.logWrites(a, volume)
	text, err := exec.Command("fio", append([]string{"--name=bench", "--ioengine=nbd", "--uri=nbd+unix:///?socket=" + a.Socket(native.Minor(0, volume)), "--rw=randwrite", "--bs=4k",
		fmt.Sprintf("--iodepth=%d", depth), fmt.Sprintf("--size=%dg", within), "--norandommap=1", "--randrepeat=0", "--output-format=json"}, more...)...).Output()
	type figures struct {
		IOPS   float64
		Count  float64                                 `json:"total_ios"`
		Waited struct{ Percentile map[string]float64 } `json:"clat_ns"`
	}
	var result struct {
		Jobs []struct{ Read, Write figures }
	}
	if err == nil {
		err = json.Unmarshal(text[max(0, bytes.IndexByte(text, '{')):], &result) // Warnings may come first.
	}
	if err != nil || len(result.Jobs) != 1 || result.Jobs[0].Write.Count+result.Jobs[0].Read.Count == 0 {
		c.t.Fatalf("fio: %v\n%s", err, text)
	}
	w := result.Jobs[0].Write
	if w.Count == 0 {
		w = result.Jobs[0].Read
	}
	return sample{rate: w.IOPS, p99: w.Waited.Percentile["99.000000"] / 1e3, logWrites: float64(c.logWrites(a, volume)-before) / w.Count}
}
