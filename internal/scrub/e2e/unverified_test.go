package e2e

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// These tests corrupt blocks that a crash, a partial write or damage has left unverified.

const filled = 8 * mib

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// storedPair returns a pair whose disks have stored the checksums of the pattern. alpha is Primary, and has written since.
func storedPair(t *testing.T, o native.Options) (c *native.Cluster, alpha, beta *native.Node) {
	o.DiskMB, o.Checksums = 20, true
	c = native.New(t, o)
	fill(t, c, filled/mib).Close()
	down(c)
	up(t, c)
	write(t, c, 0, 0, pattern(0, block))
	return c, c.Nodes[0], c.Nodes[1]
}

func down(c *native.Cluster) {
	for _, n := range c.Nodes {
		n.Run("urbdadm", "down", r0)
	}
}

func up(t *testing.T, c *native.Cluster) {
	t.Helper()
	c.Each(func(n *native.Node) { n.Run("urbdadm", "up", r0) })
	c.InSync()
	promote(t, c.Nodes[0])
}

// cutPower ends all nodes at once, and starts their daemons again after meanwhile. The resource is down then.
func cutPower(c *native.Cluster, meanwhile func()) {
	for _, n := range c.Nodes {
		n.Daemon().Signal(unix.SIGSTOP)
	}
	for _, n := range c.Nodes {
		n.Kill()
		n.Shell("rm -r /run/urbd/res")
	}
	meanwhile()
	c.Each((*native.Node).Boot)
}

// serves checks what an application reads on node i.
func serves(t *testing.T, c *native.Cluster, i int, at int64, want []byte) {
	t.Helper()
	volume, got := open(t, c, i), make([]byte, len(want))
	defer volume.Close()
	if err := volume.Do(native.Read, 0, at, got); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("%s serves %x… at offset %d, and not %x… (%v)\n%s", c.Nodes[i].Name, got[:4], at, want[:4], err, c.Nodes[i].Daemon().Log())
	}
}

func awaitOnAllDisks(t *testing.T, c *native.Cluster, at int64, want []byte) {
	t.Helper()
	for _, n := range c.WithDisk() {
		lab.Eventually(t, timeout, "the disk of "+n.Name+" has the right data", func() error { return compareDisk(n, at, want) })
	}
}

// awaitFinding waits until the health of a node has a finding of some kind that says a text.
func awaitFinding(t *testing.T, n *native.Node, kind health.Kind, says string) (found health.Finding) {
	t.Helper()
	lab.Eventually(t, timeout, n.Name+" finds "+string(kind), func() error {
		report, text, err := n.Health()
		for _, r := range report.Resources {
			for _, found = range r.Findings {
				if found.Kind == kind && strings.Contains(found.Reason+found.Next, says) {
					return nil
				}
			}
		}
		return fmt.Errorf("no finding says %q (%v): %s", says, err, text)
	})
	return found
}

func awaitHealthy(t *testing.T, c *native.Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		lab.Eventually(t, timeout, n.Name+" is healthy", func() error {
			if isHealthy, text, err := n.IsHealthy(); !isHealthy {
				return fmt.Errorf("%s (%v)", text, err)
			}
			return nil
		})
	}
}

// advisedScrub returns the arguments of the scrub with a range that a finding advises.
func advisedScrub(t *testing.T, f health.Finding) string {
	t.Helper()
	match := regexp.MustCompile(`'urbdadm scrub ([^']*--offset[^']*)'`).FindStringSubmatch(f.Next)
	if match == nil {
		t.Fatalf("no range is advised: %s", f.Next)
	}
	return match[1]
}

func TestACrashOfThePrimarysDaemonSpreadsNoCorruption(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 20, Checksums: true})
	alpha, beta := c.Nodes[0], c.Nodes[1]
	fill(t, c, 2).Close()
	put(t, alpha.Disk(0), corrupt(1), mib)
	alpha.Kill()
	alpha.Boot()
	alpha.AwaitTakeOver()
	c.InSync()
	diskHas(t, 0, pattern(0, 2*mib), beta)
	serves(t, c, 0, mib, pattern(mib, block))
	awaitOnAllDisks(t, c, 0, pattern(0, 2*mib))
}

