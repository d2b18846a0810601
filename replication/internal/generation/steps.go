package generation

// This file decides the steps by which a Primary of a cluster begins a new data generation (rule NewGeneration). The
// Primary asks whether its peers are still there, has the nodes agree on the new UUID if the volume has a record
// (package record), stores the UUID on all disks that get its writes, and tells the remaining peers. Writes wait
// meanwhile. The core calls NextStep, and the methods in begin.go take the steps.

// Stage is how far the beginning of a new generation has got.
type Stage uint8

// The stages follow each other in this order.
const (
	Idle      Stage = iota
	Wanted          // A write is waiting for a new generation.
	Asking          // We are asking the peers whether they are still there.
	Storing         // The generation has begun, but is not yet stable on all disks.
	Informing       // The generation is stable, but the peers that do not follow us have yet to hear of it.
)

// Cluster describes the surroundings of a Primary that is beginning a generation.
type Cluster struct {
	Leads   bool // The Primary has announced data.
	MayGoOn bool // It has quorum and data, and its I/O is not suspended.

	// These fields count before the generation has begun.
	AnyLacks      bool // Some node is not known to get all writes.
	MustPropose   bool // There is a second Primary, and the peers have not heard which generation we will begin.
	AwaitsRecord  bool // No committed record names the next generation yet (rule AgreeFirst).
	HasDrawn      bool // We have chosen a random UUID for that record.
	AwaitsAnswers bool // A peer has yet to answer, or the other Primary goes first.

	// These fields count afterwards.
	Stable              bool // The generation is on stable storage on our disk and on all followers.
	OnGoodDisk          bool // Our disk or a peer's is UpToDate.
	NeedsCurrentVoters  bool // The quorum may rest on a node that does not follow us, or a record has to name the generation.
	AwaitsCurrentVoters bool // Such a node has yet to answer, or that record is not committed yet.
	HasSuccessor        bool // The record already names the generation after it, and no other Primary is going to begin that.
}

// Step is what the Primary does next.
type Step uint8

// Each step from Cancel on ends the attempt, and releases the writes that wait.
const (
	Wait             Step = iota
	Ask                   // It asks all peers for a new status report.
	Draw                  // It chooses a random UUID, and proposes it for the record.
	Begin                 // It begins the generation.
	AskCurrentVoters      // It tells all peers that the generation is settled.
	Cancel                // No new generation is needed any more.
	GiveUp                // None may begin now. One stays due.
	Withdraw              // No disk is known to have the generation, so applications go back to the one before it.
	Repeat                // No quorum knows of the generation, or the record has gone past it. Another one is due before a write is answered.
	Finish                // Writes may be answered in the generation.
)

// NextStep returns the next step (rule NewGeneration). The Primary first asks whether the remaining peers are really
// there. If they are gone too, other nodes may go on without it, and its generation would be a split brain.
func (l *Tracker) NextStep(g *Cluster) Step {
	switch l.stage {
	case Wanted, Asking:
		return g.beforeBeginning(l.stage)
	case Storing:
		return g.whileStoring()
	case Informing:
		return g.whileInforming()
	}
	return Wait
}

func (g *Cluster) beforeBeginning(stage Stage) Step {
	switch {
	case !g.AnyLacks:
		return Cancel
	case stage == Wanted || g.MustPropose:
		return Ask
	case g.AwaitsRecord && !g.HasDrawn:
		return Draw
	case g.AwaitsRecord || g.AwaitsAnswers:
		return Wait
	case !g.Leads || !g.MayGoOn:
		return GiveUp
	}
	return Begin
}

func (g *Cluster) whileStoring() Step {
	switch {
	case !g.Stable:
		return Wait
	case !g.OnGoodDisk:
		return Withdraw
	case !g.MayGoOn:
		return Repeat
	case g.NeedsCurrentVoters:
		return AskCurrentVoters
	}
	return Finish
}

func (g *Cluster) whileInforming() Step {
	switch {
	case g.HasSuccessor:
		return Repeat // No record is going to allow writes in this generation.
	case g.AwaitsCurrentVoters:
		return Wait
	case !g.MayGoOn:
		return Repeat
	}
	return Finish
}
