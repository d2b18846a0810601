package large

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/test/native"
)

// cost is what a program has taken.
type cost struct {
	time, cpu time.Duration
	memory    int64 // It is the peak, in bytes.
	written   int64 // These bytes went to disks.
	waits     int64 // So often has a thread waited, for a disk or for anything else.
	output    string
}

// costOf runs a program that talks to the daemon of the second node, with nothing of the cluster's folder in the page cache.
func (c *cluster) costOf(words ...string) cost {
	c.t.Helper()
	dir, err := os.Open(c.dir)
	if err != nil {
		c.t.Fatal(err)
	}
	defer dir.Close()
	if err := unix.Syncfs(int(dir.Fd())); err != nil {
		c.t.Fatal(err)
	}
	c.Nodes[1].Run("find", c.dir, "-type", "f", "-exec", "dd", "if={}", "iflag=nocache", "count=0", "status=none", ";")
	// A process that we start would inherit our own peak of memory, so a small program starts it.
	var out bytes.Buffer
	program := exec.Command("/usr/bin/time", append([]string{"-f", "\ncost: %U %S %M %O %w"}, words...)...)
	program.Env, program.Stdout, program.Stderr = append(os.Environ(), "RESTIC_PASSWORD=bench"), &out, &out
	began := time.Now()
	if inside := c.Nodes[1].Inside(func() { err = program.Run() }); err != nil || inside != nil {
		c.t.Fatalf("%v: %v, %v\n%s", words, err, inside, &out)
	}
	taken := cost{time: time.Since(began)}
	var user, system float64
	text, figures, _ := strings.Cut(out.String(), "\ncost: ")
	if _, err := fmt.Sscan(figures, &user, &system, &taken.memory, &taken.written, &taken.waits); err != nil {
		c.t.Fatalf("%v: %v\n%s", words, err, &out)
	}
	taken.cpu, taken.memory, taken.written, taken.output = time.Duration((user+system)*float64(time.Second)), taken.memory<<10, taken.written*512, text
	return taken
}

