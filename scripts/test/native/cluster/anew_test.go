package cluster

import (
	"bytes"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// In these tests an administrator deliberately makes all disks lose the generation that the votes name. The cluster has
// to go on without "primary --force".

// The resource is made anew under its old name. All nodes still have their votes.
func TestAnew_NewMetaDataOnAllDisks(t *testing.T) {
	for name, bringUp := range map[string]func(*native.Cluster){
		"clear-bitmap": func(c *native.Cluster) {
			everywhere(c, "up", r0)
			disksAre(c, 0, "Inconsistent", "Inconsistent", "Diskless")
			c.Nodes[1].Run("urbdadm", "new-current-uuid", "--clear-bitmap", r0+"/0")
		},
		"day 0": func(c *native.Cluster) { // LINSTOR does this for thin disks.
			for i, n := range c.WithDisk() {
				for id := range c.Nodes {
					n.Run("urbdmeta", "--force", "--node-id", fmt.Sprint(id), fmt.Sprint(native.Minor(i, 0)), "v09", n.Disk(0).Path,
						"internal", "set-gi", "1A2B3C4D5E6F7080::::1:1")
				}
			}
			everywhere(c, "up", r0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, _, _, _ := withTieBreaker(t, native.Options{More: majority})
			promiseIs(t, c, "urbd")
			writeInNewGeneration(t, c, 0x11)
			takeAllDown(c)
			for _, n := range c.WithDisk() {
				n.Run("urbdadm", "create-md", "--force", r0)
			}
			bringUp(c)
			goesOnUnderRecord(t, c, 0x11)
		})
	}
}

// Both disks are rolled back to snapshots of an earlier generation than the one in the votes.
func TestAnew_AllDisksRolledBack(t *testing.T) {
	for name, isRunning := range map[string]bool{"snapshots of running nodes": true, "snapshots of stopped nodes": false} {
		t.Run(name, func(t *testing.T) {
			c, a, _, _ := withTieBreaker(t, native.Options{More: majority})
			promiseIs(t, c, "urbd")
			if err := promoteAndWrite(c, 0, 0x11); err != nil {
				t.Fatal(err)
			}
			if isRunning {
				a.Run("urbdadm", "suspend-io", r0)
			} else {
				takeAllDown(c)
			}
			dir := t.TempDir()
			for _, n := range c.WithDisk() {
				n.Run("dd", "if="+n.Disk(0).Path, "of="+filepath.Join(dir, n.Name), "bs=1M", "iflag=direct")
			}
			if isRunning {
				a.Run("urbdadm", "resume-io", r0)
			} else {
				everywhere(c, "up", r0)
				c.InSync()
			}
			writeInNewGeneration(t, c, 0x22)
			takeAllDown(c)
			for _, n := range c.WithDisk() {
				n.Run("dd", "if="+filepath.Join(dir, n.Name), "of="+n.Disk(0).Path, "bs=1M", "oflag=direct", "conv=fsync")
			}
			everywhere(c, "up", r0)
			goesOnUnderRecord(t, c, 0x11)
		})
	}
}

// writeInNewGeneration has alpha fill the first block while beta's disk is away, and waits until beta has the block too.
func writeInNewGeneration(t *testing.T, c *native.Cluster, fill byte) {
	t.Helper()
	c.Nodes[1].Run("urbdadm", "detach", r0)
	lab.Eventually(t, time.Minute, "a write without beta", func() error { return promoteAndWrite(c, 0, fill) })
	c.Nodes[1].Run("urbdadm", "attach", r0)
	bothDisksHold(t, c, fill)
}

// takeAllDown stops the resource on all nodes. Only the first one may be Primary.
func takeAllDown(c *native.Cluster) {
	c.Nodes[0].Run("urbdadm", "secondary", r0)
	for _, n := range c.Nodes {
		n.Run("urbdadm", "down", r0)
	}
}

// goesOnUnderRecord checks that beta is promoted without force, reads want, and writes under a record.
func goesOnUnderRecord(t *testing.T, c *native.Cluster, want byte) {
	t.Helper()
	c.InSync()
	lab.Eventually(t, 30*time.Second, "beta's promotion", func() error {
		_, err := c.Nodes[1].Try("urbdadm", "primary", r0)
		return err
	})
	block := make([]byte, 4096)
	if err := onFirstBlock(c, 1, native.Read, block); err != nil || !bytes.Equal(block, filledBlock(want)) {
		t.Fatalf("beta reads %#x, want %#x: %v", block[0], want, err)
	}
	promiseIs(t, c, "urbd")
	if err := onFirstBlock(c, 1, native.Write, filledBlock(0x77)); err != nil {
		t.Fatal(err)
	}
	bothDisksHold(t, c, 0x77)
}
