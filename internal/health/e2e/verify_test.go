package e2e

import (
	"strings"
	"syscall"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// answers runs a command of urbdadm once. It has to end with this exit code, and print all these words.
func answers(t *testing.T, n *native.Node, command string, code int, words ...string) {
	t.Helper()
	o, err := n.Exec(timeout, "", append([]string{"urbdadm"}, strings.Fields(command)...)...)
	if err != nil || o.Status != code {
		t.Fatalf("%s on %s: want exit code %d, got %+v, %v", command, n.Name, code, o, err)
	}
	for _, w := range words {
		if !strings.Contains(o.Stdout+o.Stderr, w) {
			t.Fatalf("%s on %s does not say %q:\n%s%s", command, n.Name, w, o.Stdout, o.Stderr)
		}
	}
}

func TestVerifyInAScript(t *testing.T) {
	c := native.New(t, native.Options{Nodes: threeNodes, Diskless: []string{"gamma"}, DiskMB: 8, Faults: true, Net: "verify-alg sha256;", More: majority})
	a, b, g := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	answers(t, a, "verify r0", 0)
	answers(t, b, "verify r0 --wait", 0, "r0:alpha/0: The disks are equal.")
	answers(t, g, "verify all --wait", 0)
	answers(t, g, "verify r0 --wait", 10, "This node is configured without a disk")
	answers(t, a, "verify r0:gamma --wait", 11, "gamma is configured without a disk")

	b.Disk(0).Fault().Set(fault.DiskFault{Read: syscall.EIO, From: 1 << 20, To: 1<<20 + 512})
	answers(t, a, "verify all --wait", 2, "KiB were skipped")
	b.Disk(0).Fault().Set(fault.DiskFault{})

	answers(t, a, "verify r0 --wait --stop=1M", 0, "equal in that range")
	b.Shell("dd if=/dev/urandom of=$(urbdadm sh-ll-dev r0) bs=4k seek=5 count=2 oflag=direct")
	answers(t, a, "verify r0 --wait", 1, "r0:beta/0: 8 KiB differ.") // They lie before the place where the last verify has stopped.
	answers(t, a, "verify r0 --wait --start=1M", 0, "equal in that range")

	slowDown := func() { a.Run("urbdadm", "peer-device-options", "--c-plan-ahead=0", "--resync-rate=250k", r0+":beta") }
	slowDown()
	for _, cut := range []func(){
		func() { b.Shell("urbdadm disconnect r0:alpha; urbdadm connect r0:alpha") },
		func() { b.Shell("urbdadm detach r0; urbdadm attach r0") },
		a.Kill,
	} {
		a.Shell("urbdadm wait-connect r0; urbdadm wait-sync r0")
		waiting := a.Start("verify", "urbdadm", "verify", "--wait", "--start=1M", r0)
		a.Await("the verify", func(s *native.Status) bool { return s.Peers["beta"].Volumes["0"].Replication == "VerifyS" })
		slowDown() // Commands take turns, so the one that has begun the verify has its answer now.
		cut()
		if code := waiting.Wait(timeout); code != 2 {
			t.Fatalf("a verify that was cut short ends with %d:\n%s", code, waiting.Log())
		}
	}
}
