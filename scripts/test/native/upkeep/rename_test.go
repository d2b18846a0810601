package upkeep

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// The node has no peer that could tell it of the restore.
func TestUnfinishedRestoreStaysWithItsDisk(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha"}, DiskMB: 16, Spare: 1})
	a, folder := c.Nodes[0], t.TempDir()+"/backups"
	half, spare := a.Disk(0).Path, a.Disk(1).Path
	resource := func(name string, minor int, disk string) string {
		return fmt.Sprintf("resource %s { on alpha { node-id 0; address %s:%d; device minor %d; disk %s; meta-disk internal; } }\n",
			name, c.Expand("${alpha.addr}"), 7000+minor, minor, disk)
	}
	use := func(resources ...string) {
		adm(a, "down all")
		a.WriteFile("/etc/urbd.conf", strings.Join(resources, ""))
	}
	expectGuard := func(name string) {
		t.Helper()
		adm(a, "up "+name)
		refused(t, a, "urbdadm health "+name, "has not ended")
		refused(t, a, "urbdadm backup "+name+" "+folder+"-half", "has only a part")
	}
	minor := native.Minor(0, 0)
	adm(a, "primary --force r0")
	volume, err := native.Dial(a.Socket(minor))
	if err != nil {
		t.Fatal(err)
	}
	for at := int64(0); at < 8<<20; at += 1 << 20 {
		if err := volume.Do(native.Write, 0, at, bytes.Repeat([]byte{7}, 1<<20)); err != nil {
			t.Fatal(err)
		}
	}
	volume.Close()
	adm(a, "backup r0 "+folder)
	a.Fails("strace", "-f", "-e", "trace=writev", "-e", "inject=writev:signal=KILL:when=2", "urbdadm", "restore", folder, "r0", "--yes")

	t.Log("a new name in the configuration")
	use(resource("r1", minor, half))
	expectGuard("r1")

	t.Log("a new name in the daemon, which the configuration does not get")
	a.Run("urbdsetup", "rename-resource", "r1", "forgotten")
	a.Run("urbdsetup", "down", "forgotten")
	expectGuard("r1")

	t.Log("a new resource takes the name, and comes up first")
	use(resource("r1", 20, spare), resource("r2", minor, half))
	a.Shell("mkdir -p /var/lib/urbd/scrub/r1; echo saved >/var/lib/urbd/scrub/r1/blocks")
	adm(a, "create-md --force r1")
	adm(a, "up r1")
	a.Shell("test ! -e /var/lib/urbd/scrub/r1/blocks")
	refused(t, a, "urbdadm health", "has no resource r1~")
	expectGuard("r2")
	a.Shell("grep saved /var/lib/urbd/scrub/r2/blocks")

	t.Log("a new name together with a new minor is no rename")
	use(resource("r3", 30, half))
	refused(t, a, "urbdadm up r3", "knows it as the disk of r2/0")
	adm(a, "accept-disk r3")
	refused(t, a, "urbdadm adjust r3", "r2, whose restore has not ended")
	use(resource("r2", minor, half))
	expectGuard("r2")
}
