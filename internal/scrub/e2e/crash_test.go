package e2e

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// crash ends a node as a power cut does, and waits until the others have lost it.
func crash(c *native.Cluster, n *native.Node) {
	n.Kill()
	n.Shell("rm -r /run/urbd/res")
	for _, other := range c.Nodes {
		if other != n {
			other.Await("the loss of "+n.Name, func(s *native.Status) bool { return s.Peers[n.Name].State != "Connected" })
		}
	}
}

func promote(t *testing.T, n *native.Node) {
	t.Helper()
	lab.Eventually(t, timeout, n.Name+" is promoted", func() error { _, err := n.Try("urbdadm", "primary", r0); return err })
}

// write writes through the volume of node i.
func write(t *testing.T, c *native.Cluster, i int, at int64, data []byte) {
	t.Helper()
	volume := open(t, c, i)
	defer volume.Close()
	if err := volume.Do(native.Write, 0, at, data); err != nil {
		t.Fatal(err)
	}
}

// returnAsSource boots the first node of a pair after its crash, and has it write alone before the two meet.
func returnAsSource(t *testing.T, c *native.Cluster, at int64, data []byte) {
	t.Helper()
	crashed, survivor := c.Nodes[0], c.Nodes[1]
	survivor.Run("urbdadm", "disconnect", r0)
	crashed.Boot()
	crashed.Run("urbdadm", "up", r0)
	crashed.Run("urbdadm", "primary", "--force", r0)
	write(t, c, 0, at, data)
	survivor.Run("urbdadm", "connect", r0)
	c.InSync()
}

var savedOffset = regexp.MustCompile(`offset (\d+) of r0/0`)

// awaitSaved waits until the health of a node names just these blocks for its last resync, and returns the command there.
func awaitSaved(t *testing.T, n *native.Node, offsets ...int64) (command string) {
	t.Helper()
	var want []string
	for _, at := range offsets {
		want = append(want, fmt.Sprint(at))
	}
	slices.Sort(want)
	lab.Eventually(t, timeout, "the health of "+n.Name+" names the saved blocks", func() error {
		report, text, err := n.Health()
		if err != nil {
			return err
		}
		for _, note := range report.Resources[0].Notes {
			var got []string
			for _, match := range savedOffset.FindAllStringSubmatch(note, -1) {
				got = append(got, match[1])
			}
			slices.Sort(got)
			if slices.Equal(got, want) {
				t.Log(note)
				command = note[strings.LastIndex(note, "urbdadm scrub ")+len("urbdadm scrub "):]
				return nil
			}
		}
		return fmt.Errorf("it does not name %v: %s", want, text)
	})
	return command
}

