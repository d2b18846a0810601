//go:build ecosystem

package ecosystem

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/guesttest/lab"
	"github.com/urbd/urbd/scripts/native"
)

const patience = 2 * time.Minute

const corosync = `totem {
version: 2
cluster_name: test
token: 5000
}
system {
sched_rr: no
move_to_root_cgroup: no
allow_knet_handle_fallback: yes
}
logging {
to_stderr: yes
to_syslog: no
}
quorum {
provider: corosync_votequorum
two_node: 1
}
nodelist {
node {
name: alpha
nodeid: 1
ring0_addr: ${alpha.addr}
}
node {
name: beta
nodeid: 2
ring0_addr: ${beta.addr}
}
}
`

const clone = `<clone id="data">
<meta_attributes id="meta">
<nvpair id="promotable" name="promotable" value="true"/>
<nvpair id="notify" name="notify" value="true"/>
</meta_attributes>
<primitive id="drbd" class="ocf" provider="linbit" type="drbd">
<instance_attributes id="parameters">
<nvpair id="resource" name="drbd_resource" value="r0"/>
<nvpair id="conf" name="drbdconf" value="/etc/urbd.conf"/>
</instance_attributes>
<operations>
<op id="start" name="start" interval="0" timeout="120"/>
<op id="primary" name="monitor" role="Promoted" interval="2" timeout="120"/>
<op id="secondary" name="monitor" role="Unpromoted" interval="3" timeout="120"/>
</operations>
</primitive>
</clone>`

const fencing = `handlers { fence-peer "/usr/lib/drbd/crm-fence-peer.9.sh --timeout 10 --unreachable-peer-is-outdated";
	unfence-peer "/usr/lib/drbd/crm-unfence-peer.9.sh"; }`

// Pacemaker starts the resource, moves it, fences a peer that lacks data, and goes on after a
// crash of the Primary. No action of the agent fails.
func TestPacemaker(t *testing.T) {
	c := pair(t, native.Options{Net: "fencing resource-only;", More: fencing})
	a, b := c.Nodes[0], c.Nodes[1]
	c.Each(func(n *native.Node) {
		n.WriteFile("/etc/corosync/corosync.conf", c.Expand(corosync))
		n.StartDaemon(patience, "corosync", "corosync", "-f")
		n.Start("pacemaker", "pacemakerd", "-V")
	})
	says(t, a, "Online: [ alpha beta ]", true, "crm_mon", "-1")
	a.Run("crm_attribute", "--name", "stonith-enabled", "--update", "false")
	a.Run("cibadmin", "--create", "--scope", "resources", "--xml-text", clone)
	for _, move := range [][2]*native.Node{{a, b}, {b, a}} {
		a.Run("crm_resource", "--resource", "data", "--ban", "--promoted", "--node", move[0].Name)
		says(t, a, "Promoted: [ "+move[1].Name+" ]", true, "crm_mon", "-1")
		a.Run("crm_resource", "--resource", "data", "--clear")
		c.InSync()
	}

	b.Run("urbdadm", "disconnect", "--force", native.Resource)
	says(t, a, "drbd-fence-by-handler", true, "cibadmin", "--query", "--scope", "constraints")
	written := bytes.Repeat([]byte("urbd"), 1024)
	do(t, c, 0, native.Write, written)
	b.Run("urbdadm", "connect", native.Resource)
	c.InSync()
	says(t, b, "drbd-fence-by-handler", false, "cibadmin", "--query", "--scope", "constraints")
	says(t, b, "Failed", false, "crm_mon", "-1")

	a.Cut()
	a.Kill()
	says(t, b, "Promoted: [ beta ]", true, "crm_mon", "-1")
	read := make([]byte, len(written))
	if do(t, c, 1, native.Read, read); !bytes.Equal(read, written) {
		t.Errorf("after the fail-over: %.16q", read)
	}
	b.Run("crm_resource", "--resource", "data", "--meta", "--set-parameter", "target-role", "--parameter-value", "Stopped")
	says(t, b, native.Resource, false, "urbdsetup", "status")
	says(t, b, "Failed", false, "crm_mon", "-1")
}

// says waits until a command succeeds, and prints a text or does not.
func says(t *testing.T, n *native.Node, text string, want bool, command ...string) {
	t.Helper()
	lab.Eventually(t, patience, fmt.Sprintf("%s says %q: %v", command[0], text, want), func() error {
		out, err := n.Try(command...)
		if err == nil && strings.Contains(out, text) != want {
			return fmt.Errorf("it says\n%s", out)
		}
		return err
	})
}

func do(t *testing.T, c *native.Cluster, node int, command uint16, data []byte) {
	t.Helper()
	client, err := native.Dial(c.Nodes[node].Socket(native.Minor(node, 0)))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.Do(command, 0, 0, data); err != nil {
		t.Fatal(err)
	}
}
