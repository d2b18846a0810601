package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestNoDiskHasAGoodCopy(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, Checksums: true, Dual: true})
	alpha, beta, folder := c.Nodes[0], c.Nodes[1], t.TempDir()
	says := func(n *native.Node, line string, code int, text string) {
		t.Helper()
		out, err := n.Exec(timeout, "", append([]string{"urbdadm"}, strings.Fields(line)...)...)
		if err != nil || out.Status != code || !strings.Contains(out.Stdout+out.Stderr, text) {
			t.Fatalf("%s# urbdadm %s: %+v, %v; want code %d and %q", n.Name, line, out, err, code, text)
		}
	}
	const lost = 10 * block
	alpha.Run("urbdadm", "primary", r0)
	write(t, alpha, lost, 1)
	write(t, alpha, lost+block, 2)
	alpha.Corrupt(0, lost+1)
	beta.Corrupt(0, lost+2)
	chosen := beta.BlockOnDisk(0, lost)

	if err := request(t, alpha, native.Read, lost+512, make([]byte, 512)); !errors.Is(err, syscall.EIO) {
		t.Fatalf("a read of the block gives %v", err)
	}
	expect(t, alpha, lost+block, 2)
	says(beta, "backup r0 "+folder+"/backup", 4, "r0/0 --copy-out 40960 --to FOLDER")

	says(beta, "checksums r0 --copy-out 40961 --length 4K --to "+folder, 0, "is the copy of alpha. Blocks that fail their checksums: 1.")
	for _, n := range c.Nodes {
		got, err := os.ReadFile(filepath.Join(folder, "r0-0-40960."+n.Name))
		if want := append(n.BlockOnDisk(0, lost), n.BlockOnDisk(0, lost+block)...); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("the file of %s has %d bytes, and not what its disk has (%v)", n.Name, len(got), err)
		}
	}
	says(beta, "checksums r0 --copy-out 40960 --to "+folder, 1, "is not overwritten")
	says(beta, "checksums r0 --accept 9223372036854775807 --length 1G", 1, "name a range within it")
	says(beta, "checksums r0 --accept -1", 1, "is no offset")

	beta.Corrupt(0, lost+block) // Alpha has a good copy of this one, so it must not be accepted.
	says(beta, "checksums r0/0 --accept 40960 --length 8K", 0, "as this node has them from now on: 1.")
	lab.Eventually(t, timeout, "the repairs", func() error {
		for _, n := range c.Nodes {
			if !bytes.Equal(n.BlockOnDisk(0, lost), chosen) || !bytes.Equal(n.BlockOnDisk(0, lost+block), bytes.Repeat([]byte{2}, block)) {
				return fmt.Errorf("%s has a wrong block", n.Name)
			}
		}
		return nil
	})
	got := make([]byte, block)
	if err := request(t, alpha, native.Read, lost, got); err != nil || !bytes.Equal(got, chosen) {
		t.Fatalf("a read of the accepted block gives other data, or %v", err)
	}
	for _, n := range c.Nodes {
		if log := n.Daemon().Log(); strings.Contains(log, "to=Failed") {
			t.Fatalf("%s has lost its disk:\n%s", n.Name, log)
		}
	}
}
