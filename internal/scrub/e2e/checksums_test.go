package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// awaitChecksums waits until health has counted the checksums of a node's disk, and they meet a condition.
func awaitChecksums(t *testing.T, n *native.Node, what string, meets func(*health.Checksums) bool) (report health.Report) {
	t.Helper()
	lab.Eventually(t, timeout, n.Name+": "+what, func() error {
		var answer health.NodeReport
		out, err := n.Exec(timeout, "", "urbdadm", "health", "--json", r0)
		if err == nil {
			err = json.Unmarshal([]byte(out.Stdout), &answer)
		}
		if err != nil || len(answer.Resources) != 1 || len(answer.Resources[0].Volumes) != 1 {
			return fmt.Errorf("health says %s (%v)", out.Stdout, err)
		}
		report = answer.Resources[0]
		if c := report.Volumes[0].Checksums; c == nil || c.IsCounting || !meets(c) {
			return fmt.Errorf("health says %+v\n%s", c, n.Daemon().Log())
		}
		return nil
	})
	return report
}

func covers(bytes uint64) func(*health.Checksums) bool {
	return func(c *health.Checksums) bool { return c.KnownBytes == bytes && c.Share == 1 }
}

//urbd:short
func TestTwoDisksWithChecksums(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 24, Checksums: true, NoTimeouts: true})
	alpha, beta := c.Nodes[0], c.Nodes[1]
	awaitChecksums(t, alpha, "an empty volume lacks nothing", covers(0))
	volume := fill(t, c, 12)

	// Blocks become corrupt on both disks, and one loses its checksum by a discard and a partial write.
	run := 8
	if *muchDamage {
		run = 3 * mib / block // That is more than a disk may have bad sectors.
	}
	put(t, alpha.Disk(0), corrupt(1), 8*block)
	put(t, beta.Disk(0), bytes.Repeat(corrupt(2), run), 5*mib)
	must(t, volume.Do(native.Trim, 0, 9*mib, make([]byte, block)))
	must(t, volume.Do(native.Write, native.FUA, 9*mib, pattern(9*mib, 512)))
	must(t, volume.Do(native.Write, native.FUA, 9*mib+512, pattern(9*mib+512, block-512)))
	scrub(t, beta, r0, 0, "All copies are equal", "that failed a checksum on alpha and beta", "On alpha and beta, 100 % of the blocks", "filled checksums in")
	diskHas(t, 0, pattern(0, 12*mib), alpha, beta)
	scrub(t, alpha, "r0 --list-saved -v", 0, "The repairs of corrupt blocks", "at offset 32768 of volume 0, from alpha", "at offset 5242880 of volume 0, from beta")
	awaitChecksums(t, beta, "its blocks count as repaired", func(c *health.Checksums) bool { return c.Repaired == uint64(run) && covers(12*mib)(c) })
	if log := beta.Daemon().Log(); strings.Contains(log, "to=Failed") {
		t.Errorf("beta has given its disk up:\n%s", log)
	}

	// A crash costs beta its checksums. It backfills them again, and a block that becomes corrupt meanwhile is repaired.
	if err := volume.Do(native.Write, native.FUA, 0, pattern(0, block)); err != nil { // So the region is open.
		t.Fatal(err)
	}
	beta.Kill()
	put(t, beta.Disk(0), corrupt(3), 7*mib)
	beta.Boot()
	beta.Run("urbdadm", "adjust", r0)
	awaitChecksums(t, beta, "all are backfilled, and the count has outlasted the crash", func(c *health.Checksums) bool { return c.Repaired == uint64(run)+1 && covers(12*mib)(c) })
	diskHas(t, 0, pattern(0, 12*mib), alpha, beta)

	// Both copies become corrupt.
	put(t, alpha.Disk(0), corrupt(4), 2*mib)
	put(t, beta.Disk(0), corrupt(5), 2*mib)
	scrub(t, alpha, r0, 1, "it fails its checksum on alpha and beta; no disk has a good copy", "--copy-out 2097152")
	scrub(t, alpha, "r0 --give-up 2097152", 0, "is given up")
	diskHas(t, 2*mib, make([]byte, block), alpha, beta)
}

// The write cannot have left the Primary, whose activity log hangs.
func TestThePeerOpensItsRegionBesideThePrimarysLog(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 20, Checksums: true, Faults: true})
	alpha, beta := c.Nodes[0], c.Nodes[1]
	promote(t, alpha)
	volume := open(t, c, 0)
	must(t, volume.Do(native.Read, 0, 0, make([]byte, block)))
	if isRegionOpen(t, beta) {
		t.Fatal("the region is open before any write")
	}
	must(t, alpha.Disk(0).Fault().Set(fault.DiskFault{Hang: true}))
	written := make(chan error, 1)
	go func() { written <- volume.Do(native.Write, 0, 0, pattern(0, block)) }()
	lab.Eventually(t, timeout, "beta opens the region", func() error {
		if !isRegionOpen(t, beta) {
			return errors.New("its label has no open region")
		}
		return nil
	})
	diskHas(t, 0, make([]byte, block), beta)
	must(t, alpha.Disk(0).Fault().Set(fault.DiskFault{}))
	must(t, <-written)
}

func isRegionOpen(t *testing.T, n *native.Node) bool {
	t.Helper()
	store, err := n.Disk(0).Store()
	must(t, err)
	defer store.Close()
	meta, err := mdfile.Open(mdfile.Location{Device: store, Placement: md.Internal, Capacity: 20 * mib})
	must(t, err)
	checksums := meta.StoredChecksums()
	return checksums != nil && checksums.IsOpen(0)
}
