package daily

import (
	"fmt"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// remarks runs a command, and demands its exit code and a text on standard error. If want is "", there must be none.
func remarks(t *testing.T, n *native.Node, line string, code int, want string) (stdout string) {
	t.Helper()
	o, err := n.Exec(timeout, "", command(n, line)...)
	if err != nil || o.Status != code || !strings.Contains(strings.Join(strings.Fields(o.Stderr), " "), want) || want == "" && o.Stderr != "" {
		t.Fatalf("%s# %s: %+v, %v; want the exit code %d and %q", n.Name, line, o, err, code, want)
	}
	return o.Stdout
}

// A command that succeeds without doing what its user expects says so.
func TestRemarks(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: diskMB})
	a, b := c.Nodes[0], c.Nodes[1]
	remarks(t, b, "suspend-io r0", 0, "This node is Secondary")
	adm(b, "resume-io r0")
	adm(a, "primary r0")
	b.Await("the Primary", func(s *native.Status) bool { return s.Peers["alpha"].Role == "Primary" })
	remarks(t, b, "suspend-io r0", 0, "run on alpha: urbdadm suspend-io r0")
	adm(b, "resume-io r0")
	remarks(t, a, "suspend-io r0", 0, "")
	adm(a, "resume-io r0")

	remarks(t, b, "status", 0, "")
	adm(b, "down r0")
	if out := remarks(t, b, "status", 0, "r0 is configured and not up"); !strings.Contains(out, "# No currently configured DRBD found.") {
		t.Errorf("a program is told %q", out)
	}
	remarks(t, b, "status r0", 10, "r0 is configured and not up")
	remarks(t, b, "urbd status", 2, "You probably mean urbdadm, which has the commands for resources: urbdadm status")

	misses(a, b)
	wait := a.Start("wait-sync", "urbdadm", "wait-sync", "r0")
	lab.Eventually(t, timeout, "a word from wait-sync", func() error {
		if text := wait.Log(); !strings.Contains(text, "waiting for beta to connect") {
			return fmt.Errorf("it has said %q", text)
		}
		return nil
	})
	adm(a, "disconnect r0")
	wait.Done(timeout)
	remarks(t, a, "wait-sync r0", 0, "the connection to beta is StandAlone, so it was not waited for")

	if log := a.Daemon().Log(); strings.Count(log, "peer_name=beta peer_node_id=1") != strings.Count(log, "peer_node_id=") || !strings.Contains(log, "peer_name=beta") {
		t.Errorf("the log does not name the peer in each line:\n%s", log)
	}
}

// The pipe to cat shows that no process of doctor keeps its output open.
func TestDoctorEndsBesideAHungDisk(t *testing.T) {
	a := native.New(t, native.Options{Nodes: []string{"alpha"}, DiskMB: diskMB, Down: true, Faults: true}).Nodes[0]
	a.Disk(0).Fault().Set(fault.DiskFault{Hang: true})
	defer a.Disk(0).Heal()
	o, err := a.Exec(timeout, "", "sh", "-c", `{ urbdadm doctor; echo "exit code $?"; } 2>&1 | cat`)
	if text := strings.Join(strings.Fields(o.Stdout), " "); err != nil || !strings.Contains(text, "does not answer within 5s") || !strings.HasSuffix(text, "exit code 2") {
		t.Errorf("%+v, %v", o, err)
	}
}
