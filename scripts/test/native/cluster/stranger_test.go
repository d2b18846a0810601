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
//
//urbd:short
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

func TestKeysAreNotGivenUpByAccident(t *testing.T) {
	c, a, b := two(t, native.Options{LastingVotes: true})
	awaitRemembered(t, c)
	const showFiles = "cat " + nodeKey + " " + knownPeers
	files := a.Shell(showFiles)

	t.Log("A peer that is connected keeps its key.")
	if text := a.Shell("urbdadm accept-peer r0 2>&1"); !strings.Contains(text, "that key is kept") || a.Shell(showFiles) != files {
		t.Fatalf("accept-peer says %q, and leaves %s", text, a.Shell("cat "+knownPeers))
	}

	t.Log("Lost files are written back, and health warns while that fails.")
	for _, lose := range []string{"rm", "truncate -s 9"} {
		a.Shell(lose + " " + nodeKey + " " + knownPeers)
		lab.Eventually(t, time.Minute, "the files after "+lose, func() error {
			text := healthText(a)
			if now, _ := a.Try("cat", nodeKey, knownPeers); strings.TrimSpace(now) != strings.TrimSpace(files) {
				return fmt.Errorf("%s", text)
			}
			return nil
		})
	}
	a.Shell("mount -t tmpfs -o ro none /var/lib/urbd")
	awaitHealthSays(t, a, "recognise each other are not stored")
	a.Shell("umount -l /var/lib/urbd")

	t.Log("A damaged file refuses the peer, and the door that accept-peer opens is a warning.")
	a.Run("urbdadm", "down", r0)
	a.Kill()
	a.Shell(": >" + knownPeers)
	reboot(t, a)
	awaitHealthSays(t, a, "cannot read its file of the peers' keys")
	awaitHealthSays(t, a, "urbdadm accept-peer r0:beta")
	if !a.Status().Alone() {
		t.Fatalf("%v", a.Status())
	}
	b.Run("urbdadm", "disconnect", r0)
	a.Run("urbdadm", "accept-peer", r0+":beta")
	awaitHealthSays(t, a, "since accept-peer no key is remembered")
	b.Run("urbdadm", "connect", r0)
	c.InSync()
	awaitRemembered(t, c)
	if text := healthText(a); strings.Contains(text, "weak-secret") || strings.Contains(text, "shared-secret") {
		t.Fatal(text)
	}
}
