package large

import (
	"context"
	"flag"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/scripts/test/native"
)

// This file measures snapshots, rollbacks, and backups in restic, on a sparse volume.

var (
	undoGiB       = flag.Int64("undo-gib", 100, "the size of the volume for snapshots, rollbacks and the next backup to restic")
	undoDataMiB   = flag.Int64("undo-data-mib", 256, "how much data that volume has, and the volume of a first backup to restic")
	undoChangeMiB = flag.Int64("undo-change-mib", 100, "how much of that volume changes")
	undoRunKiB    = flag.Int64("undo-run-kib", 4, "the length of each change before a snapshot or a rollback")
	undoSums      = flag.Bool("undo-checksums", true, "the disks have checksums, as init gives them")
)

func undoSizes() (size, data, change int64) {
	return *undoGiB * gib, *undoDataMiB * mib, *undoChangeMiB * mib
}

// An undoCluster runs its scripts on the second node. ssh leads from there to no other node, but to a folder on any host.
type undoCluster struct {
	*cluster
	b *testing.B
}

func newUndoCluster(b *testing.B, size int64) undoCluster {
	c := newCluster(b, shape{nodes: 2, size: size + size/512 + 8*mib, dir: *diskDir, volumes: []string{"al-updates no;"}})
	if *undoSums {
		c.Each(func(n *native.Node) { n.Run("urbdadm", "create-md", "--force", "--max-peers=2", "--checksums", r0) })
	}
	c.start()
	ssh := `#!/bin/sh
		case "$*" in *backup-node*) urbdadm backup-node | tee -a ` + c.dir + `/fetched;; *) exit 255;; esac`
	for name, text := range map[string]string{"ssh": ssh, "password": "bench", "keys": "RESTIC_CACHE_DIR=" + c.dir + "/cache"} {
		if err := os.WriteFile(c.dir+"/"+name, []byte(text), 0o755); err != nil {
			b.Fatal(err)
		}
	}
	b.Setenv("PATH", c.dir+":"+os.Getenv("PATH"))
	b.ReportMetric(0, "ns/op")
	return undoCluster{c, b}
}

// run gives a script the image, a path for the destination, and the options that open a repository.
func (c undoCluster) run(script string) cost {
	return c.costOf("sh", "-ec", script, "-", c.file(c.Nodes[1], 0), c.dir+"/copy", "--password-file "+c.dir+"/password --env-file "+c.dir+"/keys")
}

// asPrimary makes the second node Primary for a while, because snapshot and rollback have to reach the Primary.
func (c undoCluster) asPrimary(do func()) {
	c.Nodes[0].Run("urbdadm", "secondary", r0)
	c.Nodes[1].Run("urbdadm", "primary", r0)
	do()
	c.Nodes[1].Run("urbdadm", "secondary", r0)
	c.Nodes[0].Run("urbdadm", "primary", r0)
}

func (c undoCluster) report(name string, taken cost) {
	c.b.ReportMetric(taken.time.Seconds(), "s-"+name)
	c.b.ReportMetric(taken.cpu.Seconds(), "cpu-s-"+name)
	c.b.ReportMetric(float64(taken.waits), "waits-"+name)
}

// longestWait is that of an application on the second node, which writes one of some blocks each 10 ms during do.
func (c undoCluster) longestWait(offsets []int64, do func()) (longest time.Duration) {
	client, err := native.Dial(c.Nodes[1].Socket(native.Minor(1, 0)))
	if err != nil {
		c.b.Fatal(err)
	}
	ctx, stop := context.WithCancel(c.b.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for data := make([]byte, block); err == nil && pause.For(ctx, 10*time.Millisecond) == nil; {
			began := time.Now()
			err = client.Do(native.Write, 0, offsets[rand.N(len(offsets))], data)
			longest = max(longest, time.Since(began))
		}
	})
	do()
	stop()
	writer.Wait()
	client.Close()
	if err != nil {
		c.b.Fatal(err)
	}
	return longest
}

// traffic returns how many bytes have come from the far folder, and how many the second node's daemon has written to its disk.
func (c undoCluster) traffic() (fetched, written float64) {
	info, err := os.Stat(c.dir + "/fetched")
	if err != nil {
		c.b.Fatal(err)
	}
	return float64(info.Size()), 1024 * numberIn(c.b, `\bwritten:(\d+)`, c.Nodes[1].Run("urbdsetup", "status", "--statistics", r0))
}

