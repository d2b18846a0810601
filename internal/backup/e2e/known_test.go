package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// corruption changes a block of a node's lower disk behind its daemon's back.
func corruption(t *testing.T, n *native.Node, at int64) {
	t.Helper()
	f, err := os.OpenFile(n.Disk(0).Path, os.O_WRONLY|os.O_SYNC, 0)
	check(t, err)
	defer f.Close()
	_, err = f.WriteAt(noise(99, block), at)
	check(t, err)
}

func TestBackup_HeedsWhatIsKnownOfThreeDisks(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, DiskMB: 16, Faults: true, NoTimeouts: true,
		More: "options { quorum majority; on-no-quorum io-error; }"})
	alpha, beta, gamma, folder := c.Nodes[0], c.Nodes[1], c.Nodes[2], t.TempDir()+"/r0"
	alpha.Run("urbdadm", "primary", r0)
	write(t, c, 0, 0, noise(1, 4*mib))

	check(t, beta.Disk(0).Fault().Spoil(512, 3*mib))
	adm(t, beta, "", "backup r0 "+folder, 0)
	expectNewest(t, beta, folder, contentOf(t, c, 0))
	if n, err := beta.Disk(0).Fault().BadSectors(); n != 0 || err != nil {
		t.Errorf("%d bad sectors are left after the backup: %v", n, err)
	}

	corruption(t, beta, mib)
	adm(t, beta, "", "scrub r0", 1, "the majority outvotes beta")
	adm(t, beta, "", "backup r0 "+folder, 4, "wrong blocks", "scrub r0 --repair")
	adm(t, beta, "", "view r0 -- true", 125, "wrong blocks")
	adm(t, beta, "", "view r0 --force -- true", 0)
	adm(t, gamma, "", "view r0 -- true", 0)
	write(t, c, 0, mib, noise(2, block))
	adm(t, beta, "", "backup r0 "+folder, 0)

	// The record lists only the first places, and those are all beta's.
	for i := range int64(24) {
		corruption(t, beta, 2*i*block)
	}
	corruption(t, gamma, 2*mib)
	adm(t, gamma, "", "scrub r0", 1)
	adm(t, gamma, "", "view r0 -- true", 125, "wrong blocks")
	adm(t, gamma, "", "scrub r0 --repair", 0)
	adm(t, gamma, "", "backup r0 "+folder, 0)
	expectNewest(t, gamma, folder, contentOf(t, c, 0))
}

func TestBackup_HeedsWhatIsKnownOfAPair(t *testing.T) {
	for name, more := range map[string]string{"no options": "", "quorum off": "options { quorum off; }"} {
		t.Run(name, func(t *testing.T) {
			c := native.New(t, native.Options{DiskMB: 16, More: more})
			alpha, beta, folder := c.Nodes[0], c.Nodes[1], t.TempDir()+"/r0"
			alpha.Run("urbdadm", "primary", r0)
			write(t, c, 0, 0, noise(1, mib))
			adm(t, alpha, "", "backup r0 "+folder, 0)

			// Two disks have no majority, and the folder decides.
			corruption(t, beta, block)
			adm(t, beta, "", "scrub r0", 1, "none has a majority")
			adm(t, beta, "", "backup r0 "+folder, 4, "also differs from the folder")
			adm(t, alpha, "", "backup r0 "+folder, 0)

			// No backup passes before the Secondary has noticed the cut, either.
			beta.Cut()
			out, err := beta.Exec(timeout, "", "urbdadm", "view", r0, "--", "true")
			check(t, err)
			if out.Status != 125 || !strings.Contains(out.Stderr, "may be old") && !strings.Contains(out.Stderr, "do not answer") {
				t.Fatalf("a view on a node that is cut off: %+v", out)
			}
			c.Each(func(n *native.Node) { n.Await("the loss of the peer", (*native.Status).Alone) })
			adm(t, beta, "", "backup r0 "+folder, 4, "may be old", "--force")
			write(t, c, 0, block, noise(2, block))
			adm(t, alpha, "", "backup r0 "+folder, 0)
			expectNewest(t, alpha, folder, contentOf(t, c, 0))
		})
	}
}
