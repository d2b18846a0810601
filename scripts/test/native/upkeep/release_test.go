package upkeep

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// This tree goes by the notes that 0.4 has made of the disks: it refuses two that are swapped, and takes them back.
func TestStoredBy04(t *testing.T) {
	released := filepath.Join(native.Release(t, gotool.Release04), "urbd")
	c := native.New(t, native.Options{DiskMB: diskMB, Volumes: 2, Program: released})
	a, b := c.Nodes[0], c.Nodes[1]
	writeMark(t, a, 1)
	for _, n := range c.Nodes {
		adm(n, "down r0")
		n.Program = ""
		n.Restart()
	}
	swap := func() {
		first, second, between := "disk "+b.Disk(0).Path+";", "disk "+b.Disk(1).Path+";", "disk between;"
		configure(t, b, first, between)
		configure(t, b, second, first)
		configure(t, b, between, second)
	}
	swap()
	refused(t, b, "urbdadm up r0", "this node knows it as the disk of r0/")
	swap()
	c.Each(func(n *native.Node) { adm(n, "adjust r0") })
	servesMark(t, c, 1)

	// 0.5 and 0.6 can use this tree's notes too, and the notes that they write instead do not count as damaged.
	for _, program := range []string{filepath.Join(native.Release(t, gotool.Release05), "urbd"), filepath.Join(native.Release(t, gotool.Release06), "urbd"), ""} {
		adm(b, "down r0")
		b.Program = program
		b.Restart()
		swap()
		refused(t, b, "urbdadm up r0", "this node knows it as the disk of r0/")
		swap()
		adm(b, "adjust r0")
	}
	hasDamaged(t, b)
	damagedFiles(t, c)
}

// hasDamaged checks that health calls just these files damaged.
func hasDamaged(t *testing.T, n *native.Node, files ...string) {
	t.Helper()
	lab.Eventually(t, time.Minute, "health names the damaged files", func() error {
		text, _ := n.Try("urbdadm", "health", "--json") // Its exit code is the level.
		isMissing := func(file string) bool { return !strings.Contains(text, file) }
		if strings.Count(text, `"kind": "damaged-file"`) != len(files) || isMissing(`"findings"`) || slices.ContainsFunc(files, isMissing) {
			return errors.New(text)
		}
		return nil
	})
}

// damagedFiles shows that only the note of a disk stops its volume, and that the command of the refusal goes on.
func damagedFiles(t *testing.T, c *native.Cluster) {
	b := c.Nodes[1]
	const note, record, verifies = "/var/lib/urbd/disks/r0.1.0", "/var/lib/urbd/scrub/r0/record.json", "/var/lib/urbd/verifies/r0.json"
	size := fmt.Sprintf("/var/lib/urbd/drbd-minor-%d.lkbd", native.Minor(1, 1))
	b.Run("sed", "-i", `s/"checksum"/"checksun"/`, note)
	hasDamaged(t, b, note)
	adm(b, "down r0")
	refused(t, b, "urbdadm up r0", "urbdadm accept-disk r0/0")
	adm(b, "accept-disk r0/0")
	adm(b, "down r0")
	b.Shell(fmt.Sprintf("mkdir -p /var/lib/urbd/verifies /run/urbd/notes/r0; mkfifo %s /run/urbd/handlers/r0.json; truncate -s 4G %s %s", verifies, record, size))
	adm(b, "up r0")
	servesMark(t, c, 1)
	hasDamaged(t, b, record, verifies, size)
}
