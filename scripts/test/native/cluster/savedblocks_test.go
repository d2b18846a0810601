package cluster

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// savedBlocks has one version repair a split brain. The other version then makes an image of the side that gave way,
// from the blocks that were saved. notesChecksum says that the first version notes a checksum of the volume.
func savedBlocks(t *testing.T, saves, reads version, notesChecksum bool) {
	const discarded, kept = 0x11, 0x22
	c, a, _ := two(t, native.Options{Program: saves.daemon})
	splitBrain(t, c, saves.adm, discarded, kept)
	file := keepSecondNode(t, c, saves.adm)
	bothDisksHold(t, c, kept)

	c.Each(func(n *native.Node) {
		n.Program = reads.daemon
		n.Restart()
	})
	c.InSync()
	build := []string{reads.adm, "split-brain-image", file, "/run/image"}
	if !notesChecksum {
		a.Fails(build...)
		build = append(build, "--force")
	}
	a.Run(build...)
	image, err := os.ReadFile(a.Root("/run/image"))
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.HasPrefix(image, filledBlock(discarded)) {
		t.Errorf("the image of %d bytes does not begin with the block that was given up", len(image))
	}
}

// splitBrain has the nodes of a pair fill their first block while they are apart, and then meet. adm fits their daemons.
func splitBrain(t *testing.T, c *native.Cluster, adm string, fills ...byte) {
	a, b := c.Nodes[0], c.Nodes[1]
	everywhere(c, "disconnect", r0)
	for i, n := range c.Nodes {
		n.Run("urbdadm", "primary", "--force", r0)
		if err := onFirstBlock(c, i, native.Write, filledBlock(fills[i])); err != nil {
			t.Fatal(err)
		}
		n.Run("urbdadm", "secondary", r0)
	}
	everywhere(c, "connect", r0)
	lab.Eventually(t, time.Minute, "the split brain", func() error {
		if report := a.Run(adm, "split-brain", r0); !strings.Contains(report, "r0: split brain.") {
			_, _ = b.Try("urbdadm", "connect", r0) // It may have found the split brain first, and hung up.
			return fmt.Errorf("%s", report)
		}
		return nil
	})
	a.Await("the end of the connection", func(s *native.Status) bool { return s.Peers[b.Name].State == "StandAlone" })
	b.Run("urbdadm", "disconnect", r0)
}

// keepSecondNode repairs the split brain of a pair with the tool adm, and returns the file of the saved blocks.
// The nodes have no ssh, so the tool asks for the command on the second one.
func keepSecondNode(t *testing.T, c *native.Cluster, adm string) (file string) {
	a, b := c.Nodes[0], c.Nodes[1]
	a.Shell("mkdir /run/bin; ln -s /bin/false /run/bin/ssh")
	repair := a.Start("repair", "sh", "-c", `PATH=/run/bin:$PATH exec "$0" split-brain r0 --keep "$1"`, adm, b.Name)
	repair.AwaitLog("Run on " + b.Name + ": urbdadm connect r0")
	b.Run("urbdadm", "connect", r0)
	repair.Done(time.Minute)
	found := regexp.MustCompile(`split-brain-image (\S+) IMAGE`).FindStringSubmatch(repair.Log())
	if found == nil {
		t.Fatalf("the repair names no saved blocks:\n%s", repair.Log())
	}
	return found[1]
}
