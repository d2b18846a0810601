//go:build ecosystem

package ecosystem

import (
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

const fencing = `handlers { fence-peer "/usr/lib/drbd/crm-fence-peer.9.sh --timeout 10 --unreachable-peer-is-outdated";
	unfence-peer "/usr/lib/drbd/crm-unfence-peer.9.sh"; }`

// Pacemaker starts the resource, moves it, fences a peer that lacks data, and goes on after a
// crash of the Primary. No action of the agent fails.
func TestPacemaker(t *testing.T) {
	c := pair(t, native.Options{Net: "fencing resource-only;", More: fencing})
	a, b := c.Nodes[0], c.Nodes[1]
	c.Each(func(n *native.Node) {
		n.WriteFile("/etc/corosync/corosync.conf", c.Expand(n.Run("cat", inTree(t, "testdata/ecosystem/corosync.conf"))))
		n.StartDaemon(timeout, "corosync", "corosync", "-f")
		n.Start("pacemaker", "pacemakerd", "-V")
	})
	says(t, a, "Online: [ alpha beta ]", true, "crm_mon", "-1")
	a.Run("crm_attribute", "--name", "stonith-enabled", "--update", "false")
	a.Run("cibadmin", "--create", "--scope", "resources", "--xml-file", inTree(t, "testdata/ecosystem/clone.xml"))
	for _, move := range [][2]*native.Node{{a, b}, {b, a}} {
		a.Run("crm_resource", "--resource", "data", "--ban", "--promoted", "--node", move[0].Name)
		says(t, a, "Promoted: [ "+move[1].Name+" ]", true, "crm_mon", "-1")
		a.Run("crm_resource", "--resource", "data", "--clear")
		c.InSync()
	}

	b.Run("urbdadm", "disconnect", "--force", native.Resource)
	says(t, a, "drbd-fence-by-handler", true, "cibadmin", "--query", "--scope", "constraints")
	write(t, a, native.Minor(0, 0), 0, "fenced")
	b.Run("urbdadm", "connect", native.Resource)
	c.InSync()
	says(t, b, "drbd-fence-by-handler", false, "cibadmin", "--query", "--scope", "constraints")
	says(t, b, "Failed", false, "crm_mon", "-1")

	a.Cut()
	a.Kill()
	says(t, b, "Promoted: [ beta ]", true, "crm_mon", "-1")
	holds(t, b, native.Minor(1, 0), 0, "fenced")
	b.Run("crm_resource", "--resource", "data", "--meta", "--set-parameter", "target-role", "--parameter-value", "Stopped")
	says(t, b, native.Resource, false, "urbdsetup", "status")
	says(t, b, "Failed", false, "crm_mon", "-1")
}

// pair is two nodes with equal disks, whose resource is down.
func pair(t *testing.T, o native.Options) *native.Cluster {
	t.Helper()
	o.More += "options { auto-promote no; }"
	c := cluster(t, o)
	for _, n := range c.Nodes {
		n.Run("bash", inTree(t, "testdata/ecosystem/pacemaker-dirs.sh"))
		n.Run("urbdadm", "down", native.Resource)
	}
	return c
}
