package daily

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const (
	r0         = native.Resource
	diskMB     = 16
	confFile   = "/etc/urbd.conf"
	timeout    = 30 * time.Second
	fastResync = "c-plan-ahead 0; resync-rate 100M;"
)

// adm runs urbdadm with the words of line.
func adm(n *native.Node, line string) string {
	return n.Run(command(n, line)...)
}

// command returns the words of a line, which is for urbdadm unless it begins with the name of another tool.
func command(n *native.Node, line string) []string {
	if !strings.HasPrefix(line, "urbd") {
		line = "urbdadm " + line
	}
	return strings.Fields(n.Lab().Expand(line))
}

// edit replaces regular expressions in the configuration of a node, and returns what puts the old one back.
func edit(t *testing.T, n *native.Node, pairs ...string) (restore func()) {
	t.Helper()
	old, err := os.ReadFile(n.Root(confFile))
	if err != nil {
		t.Fatal(err)
	}
	text := string(old)
	for i := 0; i < len(pairs); i += 2 {
		pattern := regexp.MustCompile(n.Lab().Expand(pairs[i]))
		if !pattern.MatchString(text) {
			t.Fatalf("%s is not in\n%s", pattern, text)
		}
		text = pattern.ReplaceAllLiteralString(text, n.Lab().Expand(pairs[i+1]))
	}
	n.WriteFile(confFile, text)
	return func() { n.WriteFile(confFile, string(old)) }
}

// figures are the words of the status that change by themselves.
var figures = regexp.MustCompile(` (done|open):\S+`)

// picture is the configuration and the states that a daemon has.
func picture(n *native.Node) string {
	return figures.ReplaceAllString(n.Shell("urbdsetup show; urbdsetup status"), "")
}

// refused demands that a command fails, says want, and leaves the node as it was.
func refused(t *testing.T, n *native.Node, line, want string) {
	t.Helper()
	before := picture(n)
	o := n.Fails(command(n, line)...)
	if !strings.Contains(o.Stderr, want) {
		t.Fatalf("%s: %s does not say %q:\n%s", n.Name, line, want, o.Stderr)
	}
	t.Logf("%s# %s\n%s", n.Name, line, o.Stderr)
	lab.Eventually(t, timeout, n.Name+": the state before "+line, func() error { // A connection may have to come back.
		if now := picture(n); now != before {
			return fmt.Errorf("it was\n%s\nand is\n%s", before, now)
		}
		return nil
	})
}

func sees(n, peer *native.Node, disk string) {
	n.Await(peer.Name+" "+disk, func(s *native.Status) bool {
		p := s.Peers[peer.Name]
		return p != nil && p.State == "Connected" && p.Volumes["0"].Replication == "Established" && p.Volumes["0"].Disk == disk
	})
}

func misses(n, peer *native.Node) {
	n.Await("the loss of "+peer.Name, func(s *native.Status) bool { return s.Peers[peer.Name].State == "Connecting" })
}
