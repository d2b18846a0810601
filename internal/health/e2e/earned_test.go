package e2e

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// In these tests all disks are UpToDate, and yet the resource is not OK.

func TestFileAgainstWhatRuns(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, Spare: 1, Net: `cram-hmac-alg sha256; shared-secret "one, which is long enough";`})
	a, b := c.Nodes[0], c.Nodes[1]
	says(t, a, "health -v", 0, "ok: nodes: ", "ok: configuration: ", "ok: fail-over: ", "ok: errors: ")
	const third = `on gamma { node-id 2; address 10.77.0.99:7789; volume 0 { device minor 30; disk none; } } connection-mesh { hosts alpha beta gamma; } on beta`
	for edit, want := range map[string]string{
		"s|on beta|" + third + "|":                             "gamma is in the configuration, but the daemon has no such peer",
		"s|" + a.Disk(0).Path + ";|" + a.Disk(1).Path + ";|":   "Only if the disk is to be replaced",
		"s|protocol C|protocol A|; s|\"one,|\"two,|":           "than is configured for: protocol, shared-secret.",
		"s|:7789|:7790|":                                       "other addresses than are configured",
		"s|on alpha|on omega|":                                 "does not give it to a host named alpha",
		"s|^disk {|handlers { split-brain \"/no/such\"; } &|":  "/no/such, which does not exist",
		"s|protocol C;|protocol C; fencing resource-only;|":    "the handler fence-peer is not",
		"s|^disk {|options { auto-promote-timeout 7; } &|":     "configured for: auto-promote-timeout",
		"s|^disk {|disk { al-extents 100; resync-rate 100k; |": "configured for: al-extents",
	} {
		a.Run("sh", "-c", `sed "$0" /etc/urbd.conf >/run/edited.conf`, edit)
		says(t, a, "-c /run/edited.conf health -v", 1, want, "failed: ")
	}

	// Another user may not read the file, or is not told the secret that runs.
	a.Shell("cp $(command -v urbdadm) $(command -v urbdsetup) /run/; cp /etc/urbd.conf /run/edited.conf")
	for mode, want := range map[string]string{"600": "permission denied", "644": "only root is told the secret"} {
		text := a.Shell("chmod " + mode + " /run/edited.conf; setpriv --reuid=65534 --regid=65534 --clear-groups /run/urbdadm -c /run/edited.conf health -v || echo exit code $?")
		for _, words := range []string{want, "unknown: configuration", "exit code 1"} {
			if !strings.Contains(text, words) {
				t.Errorf("with the mode %s, %q is missing in:\n%s", mode, words, text)
			}
		}
	}

	// A handler's arguments are as private as its file.
	a.Shell(`sed 's|^disk {|handlers { fence-peer "true -l admin -p hunter2"; split-brain "true root"; } &|' /etc/urbd.conf >/run/edited.conf; chmod 644 /run/edited.conf`)
	says(t, a, "-c /run/edited.conf health r0", 1, "fence-peer in /run/edited.conf, and it seems to have a password", "chmod o= /run/edited.conf", "split-brain in /run/edited.conf. If it has")
	a.Shell("mkdir -m 700 /run/own; cp /run/edited.conf /run/own; chmod o= /run/edited.conf")
	says(t, a, "-c /run/edited.conf health r0", 0)
	says(t, a, "-c /run/own/edited.conf health r0", 0)

	a.Run("urbdadm", "net-options", "--ping-int=7", r0)
	obey(c, onlyFinding(t, a, health.ConfigDiffers, "ping-int"))
	says(t, a, "health", 0)

	a.Shell(`sed 's|"one,|"two,|' /etc/urbd.conf >/run/edited.conf; urbdadm -c /run/edited.conf adjust r0`)
	says(t, a, "-c /run/edited.conf health", 1, "it is not known whether beta has the same")

	b.Shell("urbdadm down r0; sed 's|on beta|on former|' /etc/urbd.conf >/run/edited.conf")
	says(t, b, "-c /run/edited.conf health", 1, "gives its address to former")
}

