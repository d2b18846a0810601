package e2e

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func says(t *testing.T, text string, pieces ...string) {
	t.Helper()
	for _, piece := range pieces {
		if !strings.Contains(text, piece) {
			t.Fatalf("%q is not in:\n%s", piece, text)
		}
	}
}

func refusal(n *native.Node, args ...string) string {
	o := n.Fails(append([]string{"urbdadm"}, args...)...)
	return o.Stdout + o.Stderr
}

// change waits until the command succeeds. The daemon refuses it while the nodes still talk about the size of the volume.
func change(t *testing.T, n *native.Node, args ...string) (text string) {
	t.Helper()
	lab.Eventually(t, timeout, strings.Join(args, " "), func() (err error) {
		text, err = n.Try(append([]string{"urbdadm"}, args...)...)
		return err
	})
	return text
}

// A volume without checksums gets them while it is in use. Each command is given twice.
func TestAddForgetAndRemove(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, NoTimeouts: true})
	a, b := c.Nodes[0], c.Nodes[1]
	a.Run("urbdadm", "primary", r0)
	size := a.Figures(0).Size
	says(t, refusal(a, "checksums", r0, "--add", "--forget"), "does not go with")
	says(t, refusal(a, "checksums", "r0/7"), "r0/7 is no volume")
	says(t, a.Run("urbdadm", "checksums", r0), "keeps no checksums", "Grow it by 1 MiB")
	says(t, refusal(a, "checksums", r0, "--add", "--only-here"), "Grow it by 1 MiB")

	var load native.Load
	load.Span = 4 * mib
	load.Start(a, native.Minor(0, 0), 1)
	a.Disk(0).Grow(17, 0xaa)
	says(t, a.Run("urbdadm", "checksums", r0), "It has the room")
	says(t, change(t, a, "checksums", r0, "--add", "--only-here"), "keeps checksums now")
	seal := sealOf(t, a)
	says(t, a.Run("urbdadm", "checksums", r0, "--add", "--only-here"), "already")
	says(t, a.Run("urbdadm", "checksums", r0), "keeps checksums.")
	if sealOf(t, a) != seal || sealOf(t, b) != md.ChecksumsDeclined || a.Figures(0).Size != size {
		t.Fatalf("the seals are %x and %x, and the volume has gone from %d to %d KiB", sealOf(t, a), sealOf(t, b), size, a.Figures(0).Size)
	}
	expectChecked(t, a, 8*mib)

	write(t, a, 9*mib, 2)
	corruption(t, a, 9*mib)
	for range 2 {
		says(t, a.Run("urbdadm", "checksums", r0, "--forget"), "has forgotten")
	}
	expect(t, a, 9*mib, corrupt)
	write(t, a, 9*mib, 2)
	expectChecked(t, a, 10*mib)

	says(t, a.Run("urbdadm", "checksums", r0, "--remove", "--only-here"), "any more")
	says(t, a.Run("urbdadm", "checksums", r0, "--remove", "--only-here"), "keeps no checksums")
	load.Await(t)
	load.End(t)
	a.Run("urbdadm", "down", r0)
	a.Run("urbdadm", "up", r0)
	if seal := sealOf(t, a); seal != md.ChecksumsDeclined {
		t.Fatalf("an attach has given the disk the seal %x", seal)
	}
}
