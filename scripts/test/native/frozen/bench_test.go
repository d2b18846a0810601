package frozen

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/test/guesttest/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// Each benchmark measures a fixed amount of work, so run them with -benchtime 1x.

// randomWrites returns the rate of writes of 4 KiB during some time.
func randomWrites(b *testing.B, volume *native.Client, depth int, during time.Duration) float64 {
	var count atomic.Int64
	var all sync.WaitGroup
	began := time.Now()
	for range depth {
		all.Go(func() {
			for data := filled(byte(1+rand.N(255)), block); time.Since(began) < during; count.Add(1) {
				if err := volume.Do(native.Write, 0, rand.N(volume.Size/block)*block, data); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	return float64(count.Load()) / time.Since(began).Seconds()
}

func median(all []float64) float64 {
	slices.Sort(all)
	return all[len(all)/2]
}

// startBackup returns when a first backup has its view.
func startBackup(b *testing.B, n *native.Node, folder string) *lab.Proc {
	p := n.Start("backup", "urbdadm", "backup", r0, folder)
	lab.Eventually(b, patience, "the backup has its view", func() error {
		files, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", p.Pid()))
		for _, f := range files {
			if to, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%s", p.Pid(), f.Name())); to == n.Disk(0).Path {
				return nil
			}
		}
		return fmt.Errorf("it has not opened the disk: %s", p.Log())
	})
	return p
}

// BenchmarkViewBesideWrites is the rate of random writes on the Primary during the first seconds of a full backup of the
// Secondary, as a share of their rate without it. That is the worst time, because nearly every write has to be kept.
func BenchmarkViewBesideWrites(b *testing.B) {
	const mibs, rounds, during = 4096, 5, 2 * time.Second
	c := native.New(b, native.Options{DiskMB: mibs + 1, Dual: true, Disk: "al-extents 6433;"})
	volume, data := promote(b, c, 0), make([]byte, mib)
	for at := int64(0); at < mibs*mib; at += mib {
		_, _ = rand.NewChaCha8([32]byte{byte(at >> 20), byte(at >> 28)}).Read(data) // It never fails.
		check(b, volume.Do(native.Write, 0, at, data))
	}
	for _, depth := range []int{1, 32} {
		var shares, alone []float64
		for range rounds {
			syscall.Sync()
			without := randomWrites(b, volume, depth, during)
			folder := b.TempDir()
			backup := startBackup(b, c.Nodes[1], folder)
			with := randomWrites(b, volume, depth, during)
			if !backup.Running() {
				b.Fatalf("the backup has ended early: %s", backup.Log())
			}
			backup.Kill()
			check(b, os.RemoveAll(folder))
			shares, alone = append(shares, with/without), append(alone, without)
		}
		b.ReportMetric(median(alone), fmt.Sprintf("writes/s-QD%d", depth))
		b.ReportMetric(median(shares), fmt.Sprintf("share-QD%d", depth))
	}
}
