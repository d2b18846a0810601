package large

import (
	"os"
	"testing"
)

// This file measures snapshots, rollbacks, and backups in restic. The volume of 100 GiB has 2 GiB of data, and is a hole otherwise.

const undoSize = 100 * gib

// withUndo returns a cluster with such a volume, and a function that runs a script on its second node. That is Primary between
// the writes, and reaches no other node. The script gets the image, the place, and the options that open a repository.
func withUndo(b *testing.B, size int64) (_ *cluster, run func(script string) cost) {
	c := newCluster(b, shape{nodes: 2, size: size + 8*mib, dir: *diskDir, volumes: []string{"al-updates no;"}})
	c.start()
	for name, text := range map[string]string{"ssh": "#!/bin/sh\nexit 255\n", "password": "bench", "keys": "RESTIC_CACHE_DIR=" + c.dir + "/cache"} {
		if err := os.WriteFile(c.dir+"/"+name, []byte(text), 0o755); err != nil {
			b.Fatal(err)
		}
	}
	b.Setenv("PATH", c.dir+":"+os.Getenv("PATH"))
	b.ReportMetric(0, "ns/op")
	return c, func(script string) cost {
		c.Nodes[0].Run("urbdadm", "secondary", r0)
		c.Nodes[1].Run("urbdadm", "primary", r0)
		defer c.Nodes[0].Run("urbdadm", "primary", r0)
		defer c.Nodes[1].Run("urbdadm", "secondary", r0)
		return c.costOf("sh", "-ec", script, "-", c.file(c.Nodes[1], 0), c.dir+"/copy", "--password-file "+c.dir+"/password --env-file "+c.dir+"/keys")
	}
}

// BenchmarkBackupUndo is a snapshot into a folder after 100 MiB have changed in blocks all over the volume, and a rollback of as much.
func BenchmarkBackupUndo(b *testing.B) {
	const changed = 100 * mib
	c, run := withUndo(b, undoSize)
	c.writeNoise(mib, spread(undoSize, 2*gib/mib, mib))
	run("urbdadm snapshot r0 first --to $2")
	c.writeNoise(block, spread(undoSize, changed/block, block))
	b.ReportMetric(run("urbdadm snapshot r0 second").time.Seconds(), "s-snapshot")
	c.writeNoise(block, spread(undoSize, changed/block, block))
	back := run("urbdadm rollback r0 second --yes")
	b.ReportMetric(back.time.Seconds(), "s-rollback")
	b.ReportMetric(numberIn(b, `([0-9.]+) MiB had to be written`, back.output)/(changed/mib), "written/differing")
}

// BenchmarkBackupRestic holds a first backup and the next one against restic alone on the image. 100 MiB change in runs of 1 MiB.
func BenchmarkBackupRestic(b *testing.B) {
	for name, size := range map[string]int64{"full-2GiB": 2 * gib, "sparse-100GiB": undoSize} {
		b.Run(name, func(b *testing.B) {
			c, run := withUndo(b, size)
			c.writeNoise(mib, spread(size, 2*gib/mib, mib))
			run("restic -r $2 --no-cache init; restic -r $2.alone --no-cache init")
			for _, round := range []string{"first", "next"} {
				ours, alone := run("urbdadm backup r0 restic:$2 $3"), run("restic -r $2.alone --no-cache backup --force --quiet $1")
				b.ReportMetric(ours.time.Seconds(), "s-"+round)
				b.ReportMetric(ours.time.Seconds()/alone.time.Seconds(), round+"/restic-alone")
				c.writeNoise(mib, spread(size, 100, mib))
			}
		})
	}
}

// BenchmarkBackupResticMemory is the peak memory of urbdadm, without restic's, in backups of a volume of 10 TiB.
func BenchmarkBackupResticMemory(b *testing.B) {
	c, run := withUndo(b, 10*tib)
	peak := 0.0
	for range 2 {
		c.writeNoise(mib, spread(10*tib, 64, mib))
		said := run(`urbdadm backup r0 restic:$2 $3 & while now=$(grep VmHWM /proc/$!/status); do last=$now; sleep 0.1; done; wait $!; echo $last`)
		peak = max(peak, numberIn(b, `VmHWM: (\d+) kB`, said.output)/1024)
	}
	b.ReportMetric(peak, "MiB")
}
