// Package e2e tests "urbdadm health", "may-stop" and "doctor" on real daemons.
package e2e

import (
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
	"github.com/urbd/urbd/transport/ktls/ktlstest"
)

func TestMain(m *testing.M) { native.Main(m) }

const (
	timeout = 60 * time.Second
	r0      = native.Resource
)

// says waits until a command of urbdadm has this exit code, and prints all these words.
func says(t *testing.T, n *native.Node, command string, code int, words ...string) {
	t.Helper()
	lab.Eventually(t, timeout, fmt.Sprintf("%s on %s", command, n.Name), func() error {
		text := n.Shell("set +e; urbdadm " + command + ` 2>&1; echo "exit code $?."`)
		for _, w := range append(words, fmt.Sprintf("exit code %d.", code)) {
			if !strings.Contains(text, w) {
				return fmt.Errorf("%q is missing in:\n%s", w, text)
			}
		}
		t.Logf("%s: %s\n%s", n.Name, command, text)
		return nil
	})
}

func dial(t *testing.T, n *native.Node, node int) *native.Client {
	t.Helper()
	client, err := native.Dial(n.Socket(native.Minor(node, 0)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

// write promotes a node, and writes so many MiB on it.
func write(t *testing.T, n *native.Node, node, mib int) {
	t.Helper()
	n.Run("urbdadm", "primary", r0)
	client := dial(t, n, node)
	defer client.Close()
	for i := range mib {
		if err := client.Do(native.Write, native.FUA, int64(i)<<20, []byte(strings.Repeat(n.Name[:1], 1<<20))); err != nil {
			t.Fatal(err)
		}
	}
}

func TestSplitBrainAndSettingsThatDiffer(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, More: quorumOff})
	a, b := c.Nodes[0], c.Nodes[1]
	says(t, a, "health", 0, "OK: r0 is healthy.")
	says(t, a, "health r1", 2, "Neither the daemon nor the configuration")
	says(t, a, "may-stop r1", 2, "neither up nor in the configuration")

	c.Each(func(n *native.Node) { n.Run("urbdadm", "disconnect", "--force", r0) })
	b.Run("urbdadm", "net-options", "--protocol=A", r0)
	c.Each(func(n *native.Node) { n.Run("urbdadm", "connect", r0) })
	lab.Eventually(t, timeout, "both values, on the node that has refused", func() error {
		text := a.Shell("urbdadm health || true") + b.Shell("urbdadm health || true")
		if !strings.Contains(text, "C here, A on beta") && !strings.Contains(text, "A here, C on alpha") {
			return fmt.Errorf("%s", text)
		}
		return nil
	})
	c.Each(func(n *native.Node) { n.Run("urbdadm", "disconnect", "--force", r0) })
	b.Run("urbdadm", "net-options", "--protocol=C", r0)

	write(t, a, 0, 1)
	a.Run("urbdadm", "secondary", r0)
	write(t, b, 1, 3)
	c.Each(func(n *native.Node) { n.Run("urbdadm", "connect", r0) })
	says(t, a, "health", 2, "apart since", "Here 1 MiB have changed", "beta had changed 3 MiB and was Primary", "split-brain r0 --keep beta")
	b.Run("urbdadm", "disconnect", "--force", r0)
	a.Await("StandAlone", func(s *native.Status) bool { return s.Peers["beta"].State == "StandAlone" })
	a.Run("urbdadm", "connect", "--discard-my-data", r0)
	says(t, a, "health --json", 2, `"kind": "split-brain"`) // It stands until the nodes have met.
	b.Run("urbdadm", "connect", r0)
	says(t, a, "health", 0)

	a.Run("urbdadm", "down", r0)
	says(t, a, "health", 1, "urbdadm up r0")
	a.Kill()
	says(t, a, "health", 2, "The daemon does not answer")
}

func TestWhatAWriteWaitsFor(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, Faults: true, Dual: true})
	a, b := c.Nodes[0], c.Nodes[1]
	defer b.Disk(0).Fault().Set(fault.DiskFault{})
	a.Run("urbdadm", "net-options", "--ko-count=200", r0) // The peer is not to be given up.
	write(t, a, 0, 1)
	client := dial(t, a, 0)
	says(t, a, "health r0", 1, "configured for: ko-count", "r0/0 is in use by e2e.test (pid ")

	b.Disk(0).Fault().Set(fault.DiskFault{Hang: true})
	done := make(chan error, 1)
	go func() { done <- client.Do(native.Write, 0, 0, make([]byte, 4096)) }()
	lab.Eventually(t, timeout, "the write in the daemon", func() error {
		if text := a.Run("urbdsetup", "status", "--verbose", "--statistics", r0); !strings.Contains(text, "upper-pending:1") {
			return fmt.Errorf("%s", text)
		}
		return nil
	})
	time.Sleep(5 * time.Second) // That is as long as health may take to notice.
	a.Fails("urbdadm", "health")
	says(t, a, "health", 2, "for beta's disk /dev/")
	says(t, b, "health", 2, "for this node's disk /dev/", "urbdadm detach --force r0/0")
	b.Disk(0).Fault().Set(fault.DiskFault{})
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	a.Run("urbdadm", "adjust", r0)
	says(t, a, "health", 0)
	says(t, b, "health", 0)
}

