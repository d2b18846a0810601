package native

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/machine"
)

// A node keeps its votes in memory, so that no test waits for the machine's disk. "urbdadm health" rightly warns of
// that under 'quorum majority'. A test that wants OK from it sets Options.LastingVotes, or asks Node.IsHealthy.

// lastingDir makes a folder on the machine's disk, which is removed when the test ends.
func lastingDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("/var/tmp", "urbd-votes-")
	if err != nil {
		t.Fatalf("native: %v", err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	if why := machine.WhyVolatile(dir); why != "" {
		t.Fatalf("native: this test needs /var/tmp on a disk, but %s", why)
	}
	return dir
}

// mountLastingVotes gives the node a /var/lib/urbd below dir.
func (n *Node) mountLastingVotes(dir string) {
	n.t.Helper()
	own, err := os.MkdirTemp(dir, n.Name)
	if err != nil {
		n.t.Fatalf("native: %v", err)
	}
	n.Run("mount", "--bind", own, "/var/lib/urbd")
}

// IsHealthy runs "urbdadm health", and reports whether it finds nothing but that the votes are kept in memory. text is
// what the command has printed.
func (n *Node) IsHealthy() (healthy bool, text string, err error) {
	o, err := n.Exec(time.Minute, "", "urbdadm", "health", "--json")
	if err != nil {
		return false, "", fmt.Errorf("%s: health: %w", n.Name, err)
	}
	type finding struct{ Kind string }
	var answer struct {
		Level     string
		Problems  []string
		Resources []struct{ Findings []finding }
	}
	if err := json.Unmarshal([]byte(o.Stdout), &answer); err != nil || o.Status != slices.Index([]string{"ok", "warning", "critical"}, answer.Level) {
		return false, "", fmt.Errorf("%s: health ends with %d:\n%s%s", n.Name, o.Status, o.Stdout, o.Stderr)
	}
	healthy = len(answer.Problems) == 0
	for _, r := range answer.Resources {
		healthy = healthy && !slices.ContainsFunc(r.Findings, func(f finding) bool { return f.Kind != "votes-volatile" })
	}
	return healthy, o.Stdout, nil
}
