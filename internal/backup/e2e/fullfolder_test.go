package e2e

import (
	"bytes"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

func TestRestore_RefusedUnlessEachDiskStoresItsRecord(t *testing.T) {
	c, folder := native.New(t, native.Options{DiskMB: 8}), t.TempDir()+"/r0"
	alpha, beta := c.Nodes[0], c.Nodes[1]
	alpha.Run("urbdadm", "primary", r0)
	write(t, c, 0, 0, noise(0, mib))
	adm(t, alpha, "", "backup r0 "+folder, 0)
	old := contentOf(t, c, 0)
	write(t, c, 0, 0, noise(1, mib))
	present := contentOf(t, c, 0)

	const (
		// The daemon's own look at its folder does not find this fault, so only the write of the record does.
		breakRecord = "mkdir -p /var/lib/urbd/restore; mount -t tmpfs -o ro none /var/lib/urbd/restore"
		breakFolder = "mount --bind /var/lib/urbd /var/lib/urbd; mount -o remount,bind,ro /var/lib/urbd"
	)
	for _, fault := range []struct {
		node                  *native.Node
		cause, repair, reason string
	}{
		{beta, breakRecord, "umount /var/lib/urbd/restore", "beta cannot store its record of the restore: read-only file system"},
		{alpha, breakRecord, "umount /var/lib/urbd/restore", "this node cannot store its record of the restore: "},
		{beta, breakFolder, "umount -l /var/lib/urbd", "store its record of the restore"},
		{alpha, breakFolder, "umount -l /var/lib/urbd", "this node could not store its record of the restore"},
	} {
		fault.node.Shell(fault.cause)
		out, err := alpha.Exec(timeout, "", "urbdadm", "restore", folder, r0, "--yes")
		check(t, err)
		if out.Status == 0 || !strings.Contains(out.Stderr, fault.reason) || strings.Contains(out.Stderr, "warning") {
			t.Fatalf("after %q on %s, the restore gives %+v", fault.cause, fault.node.Name, out)
		}
		if !bytes.Equal(contentOf(t, c, 0), present) {
			t.Fatal("a restore that was refused has changed the volume")
		}
		fault.node.Shell(fault.repair)
	}
	adm(t, alpha, "", "restore "+folder+" r0 --yes", 0)
	if !bytes.Equal(contentOf(t, c, 0), old) {
		t.Fatal("the volume does not have the state")
	}
}
