package resync

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// Each benchmark measures one resync, so run them with -benchtime 1x. URBD_BENCH_DAEMON names another
// build of the daemon to measure, for example that of a release.

func options(diskMB int) native.Options {
	return native.Options{DiskMB: diskMB, Down: true, Dual: true, Program: os.Getenv("URBD_BENCH_DAEMON")}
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

// firstResync runs the first resync of a pair to its end, reports its wall and CPU time, and returns MiB/s.
func firstResync(b *testing.B, c *native.Cluster) float64 {
	source, target := c.Nodes[0], c.Nodes[1]
	meet(c)
	began, used := time.Now(), cpu(b, c)
	source.Run("urbdadm", "primary", "--force", r0)
	if _, err := target.TryAwait(10*time.Minute, (*native.Status).UpToDate); err != nil {
		b.Fatal(err)
	}
	took := time.Since(began)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(took.Seconds(), "s")
	b.ReportMetric((cpu(b, c) - used).Seconds(), "cpu-s")
	return float64(source.Figures(0).Size) / 1024 / took.Seconds()
}

// BenchmarkNewVolume is the first resync of a thin volume that is empty, or has a block every 16 MiB.
func BenchmarkNewVolume(b *testing.B) {
	for _, x := range []struct {
		name      string
		gib, step int64
	}{{"16GiB/empty", 16, 0}, {"16GiB/scattered", 16, 16 * mib}, {"256GiB/empty", 256, 0}} {
		b.Run(x.name, func(b *testing.B) {
			c := native.New(b, options(int(x.gib<<10)))
			for at := x.step; at != 0 && at < x.gib<<30-x.step; at += x.step {
				put(b, c.Nodes[0], at, noise(4096))
			}
			firstResync(b, c)
			b.ReportMetric(float64(sent(b, c.Nodes[0]))/mib, "MiB-sent")
			b.ReportMetric(float64(allocated(b, c.Nodes[0]))/mib, "MiB-source")
			b.ReportMetric(float64(allocated(b, c.Nodes[1]))/mib, "MiB-target")
		})
	}
}

// filled is a pair whose first node has a disk full of data. line is the way of each node's packets,
// and disk is the disk section.
func filled(b *testing.B, diskMB int, line fault.Line, disk string) *native.Cluster {
	o := options(diskMB)
	o.Faults, o.Disk = line != fault.Line{}, disk
	c := native.New(b, o)
	fill(b, c.Nodes[0], diskMB-1) // The last MiB has the meta data.
	if o.Faults {
		c.Each(func(n *native.Node) { n.Wire().Set(line, fault.Line{}) })
	}
	return c
}

// fill puts data into the first MiB of a lower disk.
func fill(b *testing.B, n *native.Node, sizeMB int) {
	data := noise(8 * mib)
	for at := 0; at < sizeMB; at += 8 {
		put(b, n, int64(at)*mib, data[:min(sizeMB-at, 8)*mib])
	}
}

// BenchmarkIdle is a resync of data while no application runs. The lines with a limit are played by this
// process, which can't carry much more. On them 5.4 % of the bytes are headers of TCP, IP and Ethernet.
// A fixed rate that is far too high shows what such a line carries on this machine.
func BenchmarkIdle(b *testing.B) {
	for _, x := range []struct {
		name   string
		diskMB int
		line   fault.Line
	}{
		{"veth", 1024, fault.Line{}},
		{"100MBit", 64, fault.Line{MBit: 100}},
		{"100MBit-20ms", 64, fault.Line{MBit: 100, Delay: 10 * time.Millisecond}},
	} {
		for _, pace := range [][2]string{{"automatic", ""}, {"fixed", "c-plan-ahead 0; resync-rate 4G;"}} {
			b.Run(x.name+"/"+pace[0], func(b *testing.B) {
				rate := firstResync(b, filled(b, x.diskMB, x.line, pace[1]))
				b.ReportMetric(rate, "MiB/s")
				if x.line.MBit != 0 {
					b.ReportMetric(100*rate*mib*8/1e6/float64(x.line.MBit), "%-of-link")
				}
			})
		}
	}
}

// BenchmarkSlowDisk is a resync while no application runs, where a disk is slower than the line.
func BenchmarkSlowDisk(b *testing.B) {
	const diskRate = 20 // MiB/s
	for _, x := range []struct {
		name string
		node int
		line fault.Line
	}{
		{"source", 0, fault.Line{MBit: 1000}},
		{"target", 1, fault.Line{MBit: 1000}},
		{"target-20ms", 1, fault.Line{MBit: 1000, Delay: 10 * time.Millisecond}},
	} {
		b.Run(x.name, func(b *testing.B) {
			c := filled(b, 128, x.line, "")
			if err := c.Nodes[x.node].Disk(0).Fault().Play(fault.Speed{MBps: diskRate << 20 / 1e6}); err != nil {
				b.Fatal(err)
			}
			rate := firstResync(b, c)
			b.ReportMetric(rate, "MiB/s")
			b.ReportMetric(100*rate/diskRate, "%-of-disk")
		})
	}
}

// BenchmarkBesideWrites compares random writes of 4 KiB beside a resync with those while it is paused.
// The two alternate, so that both meet the same noise of the machine.
func BenchmarkBesideWrites(b *testing.B) {
	for _, x := range []struct {
		name          string
		diskMB, depth int
		line          fault.Line
	}{
		{"veth/depth1", 2048, 1, fault.Line{}},
		{"veth/depth16", 2048, 16, fault.Line{}},
		{"100MBit-20ms/depth1", 256, 1, fault.Line{MBit: 100, Delay: 10 * time.Millisecond}},
	} {
		b.Run(x.name, func(b *testing.B) {
			c := filled(b, x.diskMB, x.line, "")
			source, target := c.Nodes[0], c.Nodes[1]
			meet(c)
			target.Run("urbdadm", "pause-sync", r0)
			source.Run("urbdadm", "primary", "--force", r0)
			var alone, beside []time.Duration
			var into atomic.Pointer[[]time.Duration]
			stop := write(b, source, x.depth, 0, &into)
			const rounds, length = 3, 2 * time.Second
			measure := func(list *[]time.Duration) (kib int64) {
				left := target.Figures(0).OutOfSync
				into.Store(list)
				time.Sleep(length)
				into.Store(nil)
				return left - target.Figures(0).OutOfSync
			}
			var kib int64
			for range rounds {
				measure(&alone)
				target.Run("urbdadm", "resume-sync", r0)
				kib += measure(&beside)
				target.Run("urbdadm", "pause-sync", r0)
			}
			stop()
			if target.Figures(0).OutOfSync == 0 || len(alone) == 0 || len(beside) == 0 {
				b.Fatalf("the resync has ended too soon, or there were too few writes: %d and %d", len(alone), len(beside))
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(p99(alone), "ms-p99-alone")
			b.ReportMetric(p99(beside), "ms-p99-beside")
			b.ReportMetric(100*float64(len(beside))/float64(len(alone)), "%-of-writes")
			b.ReportMetric(float64(kib)/1024/(rounds*length).Seconds(), "MiB/s-resync")
		})
	}
}

// BenchmarkBesideLightWork compares a resync beside 40 writes a second with one beside no application, in the last release
// and in this tree. The volume has checksums and encryption, as init gives them. The hard disk is played at half of its speed.
func BenchmarkBesideLightWork(b *testing.B) {
	for _, x := range []struct {
		name    string
		diskMB  int
		profile lab.Profile
		think   time.Duration
	}{{"memory", 1536, lab.Profile{}, 25 * time.Millisecond}, {"hdd", 512, lab.HDD, 50 * time.Millisecond}} {
		for _, release := range []string{gotool.Upgradable[0], "tree"} {
			b.Run(x.name+"/"+release, func(b *testing.B) {
				o := native.Options{DiskMB: x.diskMB, Down: true, Dual: true, Checksums: true, Profile: x.profile}
				if release != "tree" {
					o.Program = native.Release(b, release) + "/urbd"
				}
				besideLightWork(b, o, x.think)
			})
		}
	}
}

func besideLightWork(b *testing.B, o native.Options, think time.Duration) {
	profile := o.Profile
	o.Profile, o.Faults = lab.Profile{}, profile != lab.Profile{}
	c := native.New(b, o)
	source, target := c.Nodes[0], c.Nodes[1]
	fill(b, source, o.DiskMB-8)
	meet(c)
	target.Run("urbdadm", "pause-sync", r0)
	source.Run("urbdadm", "primary", "--force", r0)
	if o.Faults {
		c.Play(profile)
	}
	// resync lets the resync run for some time, or until it has done so many KiB. It returns MiB/s.
	resync := func(length time.Duration, most int64) float64 {
		left, began := target.Figures(0).OutOfSync, time.Now()
		target.Run("urbdadm", "resume-sync", r0)
		for time.Since(began) < length && left-target.Figures(0).OutOfSync < most {
			time.Sleep(200 * time.Millisecond)
		}
		rate := float64(left-target.Figures(0).OutOfSync) / 1024 / time.Since(began).Seconds()
		target.Run("urbdadm", "pause-sync", r0)
		return rate
	}
	size := int64(o.DiskMB) << 10
	idle := resync(2*time.Second, size/5)
	var alone, beside []time.Duration
	var into atomic.Pointer[[]time.Duration]
	into.Store(&alone)
	stop := write(b, source, 1, think, &into)
	time.Sleep(3 * time.Second)
	into.Store(&beside)
	rate := resync(10*time.Second, size*3/5)
	stop()
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(idle, "MiB/s-idle")
	b.ReportMetric(rate, "MiB/s-beside")
	b.ReportMetric(100*rate/idle, "%-of-idle")
	b.ReportMetric(100*float64(think+mean(alone))/float64(think+mean(beside)), "%-of-writes")
	b.ReportMetric(p99(alone), "ms-p99-alone")
	b.ReportMetric(p99(beside), "ms-p99-beside")
}

// write keeps depth writers to the first 16 MiB of a volume at work until stop is called. Each pauses for think on average
// after a write. The times of the writes are appended to the list that into names, if any.
func write(b *testing.B, n *native.Node, depth int, think time.Duration, into *atomic.Pointer[[]time.Duration]) (stop func()) {
	volume, err := native.Dial(n.Socket(native.Minor(0, 0)))
	if err != nil {
		b.Fatal(err)
	}
	var all sync.WaitGroup
	var mu sync.Mutex
	var stopped atomic.Bool
	for range depth {
		all.Go(func() {
			for data := noise(4096); !stopped.Load(); {
				began := time.Now()
				if err := volume.Do(native.Write, 0, rand.Int64N(4096)*4096, data); err != nil {
					b.Error(err)
					return
				}
				if list, took := into.Load(), time.Since(began); list != nil {
					mu.Lock()
					*list = append(*list, took)
					mu.Unlock()
				}
				time.Sleep(time.Duration(rand.ExpFloat64() * float64(think)))
			}
		})
	}
	return func() {
		stopped.Store(true)
		all.Wait()
		_ = volume.Close() // All writes were answered.
	}
}

func mean(times []time.Duration) (sum time.Duration) {
	for _, t := range times {
		sum += t
	}
	return sum / time.Duration(len(times))
}

func p99(times []time.Duration) (ms float64) {
	slices.Sort(times)
	return times[len(times)*99/100].Seconds() * 1000
}
