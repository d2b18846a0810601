package native

import (
	"os"
	"slices"
	"testing"

	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/health/machine"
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

// IsHealthy runs "urbdadm health", and reports whether it finds nothing but that the votes are kept in memory, and
// errors of the last minutes that are over. text is what the command has printed.
func (n *Node) IsHealthy() (healthy bool, text string, err error) {
	report, text, err := n.Health()
	healthy = err == nil && len(report.Problems) == 0
	for _, r := range report.Resources {
		healthy = healthy && !slices.ContainsFunc(r.Findings, func(f health.Finding) bool { return f.Kind != health.VotesVolatile && !isOver(f) })
	}
	return healthy, text, err
}

// isOver reports whether a finding tells only of the past.
func isOver(f health.Finding) bool {
	ofPast := []health.Kind{health.UnstableLink, health.DiskErrors, health.SlowDisk, health.SlowPeer, health.LoggedError, health.DamagedFile}
	return f.IsRecent && !slices.ContainsFunc(f.Consequences, func(k health.Kind) bool { return !slices.Contains(ofPast, k) })
}
