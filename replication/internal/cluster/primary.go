package cluster

import (
	"github.com/urbd/urbd/replication/internal/generation"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/uuid"
)

// This file decides which peer's data a Primary without an UpToDate disk of its own shows to its applications (rule
// AnnounceData). The core passes each connected disk to Choice.Consider, and acts on Choice.Outcome. The Primary then
// announces the stamp of the chosen disk, which is the version of its data within their generation, and uses only the
// disks that have the same data.

// Candidate describes the disk of a peer.
type Candidate struct {
	Report            peerreport.Report
	HasAnsweredWrites bool // Its generation contains every write that we have answered.
	IsShown           bool // Its generation is the one that our applications see.
	IsOurTarget       bool // We are the source of a resync to it.
	HasOtherPrimary   bool // It gets the writes of a Primary that we cannot reach.
	Forks             bool // A second Primary goes on in a different generation.
}

// Choice is the search for the best disk (rule AnnounceData). Its zero value has considered none.
type Choice struct {
	Best  Candidate
	found bool
}

// Consider takes one more disk into account. Within a generation the highest stamp wins. The successor of the
// generation that applications see wins over that generation, or the two would fork.
func (c *Choice) Consider(p *Candidate) {
	hasOurData := p.Report.IsConsistent() && p.HasAnsweredWrites
	if !hasOurData || p.IsOurTarget || p.HasOtherPrimary || p.Forks {
		return
	}
	best := &c.Best.Report
	better := c.Best.IsShown
	if uuid.Same(best.Gen, p.Report.Gen) {
		better = best.Stamp.Less(p.Report.Stamp)
	}
	if !c.found || better {
		c.Best, c.found = *p, true
	}
}

// Outcome is what a Primary does after its search.
type Outcome uint8

// These are the results of Choice.Outcome.
const (
	NoData       Outcome = iota // No disk in reach may serve the applications.
	KeepData                    // There is nothing new to announce.
	AnnounceBest                // The Primary announces the data of Best, and asks who else has them.
)

// Outcome returns what follows from the search. leads says whether the Primary has announced data, and stamp names
// them. It does not change its data while their generation is being stored.
func (c *Choice) Outcome(leads bool, stamp peerreport.Stamp, stage generation.Stage) Outcome {
	announced := leads && c.Best.IsShown && stamp.Same(c.Best.Report.Stamp)
	switch {
	case !c.found:
		return NoData
	case announced || stage == generation.Storing:
		return KeepData
	}
	return AnnounceBest
}

// Exposure describes the generation that a Primary's applications see.
type Exposure struct {
	Stage        generation.Stage
	IsNext       bool // The last committed record names this generation only as the next one.
	HasData      bool // This Primary or a second one has announced data.
	IsInReach    bool // A consistent disk in reach has this generation.
	IsRemembered bool // A peer remembers this generation, and calls the disks of the previous one Outdated.
}

// GoesBack reports whether the Primary returns to the generation before the exposed one (rule AnnounceData). No write
// has been answered in a generation that the record names only as Next (rule ConfirmedWrites), and the disks that
// showed it may never have stored it. A Primary that insisted on that generation would refuse current disks forever.
// While the Primary is storing a generation of its own, generation.Tracker.NextStep decides this instead.
func (e Exposure) GoesBack() bool {
	return e.IsNext && !e.HasData && !e.IsInReach && !e.IsRemembered && e.Stage != generation.Storing
}
