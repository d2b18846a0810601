package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// The load has the start of the volume. The still part lies in another region, whose checksums outlast a crash.
const (
	loadBytes  = 2 * mib
	stillAt    = 258 * mib
	stillBytes = mib
)

// corruptionLab has two disks with checksums, and a node without a disk.
type corruptionLab struct {
	*native.Cluster
	t       *testing.T
	load    native.Load
	still   []byte
	primary int
	next    int64 // The still blocks below this one have been damaged before.
}

// Blocks become corrupt below either of two disks, and nobody is ever given one of them.
func TestCorruptionBelowEitherOfTwoDisks(t *testing.T) {
	l := &corruptionLab{t: t, still: noise(1, stillBytes), load: native.Load{Span: loadBytes}}
	l.Cluster = native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, Diskless: []string{"gamma"}, DiskMB: 264, Checksums: true,
		Dual: true, More: "options { quorum majority; on-no-quorum suspend-io; auto-promote no; }"})
	alpha, beta := l.Nodes[0], l.Nodes[1]
	l.promote(0)
	write(t, l.Cluster, 0, stillAt, l.still)
	l.startLoad()
	l.load.End(t)
	for _, n := range l.WithDisk() {
		n.Upgrade()
		l.InSync()
	}

	t.Log("An application, and backups on both nodes")
	l.corruptionUnderLoad()
	l.startLoad()
	damaged := l.corruption(alpha, 3)
	l.expectRead(damaged[0], block)
	l.expectRead(damaged[1]+512, 512)
	l.expectRead(damaged[2]-512, 1024)
	l.awaitRepairs(damaged)
	for _, n := range l.WithDisk() {
		damaged := l.corruption(n, 12) // A backup would not begin again so often.
		l.expectBackup(n)
		l.awaitRepairs(damaged)
	}
	l.load.End(t)
	adm(t, beta, "", "scrub r0", 0)
	l.expectEqualDisks()

	t.Log("A reader without a disk")
	alpha.Run("urbdadm", "secondary", r0)
	l.promote(2)
	damaged = append(l.corruption(alpha, 2), l.corruption(beta, 2)...)
	for range 2 { // The disks take turns.
		l.expectRead(stillAt, stillBytes)
	}
	adm(t, beta, "", "scrub r0", 0)
	l.awaitRepairs(damaged)
	l.expectEqualDisks()
	l.Nodes[2].Run("urbdadm", "secondary", r0)

	t.Log("A crash of the Primary, whose resync has the corrupt blocks")
	l.promote(0)
	write(t, l.Cluster, 0, stillAt, l.still[:block]) // That puts their extent into the activity log.
	for _, n := range l.WithDisk() {
		n.Upgrade()
		l.InSync()
	}
	l.startLoad()
	damaged = append(l.corruption(alpha, 2), l.corruption(beta, 2)...)
	l.crash(alpha)
	l.startLoad()
	l.expectRead(stillAt, stillBytes)
	l.load.End(t)
	adm(t, beta, "", "scrub r0", 0)
	l.awaitRepairs(damaged)
	l.expectEqualDisks()

	t.Log("A crash of the Secondary, without damage")
	l.startLoad()
	beta.Kill()
	l.load.Await(t)
	beta.Boot()
	beta.Run("urbdadm", "adjust", r0)
	l.load.End(t)
	l.InSync()
	adm(t, alpha, "", "scrub r0", 0)
	l.expectEqualDisks()
}

func (l *corruptionLab) promote(i int) {
	l.primary = i
	lab.Eventually(l.t, timeout, "a promotion", func() error { _, err := l.Nodes[i].Try("urbdadm", "primary", r0); return err })
}

func (l *corruptionLab) startLoad() {
	l.load.Start(l.Nodes[l.primary], native.Minor(l.primary, 0), uint64(l.next))
	l.load.Await(l.t)
}

// crash kills the Primary under its load, as a loss of power would, and makes it Primary again.
func (l *corruptionLab) crash(n *native.Node) {
	n.Kill()
	check(l.t, l.load.Halt())
	n.Shell("rm -rf /run/urbd/*")
	n.Boot()
	n.Run("urbdadm", "adjust", r0)
	l.InSync()
	l.promote(l.primary)
}

// corruption damages the next still blocks of a node, but not their neighbours.
func (l *corruptionLab) corruption(n *native.Node, count int) (offsets []int64) {
	for range count {
		l.next += 2
		offsets = append(offsets, stillAt+l.next*block)
		n.Corrupt(0, stillAt+l.next*block+777)
	}
	return offsets
}

// corruptionUnderLoad damages blocks that the load has written, on the disks in turn. A block that was zeroed has no checksum.
func (l *corruptionLab) corruptionUnderLoad() {
	for i := range int64(loadBytes / block / 16) {
		if n, at := l.Nodes[i%2], 16*i*block; !bytes.Equal(n.BlockOnDisk(0, at), make([]byte, block)) {
			n.Corrupt(0, at+100)
		}
	}
}

func (l *corruptionLab) expectRead(at int64, length int) {
	l.t.Helper()
	got := make([]byte, length)
	use(l.t, l.Cluster, l.primary, 0, func(c *native.Client) { check(l.t, c.Do(native.Read, 0, at, got)) })
	if !bytes.Equal(got, l.still[at-stillAt:][:length]) {
		l.t.Fatalf("the application has got wrong data in the %d bytes at offset %d", length, at)
	}
}

func (l *corruptionLab) expectBackup(n *native.Node) {
	l.t.Helper()
	folder := filepath.Join(l.t.TempDir(), "folder")
	adm(l.t, n, "", "backup r0 "+folder, 0)
	n.Run("qemu-img", "convert", "-O", "raw", folder+"/"+statesIn(l.t, n, folder)[0].Name+"/volume0.qcow2", folder+".raw")
	image, err := os.Open(folder + ".raw")
	check(l.t, err)
	defer image.Close()
	got := make([]byte, stillBytes)
	if _, err := image.ReadAt(got, stillAt); err != nil || !bytes.Equal(got, l.still) {
		l.t.Fatalf("the backup of %s has wrong data (%v)", n.Name, err)
	}
}

func (l *corruptionLab) awaitRepairs(offsets []int64) {
	l.t.Helper()
	lab.Eventually(l.t, timeout, "the repairs", func() error {
		for _, n := range l.WithDisk() {
			for _, at := range offsets {
				if !bytes.Equal(n.BlockOnDisk(0, at), l.still[at-stillAt:][:block]) {
					return fmt.Errorf("%s has a wrong block at offset %d", n.Name, at)
				}
			}
		}
		return nil
	})
}

// expectEqualDisks also checks that just the damaged blocks have failed their checksums.
func (l *corruptionLab) expectEqualDisks() {
	l.t.Helper()
	for _, n := range l.WithDisk() {
		check(l.t, l.load.Holds(n.Disk(0)))
		lab.Eventually(l.t, timeout, n.Name+": its log", func() error {
			count, err := n.Mismatches()
			check(l.t, err)
			if count == 0 {
				return errors.New("it has no mismatch")
			}
			return nil
		})
	}
}
