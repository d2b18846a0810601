package e2e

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

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// Each benchmark measures a fixed amount of work, so run them with -benchtime 1x.

// randomWrites returns the rate of writes of 4 KiB until isOver says so.
func randomWrites(b *testing.B, volume *native.Client, depth int, isOver func() bool) float64 {
	var count atomic.Int64
	var all sync.WaitGroup
	var over atomic.Bool
	began := time.Now()
	for range depth {
		all.Go(func() {
			for data := filled(byte(1+rand.N(255)), block); !over.Load(); count.Add(1) {
				if err := volume.Do(native.Write, 0, rand.N(volume.Size/block)*block, data); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	for !isOver() {
		time.Sleep(20 * time.Millisecond)
	}
	over.Store(true)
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
	lab.Eventually(b, timeout, "the backup has its view", func() error {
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

func after(d time.Duration) func() bool {
	end := time.Now().Add(d)
	return func() bool { return time.Now().After(end) }
}

// BenchmarkViewBesideWrites is the rate of random writes on the Primary during a first backup of the Secondary, as a share
// of their rate before and after it.
func BenchmarkViewBesideWrites(b *testing.B) {
	const mibs, rounds = 1024, 3
	c := native.New(b, native.Options{DiskMB: mibs + 1, Dual: true})
	volume, data := promote(b, c, 0), make([]byte, mib)
	for at := int64(0); at < mibs*mib; at += mib {
		_, _ = rand.NewChaCha8([32]byte{byte(at >> 20), byte(at >> 28)}).Read(data) // It never fails.
		check(b, volume.Do(native.Write, 0, at, data))
	}
	for _, depth := range []int{1, 32} {
		var first, whole, alone, seconds []float64
		for range rounds {
			before := randomWrites(b, volume, depth, after(2*time.Second))
			folder := b.TempDir()
			backup := startBackup(b, c.Nodes[1], folder)
			began := time.Now()
			atFirst := randomWrites(b, volume, depth, after(time.Second))
			later := randomWrites(b, volume, depth, func() bool { return !backup.Running() })
			took := time.Since(began).Seconds()
			backup.Done(timeout)
			check(b, os.RemoveAll(folder))
			syscall.Sync()
			without := (before + randomWrites(b, volume, depth, after(2*time.Second))) / 2
			first, whole = append(first, atFirst/without), append(whole, (atFirst+later*(took-1))/took/without)
			alone, seconds = append(alone, without), append(seconds, took)
		}
		b.ReportMetric(median(alone), fmt.Sprintf("writes/s-QD%d", depth))
		b.ReportMetric(median(whole), fmt.Sprintf("share-QD%d", depth))
		b.ReportMetric(median(first), fmt.Sprintf("share-at-first-QD%d", depth))
		b.ReportMetric(median(seconds), fmt.Sprintf("s-QD%d", depth))
	}
}

// BenchmarkViewOnASlowDisk has backups share a disk with one writer. The disk takes 20 ms for a request, one at a time.
// It fails if the writer keeps less than 0.7 of its rate, or if the backups do not keep up.
func BenchmarkViewOnASlowDisk(b *testing.B) {
	const mibs = 128
	slow := lab.Profile{Name: "slow", Disk: fault.Speed{Access: 20 * time.Millisecond, MBps: 125, Depth: 1}}
	c := native.New(b, native.Options{DiskMB: mibs + 1, Dual: true, Profile: slow.Instant()})
	volume, folder := promote(b, c, 0), b.TempDir()
	for at := int64(0); at < mibs*mib; at += mib {
		check(b, volume.Do(native.Write, 0, at, filled(1, mib)))
	}
	c.Play(slow)
	alone := randomWrites(b, volume, 1, after(4*time.Second))
	backup, began := startBackup(b, c.Nodes[1], folder), time.Now()
	beside := randomWrites(b, volume, 1, func() bool { return !backup.Running() })
	backup.Done(timeout)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(time.Since(began).Seconds(), "s-first")
	alone = max(alone, randomWrites(b, volume, 1, after(4*time.Second))) // A busy machine must not flatter the share.
	b.ReportMetric(alone, "writes/s")
	b.ReportMetric(beside/alone, "share-beside-first")
	if beside < 0.7*alone {
		b.Errorf("a writer keeps %.1f of its %.1f writes a second beside a first backup", beside, alone)
	}

	// A light writer takes a sixth of the disk. The backup keeps up if it takes less time than its changes took to come.
	writeLightly := func(isOver func() bool) {
		for ; !isOver(); time.Sleep(100 * time.Millisecond) {
			check(b, volume.Do(native.Write, 0, rand.N(volume.Size/block)*block, filled(2, block)))
		}
	}
	c.Nodes[1].Run("urbdadm", "backup", r0, folder)
	const period = 20 * time.Second
	writeLightly(after(period))
	backup, began = c.Nodes[1].Start("backup", "urbdadm", "backup", r0, folder), time.Now()
	writeLightly(func() bool { return !backup.Running() })
	backup.Done(timeout)
	took := time.Since(began)
	b.ReportMetric(period.Seconds()/took.Seconds(), "read-per-changed")
	if took > period {
		b.Errorf("the backup of the writes of %v has taken %v", period, took)
	}
}
