package cluster

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/generation"
	"github.com/urbd/urbd/replication/internal/peerreport"
)

// Rule AnnounceData chooses the data of a Primary that has no good disk.
func TestChoice(t *testing.T) {
	const shown, successor = 10, 20
	disk := func(gen, at uint64) Candidate {
		return Candidate{Report: peerreport.Report{Disk: consistent, Gen: gen, Stamp: peerreport.Stamp{At: at}}, HasAnsweredWrites: true, IsShown: gen == shown}
	}
	unfit := make([]Candidate, 5)
	for i := range unfit {
		unfit[i] = disk(shown, 9)
	}
	unfit[0].Report.Disk, unfit[1].HasAnsweredWrites, unfit[2].IsOurTarget, unfit[3].HasOtherPrimary, unfit[4].Forks = inconsistent, false, true, true, true
	for _, c := range []struct {
		name  string
		disks []Candidate
		leads bool // We have announced the position 5.
		stage generation.Stage
		want  Outcome
		at    uint64
	}{
		{"no disk is fit", unfit, true, generation.Idle, NoData, 0},
		{"the highest stamp", []Candidate{disk(shown, 4), disk(shown, 6), disk(shown, 5)}, true, generation.Idle, AnnounceBest, 6},
		{"the successor comes last", []Candidate{disk(shown, 6), disk(successor, 5)}, true, generation.Idle, AnnounceBest, 5},
		{"the successor comes first", []Candidate{disk(successor, 1), disk(shown, 6)}, true, generation.Idle, AnnounceBest, 1},
		{"the data that we have announced", []Candidate{disk(shown, 5)}, true, generation.Idle, KeepData, 5},
		{"the same data after we had none", []Candidate{disk(shown, 5)}, false, generation.Idle, AnnounceBest, 5},
		{"a generation is being stored", []Candidate{disk(shown, 6)}, true, generation.Storing, KeepData, 6},
	} {
		var choice Choice
		for _, d := range c.disks {
			choice.Consider(&d)
		}
		if got := choice.Outcome(c.leads, peerreport.Stamp{At: 5}, c.stage); got != c.want || choice.Best.Report.Stamp.At != c.at {
			t.Errorf("%s: outcome %d with %v, want %d at %d", c.name, got, choice.Best.Report.Stamp, c.want, c.at)
		}
	}
}

// Rule AnnounceData lets a Primary go back from the record's Next to its Gen.
func TestExposureGoesBack(t *testing.T) {
	for _, c := range []struct {
		name string
		is   Exposure
		want bool
	}{
		{"no disk in reach has the next generation", Exposure{IsNext: true}, true},
		{"a write waits for a generation", Exposure{IsNext: true, Stage: generation.Asking}, true},
		{"writes may have been answered in the generation", Exposure{}, false},
		{"a Primary uses the generation", Exposure{IsNext: true, HasData: true}, false},
		{"a disk in reach has it", Exposure{IsNext: true, IsInReach: true}, false},
		{"the older disks are Outdated", Exposure{IsNext: true, IsRemembered: true}, false},
		{"the Primary is storing it", Exposure{IsNext: true, Stage: generation.Storing}, false},
	} {
		if got := c.is.GoesBack(); got != c.want {
			t.Errorf("%s: GoesBack is %v, want %v", c.name, got, c.want)
		}
	}
}
