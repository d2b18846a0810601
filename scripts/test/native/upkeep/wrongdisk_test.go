package upkeep

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// mark is where these tests write. No sample that is merely spread over the disk would find it.
const mark = 5<<20 + 12<<10

// writeMark has alpha write one block of a byte.
func writeMark(t *testing.T, a *native.Node, fill byte) {
	t.Helper()
	onVolume(t, a, native.Minor(0, 0), native.Write, bytes.Repeat([]byte{fill}, 4096))
}

func onVolume(t *testing.T, n *native.Node, minor int, command uint16, block []byte) {
	t.Helper()
	adm(n, "primary r0")
	volume, err := native.Dial(n.Socket(minor))
	if err != nil {
		t.Fatal(err)
	}
	if err := volume.Do(command, 0, mark, block); err != nil {
		t.Fatal(err)
	}
	volume.Close()
	adm(n, "secondary r0")
}

// servesMark checks what beta reads after a fail-over.
func servesMark(t *testing.T, c *native.Cluster, fill byte) {
	t.Helper()
	c.InSync()
	block := make([]byte, 4096)
	onVolume(t, c.Nodes[1], native.Minor(1, 0), native.Read, block)
	if block[0] != fill {
		t.Fatalf("beta serves %#x, and %#x was written", block[0], fill)
	}
}

// withExternalMeta returns a pair whose second disks have the meta data, and a function that gives beta another data disk.
func withExternalMeta(t *testing.T) (c *native.Cluster, use func(path string)) {
	c = native.New(t, native.Options{DiskMB: diskMB, Spare: 2, Disk: fastResync, Down: true})
	for _, n := range c.Nodes {
		adm(n, "wipe-md --force r0")
		configure(t, n, n.Disk(0).Path+"; meta-disk internal;", n.Disk(0).Path+"; meta-disk "+n.Disk(1).Path+";")
		adm(n, "create-md r0")
		adm(n, "up r0")
	}
	c.Nodes[0].Await("the peer", (*native.Status).Met)
	adm(c.Nodes[0], "new-current-uuid --clear-bitmap r0/0")
	c.InSync()
	b := c.Nodes[1]
	current := b.Disk(0).Path
	return c, func(path string) {
		t.Helper()
		configure(t, b, "disk "+current+";", "disk "+path+";")
		current = path
	}
}

func copyDisk(n *native.Node, from, to string) {
	n.Run("dd", "if="+from, "of="+to, "bs=1M", "conv=fsync")
}

var waysOn = []string{"urbdadm accept-disk r0/0", "urbdadm create-md r0/0"}

func TestOtherDataDiskIsRefused(t *testing.T) {
	c, use := withExternalMeta(t)
	a, b := c.Nodes[0], c.Nodes[1]
	own, empty := b.Disk(0).Path, b.Disk(2).Path
	writeMark(t, a, 1)
	adm(b, "down r0")
	copyDisk(b, own, "/run/earlier")
	adm(b, "up r0")
	c.InSync()
	writeMark(t, a, 2)

	use(empty)
	refused(t, b, "urbdadm adjust r0", waysOn...)
	use(own)
	adm(b, "adjust r0")
	servesMark(t, c, 2)

	adm(b, "down r0")
	b.Shell(fmt.Sprintf("head -c %dM /dev/urandom >/run/foreign", diskMB))
	for path, why := range map[string]string{empty: "it is empty", "/run/foreign": "it has other data", "/run/earlier": "it has other data"} {
		use(path)
		refused(t, b, "urbdadm up r0", append(waysOn, why)...)
	}

	// A crash leaves no samples. The next daemon goes on without the disk that has taken the name.
	b.Run("ln", "-s", own, "/run/name")
	use("/run/name")
	adm(b, "adjust r0")
	servesMark(t, c, 2)
	b.Kill()
	b.Run("ln", "-sf", empty, "/run/name")
	b.Boot()
	b.Await("no disk", func(s *native.Status) bool { return s.Connected() && s.Disks["0"] == "Diskless" })
	refused(t, b, "urbdadm attach r0", waysOn...)

	adm(b, "create-md --force r0")
	adm(b, "attach r0")
	servesMark(t, c, 2)

	// The disk keeps its identity, and loses its data.
	adm(b, "down r0")
	b.Run("dd", "if=/dev/zero", "of="+empty, "bs=1M", fmt.Sprint("count=", diskMB), "conv=fsync")
	refused(t, b, "urbdadm up r0", "it is empty")
}