func TestResync(t *testing.T) {
	c := native.New(t, native.Options{Faults: true, Dual: true})
	a, b := c.Nodes[0], c.Nodes[1]
	defer b.Disk(0).Fault().Set(fault.DiskFault{})
	rate := func(limit string) {
		c.Adjust(func(o *native.Options) { o.Disk = fmt.Sprintf("c-max-rate %s; resync-rate %[1]s;", limit) })
	}
	rate("500k")
	b.Run("urbdadm", "invalidate", r0)
	says(t, a, "health", 1, "limited by c-max-rate, which is 500 KiB/s", "This node has the only good copy")
	says(t, a, "may-stop", 1, "only good copy", "more, until the resync to beta has ended")
	says(t, b, "may-stop", 0)
	waiting := a.Start("may-stop", "urbdadm", "may-stop", "--wait")

	b.Disk(0).Fault().Set(fault.DiskFault{Hang: true})
	says(t, a, "health", 1, "has made no progress for", "beta's disk /dev/")
	lab.Eventually(t, timeout, "a line in the log", func() error {
		if !strings.Contains(a.Daemon().Log(), "makes no progress") {
			return fmt.Errorf("there is none")
		}
		return nil
	})
	if !waiting.Running() {
		t.Fatalf("may-stop --wait has ended on the only good copy:\n%s", waiting.Log())
	}
	b.Disk(0).Fault().Set(fault.DiskFault{})
	rate("500M")
	waiting.Done(timeout)
	says(t, a, "health", 0)
}

// The command that health names repairs what a verify has found.
func TestVerifyAndSize(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, Net: "verify-alg sha256;"})
	a, b := c.Nodes[0], c.Nodes[1]
	b.Shell("dd if=/dev/urandom of=$(urbdadm sh-ll-dev r0) bs=4k seek=5 count=2 oflag=direct")
	a.Run("urbdadm", "verify", r0)
	a.Run("urbdadm", "wait-sync", r0)
	f := onlyFinding(t, a, health.BlocksDiffer, "8 KiB of r0/0", "Two disks cannot outvote each other", "needs one Primary")
	a.Run("urbdadm", "primary", r0)
	typeAdvice(t, a, f, "NODE", "alpha")
	says(t, a, "health", 0)
	lab.SameData(t, a.Disk(0), b.Disk(0), 1<<20)

	a.Disk(0).Grow(32, 0)
	a.Run("urbdadm", "resize", r0)
	says(t, a, "health r0", 0, "here has room for", "last offered", "grow it")
}

//urbd:short
func TestQuorum(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, DiskMB: 16, More: majority, LastingVotes: true})
	a, b, g := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	write(t, a, 0, 1)
	says(t, a, "health r0", 0, "3 of 3 votes, and keeps it if any one peer is lost")
	says(t, b, "may-stop", 0)
	g.Kill()
	says(t, a, "health", 1, "2 of 3 votes and none to spare: losing beta stops I/O")
	says(t, b, "may-stop", 1, "alpha would lose quorum", "until gamma is connected")
	b.Kill()
	says(t, a, "health", 2, "no quorum on this node: 1 of 3 votes")
}

// A Primary that crashes while its peer is away waits for degr-wfc-timeout, not for ever.
func TestDegradedTimeout(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16})
	a, b := c.Nodes[0], c.Nodes[1]
	a.Run("urbdadm", "primary", r0)
	b.Kill()
	a.Await("the loss of the peer", (*native.Status).Alone)
	write(t, a, 0, 1)
	a.Kill()
	a.Shell("rm -rf /run/urbd/*") // as a reboot does
	a.Boot()
	a.Run("urbdadm", "up", r0)
	if text := a.Shell(`set +e; urbdsetup wait-connect-resource r0 --degr-wfc-timeout=1; echo "exit code $?"`); !strings.Contains(text, "exit code 5") {
		t.Error(text)
	}
}

