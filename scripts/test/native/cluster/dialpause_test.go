package cluster

import (
	"errors"
	"fmt"
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// The other nodes have gone on without a Primary, which ends each connection in its handshake until it is demoted. Its
// core does not pause, because there is no record. Its daemon soon makes only one attempt a second.
func TestFailingHandshakesSlowDown(t *testing.T) {
	c := three(t, native.Options{More: "options { quorum 2; on-no-quorum io-error; }", Net: "rr-conflict retry-connect;"})
	a := c.Nodes[0]
	if err := promoteAndWrite(c, 0, 0x11); err != nil {
		t.Fatal(err)
	}
	a.Daemon().Signal(syscall.SIGSTOP)
	lab.Eventually(t, time.Minute, "a fail-over", func() error { return promoteAndWrite(c, 1, 0x22) })
	before := len(a.Daemon().Log())
	a.Daemon().Signal(syscall.SIGCONT)

	const attempts, judged = 15, 3
	handshake := regexp.MustCompile(`(?m)^(\S+) INF Handshake successful.* peer_node_id=1 `)
	var found [][]string
	lab.Eventually(t, 3*time.Minute, "attempts to connect", func() error {
		if found = handshake.FindAllStringSubmatch(a.Daemon().Log()[before:], attempts); len(found) < attempts {
			return fmt.Errorf("there were %d", len(found))
		}
		return nil
	})
	for i := attempts - judged; i < attempts; i++ {
		earlier, err1 := time.Parse(time.TimeOnly, found[i-1][1])
		later, err2 := time.Parse(time.TimeOnly, found[i][1])
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		if gap := later.Sub(earlier).Abs(); gap < time.Second { // The gap is negative at midnight.
			t.Errorf("attempt %d follows the one before it after %v", i+1, gap)
		}
	}
	a.Run("urbdadm", "secondary", r0)
	bothDisksHold(t, c, 0x22)
}
