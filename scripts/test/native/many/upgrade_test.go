package many

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
)

// handedOver matches the answer of "urbd upgrade".
var handedOver = regexp.MustCompile(`handed over to .*\(pid (\d+)\); I/O waited for at most (\S+)`)

// TestUpgrade prints for how long I/O waits when the daemon of a node is replaced that is Primary for all its resources.
// It fails if a write of one of up to 100 resources waits for more than a second, which needs a quiet machine.
func TestUpgrade(t *testing.T) { forEachStep(t, measureUpgrade) }

func measureUpgrade(t *testing.T, count int) {
	p := newPair(t, count)
	a, b := p.nodes[0], p.nodes[1]
	p.connectAll()
	clients := a.dialAll(count)
	for range 3 {
		var said time.Duration
		peerBefore, began := b.processCPU(), time.Now()
		longest := a.writeDuring(clients, func() { said = a.upgrade() })
		t.Logf("%5d resources: a write waits for %v, and urbd says %v; the upgrade takes %v; CPU time of the next daemon %v, and of the peer %v",
			count, longest.Round(time.Millisecond), said, time.Since(began).Round(time.Millisecond),
			a.processCPU().Round(time.Millisecond), (b.processCPU() - peerBefore).Round(time.Millisecond))
		a.follow()
		a.awaitConnected(count, time.Minute)
		if count <= 100 && max(longest, said) > time.Second {
			t.Errorf("I/O has waited for %v", max(longest, said))
		}
	}
}

// dialAll makes the node Primary for all resources, and returns a client of each.
func (n *node) dialAll(count int) (clients []*native.Client) {
	n.t.Helper()
	for minor := range count {
		n.Run("urbdsetup", "new-current-uuid", strconv.Itoa(minor), "--clear-bitmap")
	}
	n.RunFor(10*time.Minute, "urbdadm", "primary", "all")
	for minor := range count {
		c, err := native.Dial(n.Root(fmt.Sprintf("/run/urbd/nbd/%d.sock", minor)))
		if err != nil {
			n.t.Fatalf("%s: minor %d: %v", n.Name, minor, err)
		}
		n.t.Cleanup(func() { _ = c.Close() })
		clients = append(clients, c)
	}
	return clients
}

// writeEvery is the pause between two writes of a client. A pause of its resource may be that much longer than its wait.
const writeEvery = 250 * time.Millisecond

// writeDuring has each client write until do has returned, and once more. It returns the longest time that a write took.
func (n *node) writeDuring(clients []*native.Client, do func()) time.Duration {
	var writers sync.WaitGroup
	var isOver atomic.Bool
	longest := make([]time.Duration, len(clients))
	for i, c := range clients {
		writers.Go(func() {
			for isLast := false; !isLast; time.Sleep(writeEvery) {
				isLast = isOver.Load()
				began := time.Now()
				if err := c.Do(native.Write, 0, 0, make([]byte, 4096)); err != nil {
					n.t.Errorf("%s: a write to minor %d: %v", n.Name, i, err)
					return
				}
				longest[i] = max(longest[i], time.Since(began))
			}
		})
	}
	defer isOver.Store(true)
	do()
	isOver.Store(true)
	writers.Wait()
	return slices.Max(longest)
}

// upgrade replaces the daemon, and returns for how long it says that I/O has waited.
func (n *node) upgrade() time.Duration {
	n.t.Helper()
	answer := n.RunFor(10*time.Minute, "urbd", "upgrade")
	found := handedOver.FindStringSubmatch(answer)
	if found == nil {
		n.t.Fatalf("urbd upgrade says: %s", answer)
	}
	pid, _ := strconv.Atoi(found[1]) // These are digits.
	n.daemon = n.daemon.Adopt(pid)
	waited, err := time.ParseDuration(found[2])
	if err != nil {
		n.t.Fatalf("urbd upgrade says: %s", answer)
	}
	return waited
}

// deserter is a successor that ends when it is given its first turn.
const deserter = `#!/bin/bash
echo '{"Version":"deserter","Level":6}' >&3
read -t 600 -u 3
echo "$REPLY" >/run/turn
exit 5
`

// The clients of all resources outlast a successor that fails in a turn, and one that takes the resources over in turns.
func TestUpgradeInTurns(t *testing.T) {
	const count = 10 // Two of them go ahead.
	p := newPair(t, count, "net { ping-timeout 300; socket-check-timeout 20; }")
	a := p.nodes[0]
	p.connectAll()
	clients := a.dialAll(count)
	program := "/run/deserter"
	if err := os.WriteFile(a.Root(program)+".txt", []byte(deserter), 0o644); err != nil {
		t.Fatal(err)
	}
	a.Run("install", program+".txt", program) // A file that this process has had open for writing may be too busy to run.
	a.writeDuring(clients, func() {
		if o := a.Fails("urbd", "upgrade", program); !strings.Contains(o.Stderr, "was taken out again") {
			t.Errorf("the upgrade to a deserter says: %s", o.Stderr)
		}
	})
	if turn := a.Run("cat", "/run/turn"); !strings.Contains(turn, `["r0000","r0001"]`) {
		t.Errorf("the deserter was told %s", turn)
	}
	a.writeDuring(clients, func() { a.upgrade() })
	a.follow()
	a.awaitConnected(count, time.Minute)
}