// Each disk has a corrupt block inside the extent of the activity log, and one outside.
func TestAPowerCutOfAllNodesSpreadsNoCorruption(t *testing.T) {
	c, alpha, beta := storedPair(t, native.Options{})
	cutPower(c, func() {
		put(t, alpha.Disk(0), corrupt(1), mib, 6*mib)
		put(t, beta.Disk(0), corrupt(2), 2*mib, 7*mib)
	})
	up(t, c)
	serves(t, c, 0, mib, pattern(mib, block))
	awaitOnAllDisks(t, c, 0, pattern(0, filled)) // Nobody has read the other three.
	awaitHealthy(t, c)
	c.Each(func(n *native.Node) { awaitChecksums(t, n, "all are backfilled", covers(filled)) })
}

// The writes that were under way have reached only the disk of the Primary. That disk has done nothing wrong.
func TestAPowerCutOfAllNodesBlamesNoDisk(t *testing.T) {
	c, alpha, _ := storedPair(t, native.Options{})
	cutPower(c, func() { put(t, alpha.Disk(0), corrupt(1), mib, mib+block, 2*mib) })
	up(t, c)
	awaitOnAllDisks(t, c, 0, pattern(0, filled))
	c.Each(func(n *native.Node) { awaitChecksums(t, n, "all are backfilled", covers(filled)) })
	alpha.Run("urbdadm", "scrub", r0)
	c.Each(func(n *native.Node) {
		awaitChecksums(t, n, "no block counts as corrupt", func(c *health.Checksums) bool { return c.Repaired == 0 })
	})
}

func TestCorruptionOutsideTheLogIsNotServedAfterACrash(t *testing.T) {
	c, alpha, _ := storedPair(t, native.Options{})
	crash(c, alpha)
	put(t, alpha.Disk(0), corrupt(1), 6*mib)
	alpha.Boot()
	up(t, c)
	serves(t, c, 0, 6*mib, pattern(6*mib, block))
	awaitOnAllDisks(t, c, 0, pattern(0, filled))
	awaitChecksums(t, alpha, "the block counts as repaired", func(c *health.Checksums) bool { return c.Repaired == 1 && covers(filled)(c) })
}

// The copy of beta matches its checksum, and alpha has lost its own. But alpha has answered a write that beta has never got.
func TestAnOlderCopyLosesAlthoughItFits(t *testing.T) {
	newer := corrupt(9)
	expectNewer := func(t *testing.T, c *native.Cluster) {
		t.Helper()
		serves(t, c, 0, mib, newer)
		c.Each(func(n *native.Node) { awaitChecksums(t, n, "all are backfilled", covers(filled)) })
		diskHas(t, mib, newer, c.Nodes...)
		awaitHealthy(t, c)
	}
	t.Run("protocol A", func(t *testing.T) {
		c, _, beta := storedPair(t, native.Options{Protocol: "A", NoTimeouts: true})
		beta.Daemon().Freeze()
		write(t, c, 0, mib, newer)
		cutPower(c, func() { diskHas(t, mib, pattern(mib, block), beta) })
		up(t, c)
		expectNewer(t, c)
	})
	t.Run("gone on alone", func(t *testing.T) {
		c, alpha, beta := storedPair(t, native.Options{})
		beta.Run("urbdadm", "disconnect", r0)
		write(t, c, 0, mib, newer)
		alpha.Kill()
		alpha.Boot()
		alpha.AwaitTakeOver()
		beta.Run("urbdadm", "connect", r0)
		c.InSync()
		expectNewer(t, c)
	})
}