// BenchmarkBackupUndo is a snapshot into a far folder after 100 MiB have changed in blocks all over the volume, and a rollback of
// as much. Meanwhile an application overwrites blocks that the snapshot needs.
func BenchmarkBackupUndo(b *testing.B) {
	undoSize, undoData, undoChange := undoSizes()
	c, run := newUndoCluster(b, undoSize), *undoRunKiB<<10
	c.writeNoise(mib, spread(undoSize, undoData/mib, mib))
	c.asPrimary(func() { c.run("urbdadm snapshot r0 first --to vault:$2") })
	changed := spread(undoSize, undoChange/run, run)
	c.writeNoise(int(run), changed)
	c.asPrimary(func() {
		b.ReportMetric(c.longestWait(changed, func() { c.run("sleep 2") }).Seconds(), "s-wait-without")
		b.ReportMetric(c.longestWait(changed, func() { c.report("snapshot", c.run("urbdadm snapshot r0 second")) }).Seconds(), "s-wait")
	})
	c.writeNoise(int(run), changed)
	c.asPrimary(func() {
		fetchedBefore, writtenBefore := c.traffic()
		c.report("rollback", c.run("urbdadm rollback r0 second --yes"))
		fetched, written := c.traffic()
		b.ReportMetric((fetched-fetchedBefore)/float64(undoChange), "fetched/differing")
		b.ReportMetric((written-writtenBefore)/float64(undoChange), "written/differing")
	})
}

// compare reports a backup beside restic alone on the image.
func (c undoCluster) compare(ours, alone cost) {
	c.report("urbd", ours)
	c.report("restic-alone", alone)
	c.b.ReportMetric(ours.time.Seconds()/alone.time.Seconds(), "of-restic's-time")
	c.b.ReportMetric(ours.cpu.Seconds()/alone.cpu.Seconds(), "of-restic's-cpu")
}

// BenchmarkBackupResticFirst is the first backup of a full volume. Both repositories have one key, which costs each run the same.
func BenchmarkBackupResticFirst(b *testing.B) {
	_, undoData, _ := undoSizes()
	c := newUndoCluster(b, undoData)
	c.writeNoise(mib, spread(undoData, undoData/mib, mib))
	c.run("restic -r $2 --no-cache init; cp -a $2 $2.alone")
	c.compare(c.run("urbdadm backup r0 restic:$2 $3"), c.run("restic -r $2.alone --no-cache backup --quiet $1"))
}

// BenchmarkBackupResticNext is the backup after 100 MiB have changed in runs of 1 MiB. restic alone then reads the image into the
// same repository, which has most of its blobs, so that this takes the time of one pass over 100 GiB and not of two.
func BenchmarkBackupResticNext(b *testing.B) {
	const run = 16 * mib // The data lie together, as the files of a file system do.
	undoSize, undoData, undoChange := undoSizes()
	c := newUndoCluster(b, undoSize)
	var offsets []int64
	for _, first := range spread(undoSize, undoData/run, run) {
		for at := first; at < first+run; at += mib {
			offsets = append(offsets, at)
		}
	}
	c.writeNoise(mib, offsets)
	c.run("urbdadm backup r0 restic:$2 $3")
	c.writeNoise(mib, spread(undoSize, undoChange/mib, mib))
	c.compare(c.run("urbdadm backup r0 restic:$2 $3"), c.run("restic -r $2 --no-cache backup --quiet $1"))
}

// BenchmarkBackupResticMemory is the peak memory of urbdadm and its agent, without restic's, for a volume of 10 TiB. The tables
// are as large as for a full volume, and the pieces with data are enough to fill all buffers.
func BenchmarkBackupResticMemory(b *testing.B) {
	const size = 10 * tib
	c := newUndoCluster(b, size)
	offsets := spread(size, 12, mib)
	for _, step := range [][2]string{
		{"first", "backup r0 restic:$2 $3"},
		{"snapshot", "snapshot r0 kept --to restic:$2 $3"},
		{"check", "backup r0 --check"},
		{"rollback", "rollback r0 kept --yes"},
	} {
		c.writeNoise(mib, offsets)
		c.asPrimary(func() {
			said := c.run("urbdadm " + step[1] + ` & peak=0
				while grep -qs VmHWM /proc/$!/status; do
					sum=0
					for p in $! $(pgrep -P $! -f '^[^ ]*(urbdadm|/exe) '); do sum=$((sum + $(awk '/VmHWM/ { kB = $2 } END { print kB + 0 }' /proc/$p/status || echo 0))); done
					peak=$((sum > peak ? sum : peak)); sleep 0.2
				done
				wait $!; echo peak $peak`)
			b.ReportMetric(numberIn(b, `peak (\d+)`, said.output)/1024, "MiB-"+step[0])
		})
	}
}
