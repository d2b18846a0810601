package e2e

import (
	"bytes"
	"testing"
)

func TestGrowth_ZeroesTheSpareRoomOfKeptData(t *testing.T) {
	c := freshMachines(t, "alpha", "beta")
	alpha, beta := c.Nodes[0], c.Nodes[1]
	const nodes = "alpha:/dev/sdb beta:/dev/sdb"
	alpha.Disk(0).Grow(64, 'Z')
	alpha.Run("mkfs.ext4", "-q", "-E", "nodiscard", "/dev/sdb", "16M")
	alpha.Run(initCommand("demo " + nodes + " --keep-data alpha --yes")...)
	alpha.Shell("urbdadm wait-sync demo && urbdadm down demo && urbdadm up demo && urbdadm wait-connect demo && urbdadm primary demo")
	expectEqual(t, "the room of alpha that the volume does not use", stored(t, alpha.Disk(0), 63*mib)[33*mib:], bytes.Repeat([]byte{'Z'}, 30*mib))

	beta.Disk(0).Grow(64, 'Y')
	said := alpha.Run("sh", "-c", "urbdadm apply demo "+nodes+" --yes")
	expectText(t, said, "All disks fill the new space with zeroes", "The volume has grown")
	if bytes.Contains([]byte(said), []byte("not zeroed")) {
		t.Errorf("the plan warns without a cause:\n%s", said)
	}
	for _, n := range c.Nodes {
		expectEqual(t, "the new space of "+n.Name, stored(t, n.Disk(0), 63*mib)[32*mib:], make([]byte, 31*mib))
	}
}
