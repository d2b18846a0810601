package upkeep

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// The node has no peer that could tell it of the restore.
func TestUnfinishedRestoreStaysWithItsDisk(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha"}, DiskMB: 16, Spare: 2})
	a, folder := c.Nodes[0], t.TempDir()+"/backups"
	half, spare, third := a.Disk(0).Path, a.Disk(1).Path, a.Disk(2).Path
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

	if plan := a.Run("urbdadm", "destroy", "r0", "--dry-run"); !strings.Contains(plan, "a mix of old and restored blocks") {
		t.Errorf("the plan of destroy hides the restore:\n%s", plan)
	}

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

	t.Log("the administrator's word for a copy of the disk")
	use(resource("r2", minor, third))
	copyDisk(a, half, third)
	adm(a, "accept-disk r2")
	expectGuard("r2")

	t.Log("the administrator's word after the note of the disk was damaged")
	use(resource("r2", minor, third))
	a.Shell("echo damaged >/var/lib/urbd/disks/r2.0.0")
	adm(a, "accept-disk r2")
	expectGuard("r2")

	t.Log("new meta data give the half-restored data up, for good")
	adm(a, "down r2")
	adm(a, "create-md --force r2")
	adm(a, "up r2")
	adm(a, "primary --force r2")
	use(resource("r2", minor, half))
	copyDisk(a, third, half)
	adm(a, "accept-disk r2")
	adm(a, "up r2")
	adm(a, "backup r2 "+folder+"-new")
}

func TestVoteOfADisklessNodeFollowsARename(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, Diskless: []string{"gamma"}, DiskMB: 16,
		More: "options { quorum majority; }"})
	alpha, beta, gamma := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	adm(alpha, "primary r0")
	lab.Eventually(t, time.Minute, "the vote of gamma", func() error {
		if lineage := gamma.Lineage(); lineage == 0 || lineage != alpha.Lineage() || lineage != beta.Lineage() {
			return errors.New("the nodes have not stored one record")
		}
		return nil
	})
	gamma.Run("urbdsetup", "rename-resource", "r0", "r1")
	writeMark(t, alpha, 1)
	adm(beta, "down r0")
	adm(alpha, "down r0")
	gamma.Run("urbdsetup", "down", "r1")

	// No peer is up that could tell gamma of the record, or admit it again.
	configure(t, gamma, "resource r0", "resource r1")
	adm(gamma, "up r1")
	if status := adm(gamma, "status --json r1"); !strings.Contains(status, `"promise": "urbd"`) {
		t.Errorf("gamma has lost its vote:\n%s", status)
	}
	gamma.Shell("test ! -e " + native.VotesDir)
}
