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

// The main job: a mounted file system goes on through a cut link, and the peer has all of it when the Primary is lost.
//
//urbd:short
func TestWrite_CutLinkAndFailOver(t *testing.T) {
	c := newPair(t, resource{modules: []string{"ext4"}, sums: true})
	write := func(name string) string {
		return c.a.Shell("dd if=/dev/urandom of=/mnt/" + name + " bs=64k count=32 conv=fsync status=none; sync /mnt; md5sum /mnt/" + name)
	}
	c.a.adm("primary", "r0")
	c.a.Shell("mkfs.ext4 -q " + c.a.dev(0) + "; mkdir -p /mnt; mount " + c.a.dev(0) + " /mnt")
	want := write("1-replicated")

	c.b.Cut()
	want += write("2-resynchronised")
	c.each(func(h *host) { h.await("loss of the peer", lost) })
	c.b.Reconnect()
	c.inSync()
	want += write("3-replicated")

	c.a.Cut()
	c.b.await("loss of the Primary", lost)
	c.b.adm("primary", "--force", "r0")
	got := c.b.Shell("mkdir -p /mnt; mount " + c.b.dev(0) + " /mnt; md5sum /mnt/[0-9]*")
	if got != want {
		t.Errorf("the files differ after the fail-over:\n%swant\n%s", got, want)
	}
	c.b.Shell("umount /mnt; e2fsck -fn " + c.b.dev(0))
	c.a.Shell("umount /mnt")
}
