package cluster

import (
	"bytes"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

const (
	checkedSecret = `cram-hmac-alg sha256; shared-secret "only for this test";`
	demand        = "require-encryption yes;"
)

// awaitEncrypted waits until the nodes have all their connections encrypted, or none.
func awaitEncrypted(t *testing.T, want bool, nodes ...*native.Node) {
	t.Helper()
	for _, n := range nodes {
		lab.Eventually(t, time.Minute, fmt.Sprintf("%s: \"tls\": %v", n.Name, want), func() error {
			text := n.Run("urbdsetup", "status", "--json", r0)
			if strings.Contains(text, fmt.Sprintf(`"tls": %v`, !want)) || !n.Status().Connected() {
				return fmt.Errorf("%s", text)
			}
			return nil
		})
	}
}

func healthText(n *native.Node) string {
	text, _ := n.Try("urbdadm", "health", r0) // A finding is an exit code.
	return text
}

func replaceInConfig(n *native.Node, old, with string) {
	n.WriteFile("/etc/urbd.conf", strings.Replace(n.Run("cat", "/etc/urbd.conf"), old, with, 1))
}

// With no option, somebody between the nodes reads nothing, and what he changes reaches no disk.
func TestWireIsClosed(t *testing.T) {
	c, a, b := two(t, native.Options{Faults: true})
	a.Run("urbdadm", "primary", r0)
	block := bytes.Repeat([]byte("in clear"), 512)
	var seen, change atomic.Bool
	a.Wire().Inspect(func(packet []byte) {
		if bytes.Contains(packet, block[:64]) {
			seen.Store(true)
		}
		if len(packet) > 1000 && change.CompareAndSwap(true, false) { // TCP's checksum misses two words that change places.
			packet[500], packet[501], packet[502], packet[503] = packet[502], packet[503], packet[500], packet[501]
		}
	})
	write := func() {
		t.Helper()
		if err := onFirstBlock(c, 0, native.Write, block); err != nil {
			t.Fatal(err)
		}
		c.InSync()
		lab.SameData(t, a.Disk(0), b.Disk(0), 1<<20)
	}
	change.Store(true)
	write()
	if seen.Load() || !strings.Contains(b.Daemon().Log(), "changed on their way") {
		t.Fatalf("seen in clear: %v\n%s", seen.Load(), b.Daemon().Log())
	}

	replaceInConfig(b, "net {", "net { tls no;")
	b.Run("urbdadm", "adjust", r0)
	awaitEncrypted(t, false, a, b)
	b.Upgrade()
	c.InSync()
	write()
	if !seen.Load() || !strings.Contains(healthText(a), "clear text") {
		t.Errorf("under 'tls no', seen in clear: %v\n%s", seen.Load(), healthText(a))
	}
	if plan := b.Run("urbdadm", "-d", "adjust", r0); strings.Contains(plan, "net-options") {
		t.Errorf("adjust is not through: %s", plan)
	}
	refuses(t, a, "up in clear", "urbdsetup", "net-options", r0, "1", "--require-encryption=yes")
	refuses(t, b, "contradict", "urbdsetup", "net-options", r0, "0", "--require-encryption=yes")
	c.Adjust(func(*native.Options) {})
	awaitEncrypted(t, true, a, b)
}

// Keys are renewed under load within one connection, on one path and on several.
func TestKeysAreRenewed(t *testing.T) {
	for _, c := range []struct{ name, net, logged string }{{"one path", "", "new keys"}, {"balanced", balanced, "path joined"}} {
		t.Run(c.name, func(t *testing.T) {
			cluster, a, _ := two(t, native.Options{Net: c.net + checkedSecret + demand, Down: true})
			cluster.Each(func(n *native.Node) {
				n.Program = "/run/short-lived-keys"
				n.WriteFile("/run/short-lived-keys", "#!/bin/sh\nURBD_TLS_KEY_MIB=1 exec urbd \"$@\"\n")
				n.Run("chmod", "+x", n.Program)
				n.Restart()
			})
			cluster.Up()
			a.Run("urbdadm", "primary", r0)
			var load native.Load
			load.Start(a, native.Minor(0, 0), 1)
			lab.Eventually(t, time.Minute, "renewals", func() error {
				if n := strings.Count(a.Daemon().Log(), c.logged); n < 8 {
					return fmt.Errorf("%d so far", n)
				}
				return nil
			})
			load.End(t)
			if log := a.Daemon().Log(); strings.Contains(log, "from=Connected") {
				t.Errorf("new keys have cost the connection:\n%s", log)
			}
			cluster.Compare(&load, a, native.Minor(0, 0))
		})
	}
}

// A secret that keeps nobody out does not keep a resource from coming up, and health tells of it.
func TestWeakSecrets(t *testing.T) {
	c, a, b := two(t, native.Options{Net: `shared-secret "one";`})
	if text := healthText(a); !strings.Contains(text, "WARNING") || !strings.Contains(text, "easy to guess") {
		t.Errorf("a short secret:\n%s", text)
	}
	b.Run("urbdadm", "down", r0)
	replaceInConfig(b, `"one"`, `"two"`)
	b.Run("urbdadm", "up", r0)
	lab.Eventually(t, time.Minute, "the refusal of another secret", func() error {
		if text := healthText(b); !strings.Contains(text, "does not fit the shared-secret") {
			return fmt.Errorf("%s", text)
		}
		return nil
	})
	c.Each(func(n *native.Node) { n.Run("urbdadm", "down", r0) })
	c.Configure(func(o *native.Options) {
		o.Net = `cram-hmac-alg sha256; shared-secret "any text that only these two know";`
	})
	c.Each(func(n *native.Node) { n.Run("urbdadm", "up", r0) })
	c.InSync()
	if text := healthText(a); !strings.Contains(text, "CRITICAL") || !strings.Contains(text, "old example") {
		t.Errorf("the example's secret:\n%s", text)
	}
}

// 0.4 has not checked a secret without cram-hmac-alg. Its connections outlast all upgrades under load, and are encrypted then.
func TestUpgradeWithSecretsThatDiffer(t *testing.T) {
	released := versionIn(native.Release(t, gotool.Release04)).daemon
	o := native.Options{Nodes: hosts[:3], DiskMB: diskMB, Program: released, Net: `shared-secret "one";`, Disk: resyncNeverYields, More: majority}
	r := &rolling{t: t, Cluster: native.New(t, o), checkSameRecord: func() {}}
	replaceInConfig(r.Nodes[0], `"one"`, `"two"`)
	r.Nodes[0].Run("urbdadm", "adjust", r0)
	r.promote(0)
	r.startLoad(0)
	goByWayOfEach(t, gotool.Release04, r.InSync, r.Nodes...)
	r.replaceAll(thisVersion, r.handOver)
	awaitEncrypted(t, true, r.Nodes...)
	if text := healthText(r.Nodes[0]); !strings.Contains(text, "CRITICAL") || !strings.Contains(text, "cram-hmac-alg is not set") {
		t.Errorf("an unchecked secret:\n%s", text)
	}
}
