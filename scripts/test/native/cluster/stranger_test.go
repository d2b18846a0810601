package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

const (
	nodeKey    = "/var/lib/urbd/node-key.json"
	knownPeers = "/var/lib/urbd/peers/" + r0 + ".json"
)

func awaitHealthSays(t *testing.T, n *native.Node, words string) {
	t.Helper()
	lab.Eventually(t, time.Minute, n.Name+": "+words, func() error {
		if text := strings.Join(strings.Fields(healthText(n)), " "); !strings.Contains(text, words) {
			return fmt.Errorf("%s", text)
		}
		return nil
	})
}

// awaitRemembered waits until each node has stored the keys of all the others.
func awaitRemembered(t *testing.T, c *native.Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		lab.Eventually(t, time.Minute, n.Name+": the keys of its peers", func() error {
			if text, _ := n.Try("cat", knownPeers); strings.Count(text, `"key"`) != len(c.Nodes)-1 {
				return fmt.Errorf("%s", text)
			}
			return nil
		})
	}
}

// beta's machine plays a stranger, a successor and the retired node in turn. They differ only in their keys.
func TestStrangerIsRefused(t *testing.T) {
	for name, net := range map[string]string{"no secret": "", "secret": checkedSecret} {
		t.Run(name, func(t *testing.T) {
			c, a, b := two(t, native.Options{Net: net, LastingVotes: true})
			bootAfter := func(n *native.Node, script string) {
				n.Run("urbdadm", "down", r0)
				n.Kill()
				n.Shell(script)
				reboot(t, n)
			}
			isRefused := func(why string) {
				t.Helper()
				awaitHealthSays(t, a, why)
				awaitHealthSays(t, a, "urbdadm accept-peer r0:beta")
				if !a.Status().Alone() {
					t.Fatalf("%v", a.Status())
				}
			}
			awaitRemembered(t, c)

			t.Log("A folder that is lost while the machine runs, or is read-only at a reboot, costs nothing.")
			b.Run("rm", nodeKey, knownPeers)
			b.Upgrade()
			c.InSync()
			awaitRemembered(t, c)
			bootAfter(b, "mount --bind -o ro /var/lib/urbd /var/lib/urbd")
			c.InSync()

			t.Log("A key that appears only some time after the boot, as on a folder that is mounted late, needs no command.")
			bootAfter(b, "umount /var/lib/urbd; mv "+nodeKey+" "+nodeKey+".late")
			awaitHealthSays(t, b, "remembers another key for this node")
			b.Run("mv", nodeKey+".late", nodeKey)
			c.InSync()

			bootAfter(b, "mv "+nodeKey+" /run/retired; rm "+knownPeers)
			isRefused("does not have the key")
			awaitHealthSays(t, b, "remembers another key for this node")
			a.Run("urbdadm", "accept-peer", r0+":beta")
			c.InSync()
			awaitRemembered(t, c)

			bootAfter(b, "mv /run/retired "+nodeKey)
			bootAfter(a, "")
			isRefused("does not have the key")

			replaceInConfig(b, "net {", "net { tls no;")
			b.Run("urbdadm", "adjust", r0)
			isRefused("does not encrypt")
			a.Run("urbdadm", "accept-peer", r0)
			c.InSync()
		})
	}
}
