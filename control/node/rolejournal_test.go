package node

import (
	"maps"
	"os"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// In these tests a daemon or an engine ends in the middle of a change of role.

func TestPromotionThatTheJournalLacks(t *testing.T) {
	n := loneNode(t)
	r := n.find("r")
	must(t, "the core's promotion", r.command(t.Context(), &replication.Command{Kind: replication.CmdPrimary}))
	n.setHeldOpen(true)
	defer n.setHeldOpen(false)
	n.stop()
	n.restart()
	if got := n.find("r").currentRole(); got != openedPrimary {
		t.Errorf("the next daemon has the role %d, want %d", got, openedPrimary)
	}
}

// The journal lacks a demotion only if it could not be written.
func TestDemotionThatTheJournalLacks(t *testing.T) {
	n := loneNode(t)
	must(t, "primary", n.Primary(t.Context(), "r", false))
	r := n.find("r")
	must(t, "the core's demotion", r.command(t.Context(), &replication.Command{Kind: replication.CmdSecondary, Force: true}))
	n.stop()
	n.restart()
	if r = n.find("r"); !maps.Equal(r.exposures(), r.journalledExposures) {
		t.Errorf("the next daemon resumes with %v, and the notes have %v", r.exposures(), r.journalledExposures)
	}
}

// dieAfterCoreDemotion ends the daemon of a Primary as if it had died just after its core had told the peer of a
// demotion.
func (n *testNode) dieAfterCoreDemotion(peer *testNode, force bool) {
	r := n.find("r")
	noError(n.t, r.lockAdmin(n.t.Context())) // This keeps the daemon from replacing the device.
	n.publisher.mu.Lock()                    // The command stops at this lock when it has the core's answer.
	done := make(chan control.Result)
	go func() {
		done <- r.demoteAndEndReading(n.t.Context(), &replication.Command{Kind: replication.CmdSecondary, Force: force})
	}()
	peer.await("the demotion", func(_ genl.DeviceInfo, c genl.ConnectionInfo, _ genl.PeerDeviceInfo) bool {
		return c.Role == genl.RoleSecondary
	})
	record, err := os.ReadFile(r.journalFile())
	n.publisher.mu.Unlock()
	must(n.t, "secondary", <-done)
	r.endTasks()
	r.unlockAdmin()
	n.stop()
	noError(n.t, err, os.WriteFile(r.journalFile(), record, 0o600))
}

// A peer that has heard of a demotion may be promoted. So the next daemon must not become Primary again, and must not
// serve the programs that a forced demotion has thrown out.
func TestDemotionOutlastsTheDaemon(t *testing.T) {
	t.Parallel()
	for name, force := range map[string]bool{"with force": true, "without force": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := syncedPair(t)
			tag := a.live(100).info.SrvFlags
			a.dieAfterCoreDemotion(b, force)
			b.await("loss of the peer", disconnected)
			must(t, "disconnect", b.Disconnect(t.Context(), b.peer(), true))
			must(t, "primary", b.Primary(t.Context(), "r", true))
			a.restart()
			noError(t, a.AwaitRecovery(t.Context()))
			if a.find("r").status().Role == state.Primary {
				t.Error("both nodes are Primary")
			}
			if replaced := a.live(100).info.SrvFlags != tag; replaced != force {
				t.Errorf("the device was replaced: %v, want %v", replaced, force)
			}
		})
	}
}

func TestDemotionThatTheCoreHasNotBegun(t *testing.T) {
	for to, want := range map[role]role{secondary: openedPrimary, forcedSecondary: forcedSecondary} {
		n := loneNode(t)
		must(t, "primary", n.Primary(t.Context(), "r", false))
		r := n.find("r")
		r.journalDemotion(&demotion{to: to})
		r.endTasks()
		noError(t, r.stop(), r.startEngine())
		if got := r.currentRole(); got != want {
			t.Errorf("after a demotion to the role %d, the next engine has the role %d, want %d", to, got, want)
		}
	}
}

func TestRefusedDemotionLeavesTheJournal(t *testing.T) {
	n := loneNode(t)
	must(t, "primary", n.Primary(t.Context(), "r", false))
	tag := n.live(100).info.SrvFlags
	r := n.find("r")
	must(t, "hand over", r.command(t.Context(), &replication.Command{Kind: replication.CmdHandOver}))
	if res := r.demoteAndEndReading(t.Context(), &replication.Command{Kind: replication.CmdSecondary, Force: true}); res.Succeeded() {
		t.Fatal("a core that has handed over was demoted")
	}
	n.stop()
	n.restart()
	noError(t, n.AwaitRecovery(t.Context()))
	if got := n.find("r").currentRole(); got != commandedPrimary {
		t.Errorf("the next daemon has the role %d, want %d", got, commandedPrimary)
	}
	if n.live(100).info.SrvFlags != tag {
		t.Error("the device was replaced")
	}
}
