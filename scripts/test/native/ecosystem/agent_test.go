//go:build ecosystem

package ecosystem

import (
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// Exit codes of an OCF agent.
const (
	success    = 0
	notRunning = 7
	promoted   = 8
)

func agent(action string) []string {
	return []string{"env", "OCF_RESOURCE_INSTANCE=drbd", "OCF_RESKEY_drbd_resource=" + native.Resource, "OCF_RESKEY_drbdconf=/etc/urbd.conf",
		"OCF_RESKEY_CRM_meta_notify=true", "OCF_RESKEY_CRM_meta_clone_max=2", "OCF_RESKEY_wfc_timeout=1", "/usr/lib/ocf/resource.d/linbit/drbd", action}
}

// Each action of ocf:linbit:drbd by itself. A Primary whose daemon is away does not pass for
// stopped: Pacemaker would promote the other node.
func TestAgent(t *testing.T) {
	n := pair(t, native.Options{}).Nodes[0]
	act := func(action string, want int) {
		t.Helper()
		if o, err := n.Exec(timeout, "", agent(action)...); err != nil || o.Status != want {
			t.Fatalf("%s: status %d, want %d: %v\n%s%s", action, o.Status, want, err, o.Stdout, o.Stderr)
		}
	}
	act("monitor", notRunning)
	act("start", success)
	act("monitor", success)
	act("promote", success)
	act("monitor", promoted)

	n.Kill()
	const timedOut = 124
	if o := n.Fails(append([]string{"timeout", "3"}, agent("monitor")...)...); o.Status != timedOut {
		t.Errorf("monitor without a daemon: status %d\n%s", o.Status, o.Stderr)
	}
	n.Boot()
	act("monitor", promoted)

	act("demote", success)
	act("monitor", success)
	act("stop", success)
	act("monitor", notRunning)
}
