package node

import (
	"maps"
	"testing"

	"github.com/urbd/urbd/replication"
)

// In these tests a daemon ends after its core has changed the role, and before the journal knows of that.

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

func TestDemotionThatTheJournalLacks(t *testing.T) {
	n := loneNode(t)
	must(t, "primary", n.Primary(t.Context(), "r", false))
	r := n.find("r")
	must(t, "the core's demotion", r.command(t.Context(), &replication.Command{Kind: replication.CmdSecondary, Force: true}))
	n.stop()
	n.restart()
	if r = n.find("r"); !maps.Equal(r.exposures(), r.notedExposures) {
		t.Errorf("the next daemon resumes with %v, and the notes have %v", r.exposures(), r.notedExposures)
	}
}
