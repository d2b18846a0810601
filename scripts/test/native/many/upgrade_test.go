package many

import (
	"regexp"
	"strconv"
	"testing"
	"time"
)

// handedOver matches the answer of "urbd upgrade".
var handedOver = regexp.MustCompile(`handed over to .*\(pid (\d+)\); I/O waited for at most (\S+)`)

// TestUpgrade prints for how long I/O waits when the daemon of a node is replaced that is Primary for all its resources.
// The CPU time does not depend on how busy the machine is. It includes what the next daemon does before the pause.
func TestUpgrade(t *testing.T) { forEachStep(t, measureUpgrade) }

func measureUpgrade(t *testing.T, count int) {
	p := newPair(t, count)
	a, b := p.nodes[0], p.nodes[1]
	p.each(func(n *node) { n.RunFor(10*time.Minute, "urbdadm", "up", "all") })
	p.each(func(n *node) { n.awaitConnected(count, time.Minute) })
	for minor := range count {
		a.Run("urbdsetup", "new-current-uuid", strconv.Itoa(minor), "--clear-bitmap")
	}
	a.RunFor(10*time.Minute, "urbdadm", "primary", "all")
	for range 3 {
		peerBefore := b.processCPU()
		answer := a.Run("urbd", "upgrade")
		found := handedOver.FindStringSubmatch(answer)
		if found == nil {
			t.Fatalf("urbd upgrade says: %s", answer)
		}
		pid, _ := strconv.Atoi(found[1]) // These are digits.
		a.daemon = a.daemon.Adopt(pid)
		t.Logf("%5d resources: I/O waits for %s; CPU time of the next daemon %v, and of the peer %v", count, found[2],
			a.processCPU().Round(time.Millisecond), (b.processCPU() - peerBefore).Round(time.Millisecond))
		a.follow()
		a.awaitConnected(count, time.Minute)
	}
}
