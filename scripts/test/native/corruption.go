package native

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/urbd/urbd/scripts/lab"
)

// This file corrupts lower disks silently, and checks that a daemon reports checksum mismatches only for those blocks.

// Corrupt changes one bit of the lower disk of a volume at each of some offsets, without the daemon's knowledge. The change
// outlasts a loss of power.
func (n *Node) Corrupt(volume int, offsets ...int64) {
	n.t.Helper()
	for _, at := range offsets {
		block := n.BlockOnDisk(volume, at)
		block[at%blockSize] ^= 1
		n.Overwrite(volume, at-at%blockSize, block)
	}
}

// Overwrite is like Corrupt, but writes the given whole blocks.
func (n *Node) Overwrite(volume int, offset int64, blocks []byte) {
	n.t.Helper()
	n.ExpectMismatches(offset, len(blocks))
	disk, err := os.OpenFile(n.Disk(volume).Path, os.O_WRONLY|os.O_SYNC, 0)
	if err == nil {
		_, err = disk.WriteAt(blocks, offset)
		err = errors.Join(err, disk.Close())
	}
	if err != nil {
		n.t.Fatalf("%s: write to the lower disk: %v", n.Name, err)
	}
}

// ExpectMismatches says that some whole blocks have been damaged.
func (n *Node) ExpectMismatches(offset int64, bytes int) {
	for at := offset; at < offset+int64(bytes); at += blockSize {
		n.corrupt = append(n.corrupt, at)
	}
}

// BlockOnDisk returns the block of a lower disk that has an offset.
func (n *Node) BlockOnDisk(volume int, offset int64) []byte {
	n.t.Helper()
	block := make([]byte, blockSize)
	store, err := n.Disk(volume).Store()
	if err == nil {
		_, err = store.ReadAt(block, offset-offset%blockSize)
		err = errors.Join(err, store.Close())
	}
	if err != nil {
		n.t.Fatalf("%s: read the lower disk: %v", n.Name, err)
	}
	return block
}

// Mismatches returns how often the node's daemons have logged that a block has failed its checksum. It returns an error if
// the test has never damaged such a block.
func (n *Node) Mismatches() (count int, _ error) { return n.mismatchesIn(n.daemon.Log()) }

// TakeMismatches is Mismatches for the time since its last call. All corruption has to be repaired by now, and is
// forgotten.
func (n *Node) TakeMismatches() (count int, err error) {
	log := n.daemon.Log()
	count, err = n.mismatchesIn(log[n.mismatchesTaken:])
	n.mismatchesTaken, n.corrupt = len(log), nil
	return count, err
}

func (n *Node) mismatchesIn(log string) (count int, _ error) {
	all := lab.Mismatches(log)
	for _, m := range all {
		if !slices.ContainsFunc(n.corrupt, func(at int64) bool { return at < m.Offset+m.Bytes && m.Offset < at+blockSize }) {
			return len(all), fmt.Errorf("%s: a false alarm, because nothing was damaged there: %s", n.Name, m.Line)
		}
	}
	return len(all), nil
}
