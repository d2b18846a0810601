package e2e

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

var muchDamage = flag.Bool("scrub.much", false, "corrupt 1,000 blocks and let 100 sectors fail, and not a tenth of that")

// Blocks become corrupt and sectors fail on all three disks, while fio writes and checks the even blocks of the volume. The damage
// hits the odd blocks, which fio has written before. So only the scrub can repair it, and each range that it compares is in use.
func TestDamageOnAllDisksUnderLoad(t *testing.T) {
	corruption, bad, mibs := 100, 10, int64(4)
	if *muchDamage {
		corruption, bad, mibs = 1000, 100, 32
	}
	c := native.New(t, native.Options{Nodes: threeNodes, DiskMB: int(mibs) + 1, Faults: true, Dual: true, More: majority})
	a := c.Nodes[0]
	a.Run("urbdadm", "primary", r0)
	fio := func(first int64, more ...string) []string {
		return append([]string{"fio", "--name=judge", "--ioengine=nbd", "--uri=" + a.URI(native.Minor(0, 0)), "--rw=write:4k", "--bs=4k", "--iodepth=8",
			fmt.Sprint("--offset=", first), fmt.Sprint("--size=", mibs*mib-first), fmt.Sprint("--io_size=", mibs*mib/2),
			"--verify=crc32c", "--verify_fatal=1", "--verify_state_save=0"}, more...)
	}
	a.RunFor(10*timeout, fio(block, "--do_verify=0", "--end_fsync=1")...)
	// A scrub gives way to applications, so a heavier load would only make the test longer.
	load := a.Start("fio", fio(0, "--verify_backlog=64", "--rate_iops=100", "--time_based", "--runtime=1h")...)
	received := func() int64 { return c.Nodes[1].Figures(0).Received }
	isWriting := func() {
		before := received()
		lab.Eventually(t, timeout, "writes of fio", func() error {
			if received() == before {
				return fmt.Errorf("there are none: %s", load.Log())
			}
			return nil
		})
	}
	isWriting()

	var corrupted, spoiled [3][]int64
	for i, odd := range rand.New(rand.NewPCG(1, 2)).Perm(int(mibs * mib / block / 2))[:corruption+bad] {
		if at := int64(2*odd+1) * block; i < corruption {
			corrupted[i%3] = append(corrupted[i%3], at+int64(i%8)*512)
		} else {
			spoiled[i%3] = append(spoiled[i%3], at+int64(i%8)*512)
		}
	}
	for i, n := range c.Nodes {
		put(t, n.Disk(0), corrupt(byte(i + 1))[:512], corrupted[i]...)
		if err := n.Disk(0).Fault().Spoil(spoiled[i]...); err != nil {
			t.Fatal(err)
		}
	}
	// The checker sees the damage, and urbd does not: it serves a corrupt block like any other.
	if o := a.Fails(fio(block, "--verify_only=1")...); !strings.Contains(o.Stderr, "verify") {
		t.Fatalf("fio has failed for another reason than wrong data: %+v", o)
	}

	scrub(t, c.Nodes[1], r0+" --repair", 0)
	if s := awaitLatest(t, a, "the scrub has finished", isFinished); s.Differing != uint64(corruption) || s.Repaired != uint64(corruption) || s.Left != 0 {
		t.Errorf("%d blocks are corrupt, and the scrub says %+v", corruption, s)
	}
	isWriting()
	load.Signal(syscall.SIGTERM)
	load.Wait(timeout)
	if !strings.Contains(load.Log(), "err= 0") {
		t.Errorf("fio has met an error:\n%s", load.Log())
	}
	a.RunFor(10*timeout, fio(block, "--verify_only=1")...)
	a.Run("urbdadm", "secondary", r0)
	c.InSync()
	for _, n := range c.Nodes {
		if left, err := n.Disk(0).Fault().BadSectors(); left != 0 || err != nil {
			t.Errorf("%s still has %d bad sectors (%v)", n.Name, left, err)
		}
		lab.SameData(t, a.Disk(0), n.Disk(0), mibs*mib)
		// A disk that was given up and copied anew would be equal too.
		if log := n.Daemon().Log(); slices.ContainsFunc([]string{"to=Failed", "SyncTarget"}, func(s string) bool { return strings.Contains(log, s) }) {
			t.Errorf("%s has lost its disk, or has had a resync:\n%s", n.Name, log)
		}
	}
}