// A person at a shell is asked before the only good copy goes. A script on the same terminal is
// warned and not asked, and neither is anybody who says --yes or uses DRBD's name.
func TestQuestion(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16})
	a, b := c.Nodes[0], c.Nodes[1]
	b.Run("urbdadm", "down", r0)
	a.Await("the loss of the peer", (*native.Status).Alone)
	a.WriteFile("/etc/stop.sh", "urbdadm down r0\ntrue\n")
	a.Shell("ln -s $(command -v urbdadm) /run/drbdadm")
	const question = "[yes/No]"
	for _, step := range []struct {
		typed, reply string
		staysUp      bool
	}{
		{"urbdadm down r0", "no", true},
		{"urbdadm resize --size=1M r0", "no", true},
		{"urbdadm down r0", "yes", false},
		{"urbdadm down --yes r0", "", false},
		{"bash /etc/stop.sh", "", false},
		{"bash -c 'urbdadm down r0; true'", "", false},
		{"/run/drbdadm down r0", "", false},
	} {
		shown := typeAtShell(t, a, step.typed, question, step.reply)
		_, down := a.Try("urbdsetup", "role", r0)
		if !strings.Contains(shown, "warning: ") || strings.Contains(shown, question) != (step.reply != "") || (down == nil) != step.staysUp {
			t.Fatalf("%s, with the reply %q: up is %v, and the terminal shows:\n%s", step.typed, step.reply, down == nil, shown)
		}
		if down != nil {
			a.Run("urbdadm", "up", r0)
		}
	}
	if o, err := a.Exec(timeout, "", "urbdadm", "down", r0); err != nil || o.Stdout+o.Stderr != "" {
		t.Errorf("into a pipe: %v, %+v", err, o)
	}
}

// The exit code of doctor depends on the machine of the test, unless something is critical.
func TestDoctor(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, Down: true})
	a, b := c.Nodes[0], c.Nodes[1]
	finds := func(words ...string) {
		t.Helper()
		lab.Eventually(t, timeout, "doctor", func() error {
			text := a.Shell("urbdadm doctor || true")
			for _, w := range words {
				if !strings.Contains(text, w) {
					return fmt.Errorf("%q is missing in:\n%s", w, text)
				}
			}
			return nil
		})
	}
	finds("ok: io_uring works", "nothing listens there yet")
	b.Run("urbdadm", "up", r0)
	finds("ok: beta of r0 listens at")
	a.Run("urbdadm", "up", r0)
	a.Await("a connection, although doctor has called at the peer's port", (*native.Status).Met)
	finds("Connections that are up, and so have open ports: 1")
	c.Each(func(n *native.Node) { n.Run("urbdadm", "down", r0) })

	var squatter net.Listener
	lab.Eventually(t, timeout, "the port", func() (err error) {
		if failed := a.Inside(func() { squatter, err = net.Listen("tcp", c.Expand("${alpha.addr}:7789")) }); failed != nil {
			t.Fatal(failed)
		}
		return err
	})
	says(t, a, "doctor", 2, "something else listens at its address", "ss -ltnp")
	squatter.Close()

	b.Cut()
	finds("open TCP port 7789")
	b.Reconnect()

	c.Configure(func(o *native.Options) { o.Net = "tls yes;" })
	authority := ktlstest.New(t)
	for days, want := range map[int]string{-1: "expired at", 5: " ends on ", 50: "ok: This node's certificates are valid until"} {
		conf, err := os.ReadFile(authority.Node("alpha", authority, func(cert *x509.Certificate) { cert.NotAfter = time.Now().AddDate(0, 0, days) }))
		if err != nil {
			t.Fatal(err)
		}
		a.WriteFile("/etc/tlshd.conf", string(conf))
		finds(want)
	}
}

// A client that is refused sees the refusal, and no broken pipe.
func TestRefusedClient(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16})
	a, b := c.Nodes[0], c.Nodes[1]
	a.Run("urbdadm", "primary", r0)
	text := b.Fails("nbdinfo", "--size", b.URI(native.Minor(1, 0))).Stderr
	t.Log(text)
	if !strings.Contains(text, "policy") || strings.Contains(text, "Broken pipe") {
		t.Errorf("nbdinfo says: %s", text)
	}
}