func TestSameDataAttach(t *testing.T) {
	c, use := withExternalMeta(t)
	a, b := c.Nodes[0], c.Nodes[1]
	again := func(fill byte) {
		t.Helper()
		adm(b, "adjust r0")
		servesMark(t, c, fill)
	}
	writeMark(t, a, 1)

	t.Log("a clone, which is larger")
	adm(b, "down r0")
	copyDisk(b, b.Disk(0).Path, "/run/clone")
	b.Run("truncate", "-s", "+1M", "/run/clone")
	use("/run/clone")
	again(1)

	t.Log("a crash, an upgrade, and a new name after a crash")
	b.Kill()
	b.Boot()
	again(1)
	b.Upgrade()
	again(1)
	b.Kill()
	b.Run("mv", "/run/clone", "/run/renamed")
	use("/run/renamed")
	b.Boot()
	again(1)

	t.Log("snapshots of both disks from before the first write in a block, restored in place")
	c.Each(func(n *native.Node) { adm(n, "down r0") })
	disks := map[*native.Node][]string{a: {a.Disk(0).Path, a.Disk(1).Path}, b: {"/run/renamed", b.Disk(1).Path}}
	c.Each(func(n *native.Node) { adm(n, "up r0") })
	c.InSync()
	writeMark(t, a, 0)
	for n, paths := range disks {
		copyDisk(n, paths[0], "/run/data")
		copyDisk(n, paths[1], "/run/meta")
	}
	writeMark(t, a, 2)
	c.Each(func(n *native.Node) { adm(n, "down r0") })
	for n, paths := range disks {
		copyDisk(n, "/run/data", paths[0])
		copyDisk(n, "/run/meta", paths[1])
	}
	adm(a, "up r0")
	again(0)

	t.Log("a clone after a crash, on the word of the administrator, with notes that cannot be written")
	writeMark(t, a, 3)
	b.Kill()
	copyDisk(b, "/run/renamed", "/run/rescued")
	b.Run("rm", "/run/renamed")
	b.Run("mount", "--bind", "-o", "ro", "/var/lib/urbd", "/var/lib/urbd")
	b.Boot()
	use("/run/rescued")
	refused(t, b, "urbdadm adjust r0", waysOn...)
	adm(b, "accept-disk r0")
	use(b.Disk(2).Path)
	refused(t, b, "urbdadm adjust r0", waysOn...)
	use("/run/rescued")
	again(3)
	adm(b, "down r0")
	again(3)
}

func TestDiskOfAnotherVolumeIsRefused(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha"}, DiskMB: diskMB, Volumes: 2, Spare: 1})
	a := c.Nodes[0]
	first, second, spare := a.Disk(0).Path, a.Disk(1).Path, a.Disk(2).Path
	resource := func(name string, minor int, disks ...string) (text string) {
		for i, disk := range disks {
			text += fmt.Sprintf("volume %d { device minor %d; disk %s; meta-disk internal; }\n", i, minor+i, disk)
		}
		return fmt.Sprintf("resource %s { on alpha { node-id 0; address %s:%d;\n%s} }\n", name, c.Expand("${alpha.addr}"), 7000+minor, text)
	}
	use := func(resources ...string) {
		adm(a, "down all")
		a.WriteFile("/etc/urbd.conf", strings.Join(resources, ""))
	}
	use(resource("r0", 10, second, first))
	refused(t, a, "urbdadm up r0", append(waysOn, "knows it as the disk of r0/1")...)
	use(resource("r0", 10, first), resource("other", 20, second))
	refused(t, a, "urbdadm up other", "knows it as the disk of r0/1", "urbdadm accept-disk other/0")

	t.Log("a snapshot for a new resource, which is known as that resource's from then on")
	use(resource("r0", 10, first, second), resource("other", 20, spare))
	copyDisk(a, first, spare)
	adm(a, "up other")
	adm(a, "up r0")
	a.Run("urbdsetup", "detach", "20")
	refused(t, a, "urbdsetup attach 20 "+first+" "+first+" internal", "it is attached to r0/0")
	use(resource("r0", 10, spare, second))
	refused(t, a, "urbdadm up r0", "knows it as the disk of other/0")

	t.Log("new names, in the daemon and in the configuration")
	use(resource("r0", 10, first, second))
	adm(a, "up r0")
	a.Run("urbdsetup", "rename-resource", "r0", "r1")
	a.Run("urbdsetup", "down", "r1")
	use(resource("r1", 30, first, second))
	adm(a, "up r1")
	use(resource("r2", 30, first, second))
	adm(a, "up r2")

	t.Log("the administrator's word, and new meta data")
	use(resource("r2", 30, second, first))
	refused(t, a, "urbdadm up r2", "knows it as the disk of r2/1")
	adm(a, "accept-disk r2")
	adm(a, "up r2")
	use(resource("r3", 40, first, second))
	adm(a, "create-md --force r3")
	adm(a, "up r3")
}
