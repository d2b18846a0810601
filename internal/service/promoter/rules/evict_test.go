package rules

import (
	"testing"
	"time"
)

func TestHoldersAreKilledWhenTheRoleIsLostDuringAStop(t *testing.T) {
	for _, job := range []Job{StopUnits, Unmount} {
		n := running(t)
		n.hangs, n.resource.HasRival = job, true
		n.run(time.Second)
		n.resource.IsPrimary = false
		if !n.Step(&n.facts).Evict {
			t.Errorf("the holders are spared while %v", n.Phase)
		}
		if n.Step(&n.facts).Evict {
			t.Errorf("while %v, programs are killed that have opened the Secondary since", n.Phase)
		}
	}
}

func TestOwnDemotionKillsNothing(t *testing.T) {
	n := running(t)
	n.hangs, n.facts.Intent = Demote, Leave
	n.until(t, Demoting)
	n.resource.IsPrimary = false
	if n.Step(&n.facts).Evict {
		t.Error("a move kills the programs that read on the Secondary")
	}
}
