package cluster

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// In these tests no record can be committed any more. The old record stays until an administrator runs the command that
// the refusal names.

// Beta misses a write. Its configuration then loses alpha and the tie-breaker, and gets a new disk that needs alpha's
// bitmap slot. So adjust forgets alpha by itself.
func TestRecord_OutlastsTheForgetPeerOfAdjust(t *testing.T) {
	c, _, b, _ := leaveBetaBehind(t)
	reboot(t, b)
	text, err := os.ReadFile(b.Root(confFile))
	if err != nil {
		t.Fatal(err)
	}
	renumbered := regexp.MustCompile(`node-id ([02]);`).ReplaceAllString(string(text), "node-id 1$1;")
	b.WriteFile(confFile, renumbered)
	if plan := b.Run("urbdadm", "--dry-run", "adjust", r0); !strings.Contains(plan, "forget-peer r0 0") {
		t.Fatalf("adjust does not forget alpha:\n%s", plan)
	}
	b.Run("urbdadm", "adjust", r0)
	if refusal := b.Fails("urbdadm", "primary", r0).Stderr; !strings.Contains(refusal, "forget-peer") {
		t.Errorf("the refusal does not name the command that goes on: %s", refusal)
	}
	if log := b.Daemon().Log(); strings.Contains(log, "the record has ended") {
		t.Fatalf("adjust has ended the record:\n%s", log)
	}
	b.Run("urbdsetup", "forget-peer", r0, "0")
	if err := logHas(c.Nodes[1], "the record has ended: forget-peer"); err != nil {
		t.Error(err)
	}
}

// Two of three nodes lose their votes while alpha is down.
func TestRecord_OutlastsLostVotes(t *testing.T) {
	c, a, b, tieBreaker := withTieBreaker(t, native.Options{More: majority})
	promiseIs(t, c, "urbd")
	if err := promoteAndWrite(c, 0, 0x22); err != nil {
		t.Fatal(err)
	}
	a.Run("urbdadm", "secondary", r0)
	everywhere(c, "down", r0)
	for _, n := range []*native.Node{b, tieBreaker} {
		n.Run("rm", "-r", native.VotesDir)
	}
	everywhere(c, "up", r0)
	meshed(c)
	refusal := strings.Join(strings.Fields(a.Fails("urbdadm", "primary", r0).Stderr), " ")
	if !strings.Contains(refusal, "have lost their votes") || !strings.Contains(refusal, "run 'primary --force' on the node with the newest disk") {
		t.Errorf("the refusal does not say what to do: %s", refusal)
	}
	a.Run("urbdadm", "primary", "--force", r0)
	bothDisksHold(t, c, 0x22)
	promiseIs(t, c, "urbd")
}
