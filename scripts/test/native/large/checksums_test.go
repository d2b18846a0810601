package large

import (
	"fmt"
	"slices"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// checksumLoad is fio's work on the first so many GiB of a volume.
type checksumLoad struct {
	title  string
	within int64
	depth  int
	args   []string
}

// onePerPage has each request hit a block that was written, and that has a page of checksums to itself.
const onePerPage = "--blockalign=4m"

var (
	nearLoads = []checksumLoad{
		{"4 KiB write", 1, 1, nil},
		{"32 of those at once", 1, 32, nil},
		{"write and flush", 1, 1, []string{"--fsync=1"}},
		{"stream of writes", 1, 8, []string{"--rw=write", "--bs=1m"}},
		{"4 KiB read", 1, 1, []string{"--rw=randread"}},
		{"32 of those at once", 1, 32, []string{"--rw=randread"}},
		{"stream of reads", 1, 8, []string{"--rw=read", "--bs=1m"}},
	}
	farLoads = []checksumLoad{
		{"32 random writes at once over 256 GiB", 256, 32, []string{onePerPage}},
		{"32 random reads at once over 256 GiB", 256, 32, []string{onePerPage, "--rw=randread"}},
	}
)

// BenchmarkChecksums compares a volume whose disks keep checksums with one whose disks keep none, on the same pair. They
// take turns, and the figures are medians over the rounds.
func BenchmarkChecksums(b *testing.B) {
	for _, medium := range []struct{ name, dir string }{{"memory", ""}, {"disk", *diskDir}} {
		for _, cache := range []struct {
			name, mib string
			loads     []checksumLoad
		}{{"all", "512", slices.Concat(nearLoads, farLoads)}, {"quarter", "64", farLoads}} {
			b.Run(medium.name+"/"+cache.name, func(b *testing.B) {
				b.Setenv("URBD_CHECKSUM_CACHE_MIB", cache.mib)
				c := newCluster(b, shape{nodes: 2, size: 257 * gib, dir: medium.dir, volumes: []string{"", ""}})
				c.Each(func(n *native.Node) {
					n.Run("urbdadm", "create-md", "--force", "--max-peers=2", "--checksums", r0+"/1")
				})
				a := c.start()
				for v := range c.volumes {
					c.fio(v, 1, 8, "--rw=write", "--bs=1m", "--refill_buffers")
					c.fio(v, 256, 32, "--rw=write:4092k", "--number_ios=65536", "--refill_buffers")
				}
				for _, load := range cache.loads {
					c.compareChecksums(medium.name+", "+cache.name+" cached", load)
				}
				b.ReportMetric(float64(c.peakMemory(a))/mib, "MiB")
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

func (c *cluster) compareChecksums(where string, load checksumLoad) {
	var without, shares []float64
	for round := range *rounds {
		var rates [2]float64
		for i := range rates {
			v := (i + round) % 2
			timed := []string{"--time_based", fmt.Sprintf("--runtime=%dms", length.Milliseconds()), "--refill_buffers"}
			rates[v] = c.fio(v, load.within, load.depth, append(timed, load.args...)...).rate
		}
		without, shares = append(without, rates[0]), append(shares, rates[1]/rates[0])
	}
	slices.Sort(without)
	slices.Sort(shares)
	fmt.Printf("%-23s %-38s %7.0f/s without  share %.2f (%.2f to %.2f)\n", where, load.title, without[len(without)/2],
		shares[len(shares)/2], shares[0], shares[len(shares)-1])
}