// writeNoise writes length bytes, which cannot be compressed, at each of some offsets.
func (c *cluster) writeNoise(length int, offsets []int64) {
	client := c.dial()
	defer client.Close()
	var all sync.WaitGroup
	for part := range slices.Chunk(offsets, (len(offsets)+7)/8) {
		all.Go(func() {
			data, noise := make([]byte, length), rand.NewChaCha8([32]byte(fmt.Appendf(nil, "%32d", rand.Uint64())))
			for _, at := range part {
				_, _ = noise.Read(data) // It never fails.
				if err := client.Do(native.Write, 0, at, data); err != nil {
					c.t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	if err := client.Do(native.Flush, 0, 0, nil); err != nil || c.t.Failed() {
		c.t.Fatal(err)
	}
}

// spread returns count offsets in a volume, each a multiple of unit at a random place in its own share of the volume.
func spread(size, count, unit int64) (offsets []int64) {
	share := size / count / unit
	for i := range count {
		offsets = append(offsets, (i*share+rand.N(share))*unit)
	}
	return offsets
}

// BenchmarkBackupFirst is a first backup of a full disk to a local folder, beside nbdcopy from that disk to a file there.
func BenchmarkBackupFirst(b *testing.B) {
	const size = 2 * gib
	c := newCluster(b, shape{nodes: 2, size: size + mib, dir: *diskDir})
	c.start()
	c.writeNoise(mib, spread(size, size/mib, mib))
	costs := map[string][]cost{}
	for range *rounds {
		for name, words := range map[string][]string{
			"nbdcopy": {"nbdcopy", "--flush", c.file(c.Nodes[1], 0), c.dir + "/copy"},
			"backup":  {"urbdadm", "backup", r0, c.dir + "/copy"},
		} {
			costs[name] = append(costs[name], c.costOf(words...))
			if err := os.RemoveAll(c.dir + "/copy"); err != nil {
				b.Fatal(err)
			}
		}
	}
	rates := map[string]float64{}
	for name, all := range costs {
		slices.SortFunc(all, func(x, y cost) int { return int(x.time - y.time) })
		median := all[len(all)/2]
		rates[name] = size / mib / median.time.Seconds()
		b.ReportMetric(rates[name], "MiB/s-"+name)
		b.ReportMetric(median.cpu.Seconds(), "cpu-s-"+name)
	}
	b.ReportMetric(rates["backup"]/rates["nbdcopy"], "of-nbdcopy")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkBackupNext is the backup after 0.1 % of a volume of 100 GiB has changed, in blocks all over it. The volume has 2 GiB of
// data, and is a hole otherwise. urbdadm keeps one state, so its time includes a merge.
func BenchmarkBackupNext(b *testing.B) {
	const size = 100 * gib
	for _, tool := range []struct {
		name        string
		first, next string // These commands get the image and the place of the copy.
		sent        func(output string) float64
	}{
		{"urbd", "urbdadm backup r0 $2 --keep-last 1", "urbdadm backup r0 $2", func(output string) float64 { return numberIn(b, `stored ([0-9.]+) MiB`, output) }},
		{"rsync", "cp --sparse=always $1 $2", "rsync --inplace --no-whole-file --ignore-times --fsync --stats --no-h $1 $2",
			func(output string) float64 { return numberIn(b, `Total bytes sent: (\d+)`, output) / mib }},
		{"restic", "restic -r $2 --no-cache init && restic -r $2 --no-cache backup $1", "restic -r $2 --no-cache backup --force --json --quiet $1",
			func(output string) float64 { return numberIn(b, `"data_added":(\d+)`, output) / mib }},
	} {
		b.Run(tool.name, func(b *testing.B) {
			c := newCluster(b, shape{nodes: 2, size: size + 8*mib, dir: *diskDir, volumes: []string{"al-updates no;"}})
			c.start()
			run := func(script string) cost {
				return c.costOf("sh", "-c", script, "-", c.file(c.Nodes[1], 0), c.dir+"/copy")
			}
			c.writeNoise(mib, spread(size, 2*gib/mib, mib))
			run(tool.first)
			c.writeNoise(block, spread(size, size/1000/block, block))
			next := run(tool.next)
			b.ReportMetric(next.time.Seconds(), "s")
			b.ReportMetric(next.cpu.Seconds(), "cpu-s")
			b.ReportMetric(tool.sent(next.output), "MiB-new")
			b.ReportMetric(float64(next.written)/mib, "MiB-written")
			b.ReportMetric(0, "ns/op")
		})
	}
}

func numberIn(b *testing.B, pattern, output string) float64 {
	found := regexp.MustCompile(pattern).FindStringSubmatch(output)
	if found == nil {
		b.Fatalf("%s is missing in:\n%s", pattern, output)
	}
	number, _ := strconv.ParseFloat(found[1], 64) // The pattern takes only numbers.
	return number
}

// BenchmarkBackupMemory is the peak memory of urbdadm in backups of a volume of 20 TiB with data all over it. For the far folder a
// script stands in for ssh, and the figure is that of the side which takes more.
func BenchmarkBackupMemory(b *testing.B) {
	c := newCluster(b, shape{nodes: 2, size: 20 * tib})
	c.start()
	if err := os.WriteFile(c.dir+"/ssh", []byte("#!/bin/sh\nexec urbdadm backup-node\n"), 0o755); err != nil {
		b.Fatal(err)
	}
	b.Setenv("PATH", c.dir+":"+os.Getenv("PATH"))
	peaks := map[string]int64{}
	for range 3 {
		c.writeNoise(mib, spread(19*tib, 256, mib))
		c.writeNoise(block, spread(19*tib, 1000, block))
		for name, place := range map[string]string{"near": c.dir + "/near", "far": "vault:" + c.dir + "/far"} {
			peaks[name] = max(peaks[name], c.costOf("urbdadm", "backup", r0, place, "--keep-last", "1").memory)
		}
	}
	for name, peak := range peaks {
		b.ReportMetric(float64(peak)/mib, "MiB-"+name)
	}
	b.ReportMetric(0, "ns/op")
}
