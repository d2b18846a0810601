//go:build ecosystem

package scenario

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A container without hostPID has urbd as its process 1, and sees none of the users of its devices. The
// daemon is upgraded and replaced below a file system, and is not demoted under a user.
func TestEcosystem_ContainerWithOwnPIDs(t *testing.T) {
	c := newCluster(t, resource{modules: []string{"ext4"}, disk: briskResync})
	a := c.a
	b := newBundle(t, a)
	spec := filepath.Join(b.dir, "config.json")
	writeFile(t, spec, strings.Replace(readFile(t, spec), `"namespaces":[`, `"namespaces":[{"type":"pid"},`, 1))
	a.daemon.Kill()
	b.start()
	t.Cleanup(func() { // This has to come before the bundle goes.
		a.clear()
		a.Try("runc", "delete", "--force", "urbd")
		a.daemon.Wait(time.Minute)
	})
	a.watch()
	c.up()
	a.adm("primary", "r0")
	name := fmt.Sprint("/dev/drbd", a.minors[0])
	a.Shell("mkfs.ext4 -q " + name + "; mkdir -p /mnt; mount " + name + " /mnt; truncate -s 16M /mnt/file")
	for _, replace := range []func(){
		func() { a.Run("runc", "exec", "urbd", "/usr/sbin/urbd", "upgrade") },
		func() { b.end("KILL"); b.start() },
	} {
		load := a.load(2*time.Second, "/mnt/file")
		c.underLoad()
		replace()
		load.Done(time.Minute)
	}
	a.isHeldOpen("secondary")
	a.Shell("umount /mnt; e2fsck -fn " + name)

	user := a.inContainer("exec 3</dev/xvda")
	a.isHeldOpen("secondary")
	a.isHeldOpen("down")
	user.Kill()
	a.watch()
	c.sameData()
	a.adm("down", "r0")
}

// linstor-csi runs "blockdev --setrw". A Secondary whose peer is Primary takes no write after that either.
func TestEcosystem_SetReadWrite(t *testing.T) {
	c := newPair(t, resource{})
	c.a.adm("primary", "r0")
	c.b.readOnly(true)
	c.b.Run("blockdev", "--setrw", c.b.dev(0))
	c.b.Fails("dd", "if=/dev/urandom", "of="+c.b.dev(0), "bs=4096", "count=1", "conv=fsync")
	c.b.logged(0, "writes were refused")
	c.b.is("Secondary")
	c.sameData()
}
