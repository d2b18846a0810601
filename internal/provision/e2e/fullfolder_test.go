package e2e

import (
	"strings"
	"testing"
)

func TestRollback_RefusedOnAFullFolderLeavesNoSnapshot(t *testing.T) {
	c := freshMachines(t, "alpha", "beta")
	alpha := c.Nodes[0]
	alpha.Shell("mount -t tmpfs own /var/backups; mkdir -p /var/lib/urbd; mount -t tmpfs -o size=1M own /var/lib/urbd")
	alpha.Shell("urbdadm init demo alpha:/dev/sdb beta:/dev/sdb --yes; urbdadm snapshot demo first --to /var/backups/demo")
	write(t, alpha, 1, 0, noise(1, mib))
	alpha.Fails("dd", "if=/dev/zero", "of=/var/lib/urbd/filler")

	said := alpha.Fails("urbdadm", "rollback", "demo", "first", "--yes").Stderr
	expectText(t, said, "its record of the restore", "Nothing was changed")
	if strings.Contains(said, "warning") {
		t.Errorf("the refusal comes with a warning:\n%s", said)
	}
	alpha.Run("rm", "/var/lib/urbd/filler")
	if list := alpha.Run("urbdadm", "snapshot", "demo", "--list"); strings.Contains(list, "before-rollback") {
		t.Errorf("the rollback has left a snapshot:\n%s", list)
	}
}
