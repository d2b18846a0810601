package scenario

import (
	"path/filepath"
	"strings"
	"testing"
)

// A mounted file system is backed up from both nodes, loses its files, and gets them back through the block device.
func TestWrite_BackupAndRestore(t *testing.T) {
	tree, err := filepath.Abs(filepath.Join(repo, "control", "genl"))
	if err != nil {
		t.Fatal(err)
	}
	c := newPair(t, resource{sizeMB: 32, modules: []string{"ext4"}})
	folder := t.TempDir()
	c.a.adm("primary", "r0")
	c.a.Shell("mkfs.ext4 -q " + c.a.dev(0) + "; mkdir -p /mnt; mount " + c.a.dev(0) + " /mnt; cp -r " + tree + " /mnt/first; sync")
	t.Cleanup(func() { c.a.Try("umount", "/mnt") })
	c.a.adm("backup", "r0", folder)
	c.b.adm("backup", "r0", folder)
	c.a.Shell("cp -r " + tree + " /mnt/second; sync")
	if said := c.b.adm("backup", "r0", folder); strings.Contains(said, "Read everything") {
		t.Errorf("the second backup of a node has not used the noted changes: %s", said)
	}
	// The free space gets data, so that the restore has to write the state's zeroes too.
	c.a.Shell("rm -r /mnt/first /mnt/second; head -c 16M /dev/urandom >/mnt/junk; sync")

	if said := c.a.admFails("restore", "--yes", folder, "r0"); !strings.Contains(said.Stderr, "is in use") {
		t.Errorf("a restore below a mounted file system says: %s", said.Stderr)
	}
	c.a.Shell("umount /mnt")
	c.a.adm("restore", "--yes", folder, "r0")
	image := filepath.Join(t.TempDir(), "state.img")
	c.a.adm("restore", folder, image)
	c.a.adm("secondary", "r0")

	c.b.adm("primary", "r0")
	c.b.Shell("cmp " + image + " " + c.b.dev(0))
	c.b.Shell("mkdir -p /mnt; mount " + c.b.dev(0) + " /mnt; trap 'umount /mnt' EXIT; diff -r " + tree + " /mnt/first; diff -r " + tree + " /mnt/second")
	c.b.Shell("e2fsck -fn " + c.b.dev(0))
	c.sameData()
}
