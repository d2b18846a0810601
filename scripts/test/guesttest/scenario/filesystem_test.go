package scenario

import (
	"path/filepath"
	"testing"
)

// A file system is made and filled on one node and read on the other.
func TestWrite_FileSystemsFailOver(t *testing.T) {
	tree, err := filepath.Abs(filepath.Join(repo, "control"))
	if err != nil {
		t.Fatal(err)
	}
	c := newPair(t, resource{sizeMB: 320, modules: []string{"ext4", "xfs", "btrfs"}}) // the least that xfs takes
	from, to := c.a, c.b
	for fs, check := range map[string]string{"ext4": "e2fsck -fn ", "xfs": "xfs_repair -n ", "btrfs": "btrfs check "} {
		from.adm("primary", "r0")
		from.Shell("wipefs -qa " + from.dev(0) + "; mkfs." + fs + " -q " + from.dev(0) + "; mkdir -p /mnt; mount " + from.dev(0) +
			" /mnt; cp -r " + tree + " /mnt/tree; sync; rm -r /mnt/tree/config; cp -r " + tree + "/config /mnt/tree; umount /mnt")
		from.adm("secondary", "r0")
		to.adm("primary", "r0")
		to.Shell("mkdir -p /mnt; mount " + to.dev(0) + " /mnt; diff -r " + tree + " /mnt/tree; fstrim /mnt; umount /mnt; " + check + to.dev(0))
		c.sameData()
		from, to = to, from
	}
}
