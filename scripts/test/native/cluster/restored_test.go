package cluster

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// In these tests one machine is restored from a snapshot, after every node that has seen its newer state was restarted.

const copyOfVotes = "/var/lib/urbd/snapshot"

func restoreVotes(n *native.Node) {
	n.Shell("rm -r " + native.VotesDir + "; cp -a " + copyOfVotes + " " + native.VotesDir)
}

// storedCount returns the counter of the vote of the node with the given id, as n has stored it in a folder of votes.
// internal/ondisk/votes and replication/record_high_water.go have the format.
func storedCount(n *native.Node, dir string, self, id int) uint64 {
	const ownCountAt, entriesAt, entrySize, countInEntry = 16, 60, 37, 5
	b, err := os.ReadFile(n.Root(fmt.Sprintf("%s/%d.0.seen", dir, self)))
	if err != nil || len(b) < 512 {
		return 0
	}
	if id == self {
		return binary.BigEndian.Uint64(b[ownCountAt:])
	}
	for b = b[entriesAt:]; len(b) >= entrySize; b = b[entrySize:] {
		if int(b[0]) == id {
			return binary.BigEndian.Uint64(b[countInEntry:])
		}
	}
	return 0
}

// Beta dies, alpha writes with the tie-breaker's consent and dies, and the tie-breaker forgets that it has consented.
func TestRestored_TieBreaker(t *testing.T) {
	c, a, b, tieBreaker := withTieBreaker(t, native.Options{More: majority})
	checkSameRecord := watchRecord(t, c)
	if err := promoteAndWrite(c, 0, 0x11); err != nil {
		t.Fatal(err)
	}
	tieBreaker.Run("cp", "-a", native.VotesDir, copyOfVotes)
	lab.Eventually(t, time.Minute, "beta stores a later counter than the snapshot has", func() error {
		if seen, old := storedCount(b, native.VotesDir, 1, 2), storedCount(tieBreaker, copyOfVotes, 2, 2); seen <= old {
			return fmt.Errorf("it has %d, and the snapshot %d; a write: %w", seen, old, onFirstBlock(c, 0, native.Write, filledBlock(0x11)))
		}
		return nil
	})
	writeWithoutBeta(t, c)
	a.Kill()
	tieBreaker.Kill()

	restoreVotes(tieBreaker)
	startWithoutAlpha(t, b, tieBreaker)
	refusesPromotion(t, b, a)
	lab.Eventually(t, time.Minute, "the log names the fault", func() error { return logHas(tieBreaker, "set back to an older copy") })

	reboot(t, a)
	bothDisksHold(t, c, 0x22)
	lab.Eventually(t, time.Minute, "beta writes", func() error { return promoteAndWrite(c, 1, 0x33) })
	checkSameRecord()
}

// A pair is taken down, and the disk of the Secondary comes back as it was before the last write. That write has needed
// no new generation and no new extent.
func TestRestored_SecondaryOfAPair(t *testing.T) {
	c, _, b := two(t, native.Options{})
	if err := promoteAndWrite(c, 0, 0x11); err != nil {
		t.Fatal(err)
	}
	image := filepath.Join(t.TempDir(), "image")
	b.Run("dd", "if="+b.Disk(0).Path, "of="+image, "bs=1M", "iflag=direct")
	if err := onFirstBlock(c, 0, native.Write, filledBlock(0x22)); err != nil {
		t.Fatal(err)
	}
	takeAllDown(c)

	b.Run("dd", "if="+image, "of="+b.Disk(0).Path, "bs=1M", "oflag=direct", "conv=fsync")
	everywhere(c, "up", r0)
	bothDisksHold(t, c, 0x22)
	if log := b.Daemon().Log(); !strings.Contains(log, "the disk was set back") {
		t.Errorf("the log does not explain the resync:\n%s", log)
	}
}