// One batch of answers ends several reads of the source. Each has to keep its own digest, or a range that differs passes for equal.
func TestAResyncByChecksumsSkipsNoUnverifiedBlock(t *testing.T) {
	const size, request = 16 * mib, 128 << 10
	c := native.New(t, native.Options{DiskMB: 20, Checksums: true, Net: "csums-alg sha256;"})
	alpha, beta := c.Nodes[0], c.Nodes[1]
	promote(t, alpha)
	for at := int64(0); at < size; at += mib {
		write(t, c, 0, at, bytes.Repeat([]byte{1}, mib))
	}
	var unanswered []int64 // These writes have reached only alpha.
	for at := int64(0); at < size; at += 3 * request {
		unanswered = append(unanswered, at)
	}
	cutPower(c, func() { put(t, alpha.Disk(0), corrupt(1), unanswered...) })
	up(t, c)
	lab.SameData(t, alpha.Disk(0), beta.Disk(0), size)
}

func TestOneBadSectorStallsNoResync(t *testing.T) {
	t.Run("power cut", func(t *testing.T) {
		c, alpha, _ := storedPair(t, native.Options{Faults: true})
		volume := open(t, c, 0)
		must(t, volume.Do(native.Write, native.FUA, 2*mib, corrupt(9))) // No disk stores its checksum.
		volume.Close()
		cutPower(c, func() { must(t, alpha.Disk(0).Fault().Spoil(mib, 2*mib)) })
		up(t, c)
		serves(t, c, 0, mib, pattern(mib, block))
		serves(t, c, 0, 2*mib, corrupt(9))
	})
	t.Run("never written", func(t *testing.T) { // The survivor has the bad sector.
		c, alpha, beta := storedPair(t, native.Options{Faults: true})
		write(t, c, 0, filled, corrupt(9))
		crash(c, alpha)
		must(t, beta.Disk(0).Fault().Spoil(filled+mib))
		beta.Run("urbdadm", "primary", "--force", r0)
		alpha.Boot()
		alpha.Run("urbdadm", "up", r0)
		c.InSync()
		serves(t, c, 1, filled+mib, make([]byte, block))
	})
}

// The source cannot read a block that it has written alone. Only an administrator may take the target's older copy.
func TestTheTargetsCopyIsAdvisedBeforeZeroes(t *testing.T) {
	c, alpha, beta := storedPair(t, native.Options{Faults: true})
	beta.Run("urbdadm", "disconnect", r0)
	write(t, c, 0, mib, corrupt(9))
	must(t, alpha.Disk(0).Fault().Spoil(mib+512))
	beta.Run("urbdadm", "connect", r0)
	f := awaitFinding(t, alpha, health.BadSector, "cannot end without that block")
	if strings.Index(f.Next, "--keep beta") > strings.Index(f.Next, "--give-up") {
		t.Errorf("zeroes come first: %s", f.Next)
	}
	scrub(t, alpha, advisedScrub(t, f), 0, "mended: 1 block")
	c.InSync()
	want := corrupt(9)
	copy(want[512:1024], pattern(mib, block)) // The sectors that the source can read stay.
	serves(t, c, 0, mib, want)
	diskHas(t, mib, want, alpha, beta)
}

func TestAWriteOfAPartOfABlockHidesNoCorruption(t *testing.T) {
	t.Run("in sync", func(t *testing.T) { // The write changes nothing, so beta keeps its checksum whichever its disk does first.
		c, alpha, _ := storedPair(t, native.Options{})
		put(t, alpha.Disk(0), corrupt(1)[:512], mib+1024)
		write(t, c, 0, mib, pattern(mib, 512))
		serves(t, c, 0, mib, pattern(mib, block))
		awaitOnAllDisks(t, c, mib, pattern(mib, block))
	})
	t.Run("alone", func(t *testing.T) {
		c, alpha, beta := storedPair(t, native.Options{})
		beta.Run("urbdadm", "disconnect", r0)
		put(t, alpha.Disk(0), corrupt(1)[:512], mib+1024)
		write(t, c, 0, mib, corrupt(9)[:512])
		beta.Run("urbdadm", "connect", r0)
		f := awaitFinding(t, alpha, health.BadSector, "cannot end without that block")
		diskHas(t, mib, pattern(mib, block), beta)
		scrub(t, alpha, advisedScrub(t, f), 0, "mended: 1 block")
		c.InSync()
		serves(t, c, 0, mib+512, pattern(mib+512, block-512))
	})
}