func TestLoggedErrorsReachHealth(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, Faults: true, Net: "fencing resource-only;", More: `handlers { fence-peer "no-such-program"; }`})
	a, b := c.Nodes[0], c.Nodes[1]
	write(t, a, 0, 1)
	b.Disk(0).Fault().Set(fault.DiskFault{Write: syscall.EIO})
	write(t, a, 0, 1)
	f := onlyFinding(t, b, health.NoDisk, "the lower disk has failed a request: input/output error")
	b.Disk(0).Fault().Set(fault.DiskFault{})
	obey(c, f)
	says(t, b, "health", 0)

	b.Kill()
	says(t, a, "health", 1, "a handler has failed: fence-peer has ended with the exit code 127")

	// beta now calls from an address that alpha does not know.
	b.Shell("ip address add 10.77.0.99/24 dev eth0; sed 's|" + b.Addr + ":|10.77.0.99:|' /etc/urbd.conf >/run/edited.conf")
	b.Boot()
	b.Run("urbdadm", "-c", "/run/edited.conf", "adjust", r0)
	says(t, a, "health", 1, "a connection from 10.77.0.99 was turned away", "If 10.77.0.99 is an address of beta")
}

// keepWriting writes blocks of a size on the Primary, one after the other, until the test ends.
func keepWriting(t *testing.T, n *native.Node, size int) {
	t.Helper()
	client, ended := dial(t, n, 0), make(chan struct{})
	go func() {
		defer close(ended)
		for client.Do(native.Write, 0, 0, make([]byte, size)) == nil {
		}
	}()
	t.Cleanup(func() {
		client.Close()
		<-ended
	})
}

func TestSickDiskOrSickNetwork(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, Faults: true, Dual: true})
	a, b := c.Nodes[0], c.Nodes[1]
	defer b.Disk(0).Fault().Set(fault.DiskFault{})
	write(t, a, 0, 1)
	b.Disk(0).Fault().Set(fault.DiskFault{Delay: 1100 * time.Millisecond})
	keepWriting(t, a, 64<<10)
	onlyFinding(t, a, health.SlowPeer, "the cause is likely its disk", "Run on beta: urbdadm health r0")
	onlyFinding(t, b, health.SlowDisk, "This node's disk /dev/")

	b.Disk(0).Fault().Set(fault.DiskFault{})
	defer a.Wire().Set(fault.Line{}, fault.Line{})
	a.Wire().Set(fault.Line{MTU: 1000}, fault.Line{})
	onlyFinding(t, a, health.BadNetwork, "loses large packets", "The MTU here is 1500")
}

// A disk that is detached cuts a verify short, and so does a reboot of both nodes.
func TestVerifyIsCutShort(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, Net: "verify-alg sha256;", Disk: "c-plan-ahead 0; resync-rate 250k;"})
	a := c.Nodes[0]
	a.Run("urbdadm", "verify", r0)
	c.Nodes[1].Shell("urbdadm detach r0; urbdadm attach r0")
	obey(c, onlyFinding(t, a, health.VerifyCutShort))
	lab.Eventually(t, timeout, "the note of the verify", func() error { _, err := a.Try("test", "-s", "/var/lib/urbd/verifies/r0.json"); return err })
	c.Each(func(n *native.Node) { n.Kill() })
	c.Configure(func(o *native.Options) { o.Disk = "" })
	c.Each(func(n *native.Node) {
		n.Shell("rm -rf /run/urbd/*")
		n.Boot()
		lab.Eventually(t, timeout, "the disk that the dead daemon had", func() error { _, err := n.Try("urbdadm", "adjust", r0); return err })
	})
	obey(c, onlyFinding(t, a, health.VerifyCutShort))
	a.Run("urbdadm", "wait-sync", r0)
	allAreHealthy(t, c)
	lab.Eventually(t, timeout, "the end of the note", func() error {
		if text := a.Run("ls", "/var/lib/urbd/verifies"); strings.TrimSpace(text) != "" {
			return fmt.Errorf("there is %s", text)
		}
		return nil
	})
}
