package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// resyncsAre waits until each volume of n is in a state, or paused for a reason.
func resyncsAre(t *testing.T, n *native.Node, want string) {
	t.Helper()
	lab.Eventually(t, 20*time.Second, want, func() error {
		var all []string
		for volume := range strings.Fields(want) {
			if f := n.Figures(volume); f.Suspended == "no" {
				all = append(all, f.Replication)
			} else {
				all = append(all, f.Suspended)
			}
		}
		if got := strings.Join(all, " "); got != want {
			return fmt.Errorf("%s has %s", n.Name, got)
		}
		return nil
	})
}

func TestScenario_max_parallel_resyncs(t *testing.T) {
	t.Setenv("URBD_MAX_PARALLEL_RESYNCS", "2")
	c := native.New(t, native.Options{Volumes: 3, DiskMB: diskMB, Net: "verify-alg crc32c;"})
	a, b := c.Nodes[0], c.Nodes[1]
	limit := func(n *native.Node, to string) { n.Shell("echo " + to + " >/run/urbd/max_parallel_resyncs") }
	rate := func(volume, to string) {
		b.Run("urbdsetup", "peer-device-options", r0, "0", volume, "--c-plan-ahead=0", "--resync-rate="+to)
	}
	limit(a, "0")
	for _, volume := range []string{"0", "1", "2"} {
		rate(volume, "100k")
		b.Run("urbdadm", "invalidate", r0+"/"+volume)
	}
	resyncsAre(t, b, "SyncTarget SyncTarget max-parallel")
	resyncsAre(t, a, "SyncSource SyncSource peer")
	limit(b, "0")
	resyncsAre(t, b, "SyncTarget SyncTarget SyncTarget")
	limit(b, "1")
	resyncsAre(t, b, "SyncTarget max-parallel max-parallel")

	b.Run("urbdadm", "pause-sync", r0+"/0")
	resyncsAre(t, b, "user SyncTarget max-parallel")
	rate("1", "1G")
	resyncsAre(t, b, "user Established SyncTarget")
	rate("1", "100k")
	b.Run("urbdadm", "verify", r0+"/1")
	resyncsAre(t, b, "user VerifyS max-parallel")

	b.Run("urbdadm", "disconnect", r0)
	b.Run("urbdadm", "resume-sync", r0+"/0")
	resyncsAre(t, b, "Off Off Off")
	limit(a, "1") // both have one, and neither waits for the other
	b.Run("urbdadm", "connect", r0)
	lab.Eventually(t, 20*time.Second, "one resync of two", func() error {
		if x, y := b.Figures(0), b.Figures(2); x.Replication+y.Replication != "SyncTargetPausedSyncT" {
			return fmt.Errorf("%+v, %+v", x, y)
		}
		return nil
	})
	rate("0", "1G")
	rate("2", "1G")
	resyncsAre(t, b, "Established Established Established")
	c.InSync()
}