// Three blocks that were never written whole become corrupt, and are then written in part. So no disk has a checksum of them.
func TestADisputeIsAStoredFinding(t *testing.T) {
	c, alpha, beta := storedPair(t, native.Options{})
	offsets := []int64{10 * mib, 11 * mib, 13 * mib}
	for _, at := range offsets {
		c.Each(func(n *native.Node) { put(t, n.Disk(0), pattern(at, block), at) })
	}
	put(t, alpha.Disk(0), corrupt(1)[:512], 10*mib+512)
	put(t, beta.Disk(0), corrupt(2)[:512], 11*mib+512, 13*mib+512)
	for _, at := range offsets {
		write(t, c, 0, at, pattern(at, 512))
	}
	c.Each(func(n *native.Node) { awaitFinding(t, n, health.BlocksDiffer, "12 KiB of r0/0 differ") })

	down(c)
	for _, n := range c.Nodes { // Each knows it without the other.
		n.Restart()
		n.Run("urbdadm", "up", r0)
		awaitFinding(t, n, health.BlocksDiffer, "12 KiB of r0/0 differ")
		n.Run("urbdadm", "down", r0)
	}
	c.Each(func(n *native.Node) { n.Run("urbdadm", "up", r0) })
	c.Each(func(n *native.Node) { n.Await("its peer", (*native.Status).Met) })
	promote(t, alpha)
	for _, choice := range []struct{ offset, node string }{{"10485760", "beta"}, {"11534336", "alpha"}} {
		advice := advisedScrub(t, awaitFinding(t, beta, health.BlocksDiffer, "--offset "+choice.offset))
		scrub(t, beta, strings.Replace(advice, "NODE", choice.node, 1), 0, "repaired: 1 block")
	}
	c.Each(func(n *native.Node) { awaitFinding(t, n, health.BlocksDiffer, "4 KiB of r0/0 differ") })
	write(t, c, 0, 13*mib, pattern(13*mib, block))
	awaitHealthy(t, c)
	for _, at := range offsets {
		diskHas(t, at, pattern(at, block), alpha, beta)
	}
	scrub(t, alpha, "r0 --undo", 0, "undone: 1 block")
	diskHas(t, 11*mib+512, corrupt(2)[:512], alpha, beta)
}

func TestCorruptionIsRepairedAfterAllDisksHaveForgotten(t *testing.T) {
	c, alpha, _ := storedPair(t, native.Options{})
	put(t, alpha.Disk(0), corrupt(1), 6*mib)
	c.Each(func(n *native.Node) { n.Run("urbdadm", "checksums", r0, "--forget") })
	awaitOnAllDisks(t, c, 0, pattern(0, filled))
}

func TestZeroedAndPartlyWrittenBlocksAreChecked(t *testing.T) {
	c, alpha, _ := storedPair(t, native.Options{})
	volume := open(t, c, 0)
	must(t, volume.Do(native.Zeroes, 0, mib, make([]byte, block)))
	put(t, alpha.Disk(0), corrupt(1), mib)
	serves(t, c, 0, mib, make([]byte, block))

	must(t, volume.Do(native.Write, 0, 2*mib, pattern(2*mib, 512)))
	awaitChecksums(t, alpha, "the block is backfilled", func(c *health.Checksums) bool { return c.Share == 1 })
	put(t, alpha.Disk(0), corrupt(1), 2*mib)
	serves(t, c, 0, 2*mib, pattern(2*mib, block))
}

