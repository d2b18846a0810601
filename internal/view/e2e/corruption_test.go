package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/view"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestViewNeverShowsCorruption(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, Checksums: true, Dual: true, More: "options { auto-promote no; }"})
	alpha, beta := c.Nodes[0], c.Nodes[1]
	volume := promote(t, c, 0)
	write(t, volume, 0, 1, 2*mib)
	v := openView(t, beta, view.Options{})

	beta.Corrupt(0, 10*block+5, 12*block, 13*block)
	shows(t, v, 10*block+1, 1, 100)
	shows(t, v, 0, 1, mib)
	awaitBlocks(t, beta, 1, 10*block, 12*block, 13*block)
	shows(t, v, 0, 1, mib) // The repairs were writes, for which the view has kept the corrupt blocks.

	punchHole(t, beta, mib, 32*block)
	for at := int64(mib); at < 2*mib; {
		length, isHole, err := v.Volumes()[0].Extent(at, 2*mib-at)
		if err != nil || isHole {
			t.Fatalf("the data at offset %d pass for a hole (%v)", at, err)
		}
		at += length
	}
	if length, isHole, err := v.Volumes()[0].Extent(4*mib, mib); err != nil || !isHole || length != mib {
		t.Fatalf("a true hole is given as %d bytes, hole %v (%v)", length, isHole, err)
	}
	shows(t, v, mib, 1, mib)
	awaitBlocks(t, beta, 1, mib, mib+31*block)

	beta.Corrupt(0, 20*block)
	write(t, volume, 20*block, 2, 2*block)
	if _, err := v.Volumes()[0].ReadAt(make([]byte, block), 20*block); !errors.Is(err, view.ErrOverwritten) {
		t.Fatalf("a corrupt block that was overwritten gives %v", err)
	}
	shows(t, v, 21*block, 1, block)
	check(t, v.Close())

	// A thawed view keeps nothing, so it has to know which of the present checksums are not those of what it has read.
	thawed, err := tryView(t, beta, view.Options{Follower: "test", Once: true})
	check(t, err)
	thawed.(view.Source).Thaw()
	load := native.Load{Span: mib}
	check(t, volume.Do(native.Zeroes, 0, 0, make([]byte, mib)))
	load.Start(alpha, native.Minor(0, 0), 1)
	for data := view.Buffer(mib); load.Done.Load() < 300; {
		_, err := thawed.Volumes()[0].ReadAt(data, 0)
		check(t, err)
	}
	load.End(t)
	check(t, thawed.Close())

	// Nobody repairs a block while no node is Primary.
	check(t, volume.Close())
	secondary(t, alpha)
	beta.Corrupt(0, mib+100*block)
	shows(t, openView(t, beta, view.Options{}), mib, 1, mib)

	alpha.Corrupt(0, mib+100*block+1)
	out := beta.Fails("urbdadm", "view", r0, "--", "sh", "-c", `nbdcopy "$URBD_VIEW" - >/dev/null; true`)
	if out.Status != 125 || !strings.Contains(out.Stderr, "--copy-out 1458176 ") {
		t.Fatalf("a view of a block without a good copy: %+v", out)
	}
	for _, n := range c.Nodes {
		_, err := n.Mismatches()
		check(t, err)
	}
}

// punchHole has a disk lose some blocks, as a thin pool may.
func punchHole(t *testing.T, n *native.Node, offset int64, length int) {
	t.Helper()
	store, err := n.Disk(0).Store()
	check(t, err)
	defer store.Close()
	fd, err := unix.Open(store.Name(), unix.O_WRONLY|unix.O_CLOEXEC, 0)
	check(t, err)
	defer unix.Close(fd)
	n.ExpectMismatches(offset, length)
	check(t, unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, int64(length)))
}

// awaitBlocks waits until some blocks of a lower disk are filled with a byte.
func awaitBlocks(t *testing.T, n *native.Node, with byte, offsets ...int64) {
	t.Helper()
	lab.Eventually(t, timeout, "the repairs", func() error {
		for _, at := range offsets {
			if !bytes.Equal(n.BlockOnDisk(0, at), filled(with, block)) {
				return fmt.Errorf("%s has a wrong block at offset %d", n.Name, at)
			}
		}
		return nil
	})
}

// secondary demotes a node as soon as it has noticed that its clients are gone.
func secondary(t *testing.T, n *native.Node) {
	t.Helper()
	lab.Eventually(t, timeout, "a demotion", func() error { _, err := n.Try("urbdadm", "secondary", r0); return err })
}
