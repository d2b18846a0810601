package cluster

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
)

// BenchmarkEncryption has a pair write in clear and encrypted, in turns. It reports the rates, and the CPU time that
// both daemons take for a write.
func BenchmarkEncryption(b *testing.B) {
	c := native.New(b, native.Options{})
	c.Nodes[0].Run("urbdadm", "primary", r0)
	for range 3 {
		for _, net := range []string{"tls no;", ""} {
			c.Adjust(func(o *native.Options) { o.Net = net })
			line := fmt.Sprintf("%-8s", net)
			for _, load := range []struct{ bytes, depth int }{{4 << 10, 1}, {4 << 10, 32}, {1 << 20, 4}} {
				const length = time.Second
				before := cpuTime(b, c)
				writes := writeFor(b, c, length, load.bytes, load.depth)
				line += fmt.Sprintf("  %4d KiB, QD %2d: %6d/s %8v", load.bytes>>10, load.depth, writes, (cpuTime(b, c)-before)/time.Duration(writes))
			}
			b.Log(line)
		}
	}
}

func writeFor(b *testing.B, c *native.Cluster, length time.Duration, bytes, depth int) int64 {
	volume, err := native.Dial(c.Nodes[0].Socket(native.Minor(0, 0)))
	if err != nil {
		b.Fatal(err)
	}
	defer volume.Close()
	var writers sync.WaitGroup
	var writes atomic.Int64
	block, end := make([]byte, bytes), time.Now().Add(length)
	for range depth {
		writers.Go(func() {
			for time.Now().Before(end) {
				if err := volume.Do(native.Write, 0, rand.Int64N(volume.Size/int64(bytes))*int64(bytes), block); err != nil {
					b.Error(err)
					return
				}
				writes.Add(1)
			}
		})
	}
	writers.Wait()
	return writes.Load()
}

func cpuTime(b *testing.B, c *native.Cluster) (sum time.Duration) {
	const tick, utime, stime = 10 * time.Millisecond, 13, 14
	for _, n := range c.Nodes {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.Daemon().Pid()))
		if err != nil {
			b.Fatal(err)
		}
		for _, field := range strings.Fields(string(stat))[utime : stime+1] {
			ticks, _ := strconv.Atoi(field) // The kernel writes a number.
			sum += time.Duration(ticks) * tick
		}
	}
	return sum
}