func TestEveryWrittenBlockGetsAChecksum(t *testing.T) {
	const size, sector63 = 4 * mib, 63 * 512
	c := native.New(t, native.Options{DiskMB: 32, Checksums: true, NoTimeouts: true})
	promote(t, c.Nodes[0])
	volume, dice := open(t, c, 0), rand.New(rand.NewPCG(1, 2))
	steps := func(from, step int64) (offsets []int64) {
		for at := from; at < from+size; at += step {
			offsets = append(offsets, at)
		}
		return offsets
	}
	shuffled := func(offsets []int64) []int64 {
		dice.Shuffle(len(offsets), func(i, j int) { offsets[i], offsets[j] = offsets[j], offsets[i] })
		return offsets
	}
	written := map[int64]bool{}
	for _, load := range []struct {
		offsets       []int64
		bytes, atOnce int
	}{
		{steps(0, 128<<10), 128 << 10, 1},
		{shuffled(steps(0, 512))[:500], 512, 4},
		{steps(5*mib+sector63, 128<<10), 128 << 10, 1},
		{steps(10*mib+sector63, 128<<10), 128 << 10, 8},
		{shuffled(steps(15*mib+sector63, block)), block, 4},
	} {
		for some := range slices.Chunk(load.offsets, load.atOnce) {
			var writes sync.WaitGroup
			for _, at := range some {
				for b := at / block; b*block < at+int64(load.bytes); b++ {
					written[b] = true
				}
				writes.Go(func() {
					if err := volume.Do(native.Write, 0, at, pattern(at, load.bytes)); err != nil {
						t.Error(err)
					}
				})
			}
			writes.Wait()
		}
	}
	all := uint64(len(written)) * block
	c.Each(func(n *native.Node) {
		awaitChecksums(t, n, "each written block has a checksum", func(c *health.Checksums) bool {
			if c.KnownBytes+c.PendingBytes != all {
				t.Errorf("%d bytes are written, and %s counts %+v", all, n.Name, c)
			}
			return covers(all)(c)
		})
	})
	awaitHealthy(t, c)
}

// checksumsArea returns where the disk of a node has its checksums.
func checksumsArea(t *testing.T, n *native.Node) checksum.Area {
	t.Helper()
	f, err := n.Disk(0).Store()
	must(t, err)
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	must(t, err)
	meta, err := mdfile.Open(mdfile.Location{Device: f, Placement: md.Internal, Capacity: uint64(size)})
	must(t, err)
	area, _ := mdfile.ChecksumsArea(md.V09, meta.Layout, mdfile.Needs{})
	return area
}

func TestDamagedChecksumsAreBackfilledAgain(t *testing.T) {
	for name, placeIn := range map[string]func(checksum.Area) uint64{
		"a page":    func(a checksum.Area) uint64 { return a.Start + block },
		"an index":  func(a checksum.Area) uint64 { return a.Start },
		"the label": checksum.Area.LabelAt,
	} {
		t.Run(name, func(t *testing.T) {
			c, alpha, _ := storedPair(t, native.Options{})
			down(c)
			put(t, alpha.Disk(0), corrupt(1), int64(placeIn(checksumsArea(t, alpha))))
			up(t, c)
			put(t, alpha.Disk(0), corrupt(2), 3*mib)
			serves(t, c, 0, 3*mib, pattern(3*mib, block))
			awaitFinding(t, alpha, health.DiskErrors, "Damaged blocks of the checksums themselves: 1.")
			awaitChecksums(t, alpha, "all are backfilled", func(c *health.Checksums) bool { return c.Damaged == 1 && covers(filled)(c) })
			awaitOnAllDisks(t, c, 0, pattern(0, filled))
		})
	}
}