// The resync after a crash copies a corrupt block over the good one, in either direction. The target has saved that block,
// and none that is known to have been written.
func TestResyncAfterCrashSavesTheGoodCopy(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16})
	alpha, beta := c.Nodes[0], c.Nodes[1]
	fill(t, c, 8).Close()

	// The node that has crashed is the source. It has gone on writing alone.
	crash(c, alpha)
	put(t, alpha.Disk(0), corrupt(1), mib)
	returnAsSource(t, c, 2*mib, corrupt(2))
	diskHas(t, mib, corrupt(1), beta)
	command := awaitSaved(t, beta, mib)
	scrub(t, beta, "r0 --list-saved -v", 0, "has saved 1 block of beta", "at offset 1048576 of volume 0: the copies differ in 4096 of 4096 bytes")
	scrub(t, alpha, command, 2, "no resync has saved the block")
	scrub(t, beta, command, 0, "--bring-back 1048576 --keep alpha")
	diskHas(t, 0, pattern(0, 2*mib), alpha, beta)
	scrub(t, beta, command+" --keep alpha", 0, "the copy of the resync's source")
	diskHas(t, mib, corrupt(1), alpha, beta)
	write(t, c, 0, mib, pattern(mib, block))
	scrub(t, beta, command, 1, "stays as it is")

	// The survivor is the source. One of its blocks is corrupt, and a range reads as zeroes, so that it is not even sent.
	write(t, c, 0, 5*mib, pattern(5*mib, block))
	write(t, c, 0, 6*mib, slices.Concat(corrupt(3), make([]byte, 256<<10-block)))
	crash(c, alpha)
	put(t, beta.Disk(0), corrupt(4), 5*mib)
	put(t, beta.Disk(0), make([]byte, block), 6*mib)
	beta.Run("urbdadm", "primary", "--force", r0)
	write(t, c, 1, 3*mib, slices.Repeat(corrupt(5), 256))
	alpha.Boot()
	alpha.Run("urbdadm", "up", r0)
	c.InSync()
	awaitSaved(t, alpha, 5*mib, 6*mib)
	scrub(t, alpha, fmt.Sprint("r0 --bring-back ", 5*mib), 0)
	beta.Run("urbdadm", "secondary", r0)
	promote(t, alpha)
	scrub(t, alpha, fmt.Sprint("r0 --bring-back ", 6*mib+512), 0)
	diskHas(t, 5*mib, pattern(5*mib, block), alpha, beta)
	diskHas(t, 6*mib, corrupt(3), alpha, beta)
}

// In a cluster the new Primary has the corrupt block, and the crashed node saves its own.
func TestResyncAfterCrashInACluster(t *testing.T) {
	c := native.New(t, native.Options{Nodes: threeNodes, Diskless: threeNodes[2:], DiskMB: 16, More: majority})
	alpha, beta := c.Nodes[0], c.Nodes[1]
	c.Each(func(n *native.Node) { n.Await("all nodes", (*native.Status).Met) })
	fill(t, c, 4).Close()
	crash(c, alpha)
	put(t, beta.Disk(0), corrupt(1), mib)
	promote(t, beta)
	write(t, c, 1, 2*mib, corrupt(2))
	alpha.Boot()
	alpha.Run("urbdadm", "up", r0)
	c.InSync()
	scrub(t, alpha, awaitSaved(t, alpha, mib), 0)
	c.InSync()
	diskHas(t, 0, pattern(0, 2*mib), alpha, beta)
}

// With checksums the survivor's corruption is not copied. The crashed node's own copies fit the survivor's checksums, so the resync
// ends, and repairs the survivor. That holds for a bad sector too. Nor is the corruption of the crashed node copied, when that is the source.
func TestResyncAfterCrashWithChecksums(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, Checksums: true, Faults: true})
	alpha, beta := c.Nodes[0], c.Nodes[1]
	fill(t, c, 4).Close()
	crash(c, alpha)
	put(t, beta.Disk(0), corrupt(1), mib, mib+block)
	if err := beta.Disk(0).Fault().Spoil(3 * mib); err != nil {
		t.Fatal(err)
	}
	beta.Run("urbdadm", "primary", "--force", r0)
	alpha.Boot()
	alpha.Run("urbdadm", "up", r0)
	c.InSync()
	diskHas(t, 0, pattern(0, 4*mib), alpha)
	lab.Eventually(t, timeout, "beta is repaired", func() error {
		if left, err := beta.Disk(0).Fault().BadSectors(); left > 0 || err != nil {
			return fmt.Errorf("it has %d bad sectors (%v)", left, err)
		}
		return compareDisk(beta, 0, pattern(0, 4*mib))
	})
	scrub(t, alpha, "r0 --list-saved", 0, "no saved blocks")

	beta.Run("urbdadm", "secondary", r0)
	promote(t, alpha)
	write(t, c, 0, 0, pattern(0, block))
	crash(c, alpha)
	put(t, alpha.Disk(0), corrupt(2), 2*mib)
	returnAsSource(t, c, 0, pattern(0, block))
	diskHas(t, 0, pattern(0, 4*mib), alpha, beta)
}
