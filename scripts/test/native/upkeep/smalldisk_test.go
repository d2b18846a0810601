package upkeep

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// configure replaces a text in the configuration of a node.
func configure(t *testing.T, n *native.Node, old, new string) {
	t.Helper()
	text := n.Run("cat", "/etc/urbd.conf")
	if !strings.Contains(text, old) {
		t.Fatalf("the configuration lacks %q:\n%s", old, text)
	}
	n.WriteFile("/etc/urbd.conf", strings.Replace(text, old, new, 1))
}

// refused runs a line of the shell that has to fail and to print all the words. It returns what was printed.
func refused(t *testing.T, n *native.Node, line string, words ...string) string {
	t.Helper()
	out := n.Fails("sh", "-c", line)
	for _, word := range words {
		if !strings.Contains(out.Stdout+out.Stderr, word) {
			t.Fatalf("%s: %q is missing in:\n%s%s", line, word, out.Stdout, out.Stderr)
		}
	}
	return out.Stdout + out.Stderr
}

// A replacement that is too small is refused while the node knows the size of the volume. Otherwise the first peer
// tells that size, and nobody waits for the resync or is told to force the blank disk.
func TestReplacementTooSmall(t *testing.T) {
	sizes := []string{"too small", "12 MiB", "16 MiB"}
	for name, o := range map[string]native.Options{"pair": {}, "three": {Nodes: three, More: majority}} {
		t.Run(name, func(t *testing.T) {
			o.DiskMB, o.Disk = diskMB, fastResync
			c := native.New(t, o)
			a, b := c.Nodes[0], c.Nodes[1]
			adm(a, "primary r0")
			b.Run("truncate", "-s", "12M", "/run/small")
			configure(t, b, b.Disk(0).Path+";", "/run/small;")
			b.Run("urbdmeta", "--force", "-", "v09", "/run/small", "internal", "create-md", "2", "--no-checksums")
			refused(t, b, "urbdadm adjust r0", append(sizes, "Nothing was changed")...)
			if log := b.Daemon().Log(); strings.Contains(log, "Detaching") {
				t.Fatalf("adjust has detached the good disk:\n%s", log)
			}

			adm(b, "detach r0")
			for _, verb := range []string{"create-md --force", "attach", "adjust", "up"} {
				refused(t, b, "urbdadm "+verb+" r0", sizes...)
			}
			adm(b, "wait-connect r0")
			adm(b, "disconnect r0")
			refused(t, b, "urbdadm attach r0", sizes...)

			adm(b, "down r0")
			if text := b.Shell("urbdadm create-md --force --no-checksums r0 2>&1"); !strings.Contains(text, "Warning: /run/small is too small") {
				t.Errorf("create-md has forgotten the size of the volume:\n%s", text)
			}
			adm(b, "up r0")
			refused(t, b, "urbdadm wait-sync r0", sizes...)
			awaitConnection(a, b, "StandAlone")
			refused(t, a, "urbdadm wait-sync r0", "too small")
			if text := refused(t, b, "urbdadm health r0", sizes...); strings.Contains(text, "--force") {
				t.Errorf("health offers to force a blank disk:\n%s", text)
			}

			adm(b, "down r0")
			b.Run("truncate", "-s", "17M", "/run/small")
			c.Each(func(n *native.Node) { adm(n, "adjust r0") })
			adm(b, "wait-sync r0")
			c.InSync()
		})
	}
}