func TestOneCorruptBlockIsNoDirectWrite(t *testing.T) {
	c, alpha, _ := storedPair(t, native.Options{})
	down(c)
	for _, offsets := range [][]int64{{0}, {mib, mib + block}, {mib, 2 * mib}} { // A mount may have written these.
		put(t, alpha.Disk(0), corrupt(1), offsets...)
		if said, err := alpha.Try("urbdadm", "up", r0); err == nil || !strings.Contains(said+err.Error(), "has been written to") {
			t.Fatalf("after writes at %v, up says %q (%v)", offsets, said, err)
		}
		alpha.Run("urbdadm", "down", r0)
		for _, at := range offsets {
			put(t, alpha.Disk(0), pattern(at, block), at)
		}
	}
	put(t, alpha.Disk(0), corrupt(1), mib)
	up(t, c)
	serves(t, c, 0, mib, pattern(mib, block))
	awaitFinding(t, alpha, health.DiskErrors, "Corrupt blocks that were repaired: 1.")

	alpha.Run("urbdadm", "down", r0)
	alpha.Restart()
	alpha.Run("urbdadm", "up", r0)
	awaitFinding(t, alpha, health.DiskErrors, "Corrupt blocks that were repaired: 1.")
}

// Both disks are refused, because each has corruption where a mount would write. Every block still has a good copy.
func TestAnAcceptedDiskHasItsCorruptionRepaired(t *testing.T) {
	c, alpha, beta := storedPair(t, native.Options{})
	down(c)
	put(t, alpha.Disk(0), corrupt(1), 0, 100*block)
	put(t, beta.Disk(0), corrupt(2), 16*block)
	for _, n := range c.Nodes {
		if said := n.Fails("urbdadm", "up", r0).Stderr; !strings.Contains(said, "urbdadm accept-disk r0/0") {
			t.Fatalf("up says on %s: %s", n.Name, said)
		}
		n.Run("urbdadm", "accept-disk", r0)
	}
	up(t, c)
	serves(t, c, 0, 0, pattern(0, block))
	scrub(t, alpha, r0, 0)
	for _, at := range []int64{0, 16 * block, 100 * block} {
		awaitOnAllDisks(t, c, at, pattern(at, block))
	}
}

// Only beta has stored the checksums. So after its crash alpha has no entry for a block that has turned into zeroes.
func TestZeroesWithoutAnEntryAreUnverifiedAfterACrash(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 20, Checksums: true})
	alpha, beta := c.Nodes[0], c.Nodes[1]
	fill(t, c, 2).Close()
	beta.Upgrade()
	c.InSync()
	cutPower(c, func() { put(t, alpha.Disk(0), make([]byte, block), mib) })
	up(t, c)
	serves(t, c, 0, mib, pattern(mib, block))
	awaitOnAllDisks(t, c, 0, pattern(0, 2*mib))
}

// The target of the resync refuses a question about three blocks, because the middle one has been written since the crash.
func TestAWrittenNeighbourLetsNoCorruptionOut(t *testing.T) {
	c, alpha, beta := storedPair(t, native.Options{})
	cutPower(c, func() { put(t, alpha.Disk(0), corrupt(1), mib, mib+2*block) })
	beta.Run("urbdadm", "up", r0)
	beta.Run("urbdadm", "pause-sync", r0)
	alpha.Run("urbdadm", "up", r0)
	alpha.Await("a paused resync", func(s *native.Status) bool {
		return s.Peers[beta.Name] != nil && s.Peers[beta.Name].Volumes["0"].Replication == "PausedSyncS"
	})
	promote(t, alpha)
	write(t, c, 0, mib+block, pattern(mib+block, block))
	volume, got := open(t, c, 0), make([]byte, 3*block)
	must(t, volume.Do(native.Read, 0, mib, got))
	if !bytes.Equal(got, pattern(mib, 3*block)) {
		t.Errorf("alpha serves %x… and %x…", got[:4], got[2*block:][:4])
	}
	beta.Run("urbdadm", "resume-sync", r0)
	c.InSync()
	awaitOnAllDisks(t, c, 0, pattern(0, filled))
}
