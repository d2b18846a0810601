package generation

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// This file has the two ways in which a Primary begins a new data generation, which is a new current UUID. A pair of
// nodes begins it at once, as DRBD does. A cluster begins it in stages: the core asks Tracker.NextStep (steps.go) what
// to do, and calls the method of that name here. The exposed generation is the one in which this node reads and writes.
// Tracker.seen is the previous one while the new one is not stable yet, and Tracker.unseen is a generation that was
// begun and taken back.

// In a pair, a generation begins at once.

// BeginAlone begins the generation next, which the nodes in lacking do not get. It returns the generation that was
// exposed until now. The caller stores the superblock between BeginStoring and EndStoring. Mirrors drbd_uuid_new_current.
func (l *Tracker) BeginAlone(lacking nodes.Set, next uint64, primary bool) (before uint64) {
	before, l.isDue = l.exposed, false
	if l.seen == 0 {
		l.seen = before
	}
	l.begin(lacking, next, primary)
	return before
}

// StoringFailed takes applications back to the generation before, because the disk was lost while next was stored. They
// have seen no data of next, but the disk may have it.
func (l *Tracker) StoringFailed(before, next uint64) { l.exposed, l.unseen = before, next }

// BeginStoring holds writes until a superblock is stable: one with a new generation, a worse disk state or a larger size.
func (l *Tracker) BeginStoring() { l.storing++ }

// EndStoring notes that such a superblock is stable, or has failed.
func (l *Tracker) EndStoring() {
	if l.storing == 0 {
		panic("generation: a superblock has been stored that no write was held for")
	}
	l.storing--
	if !l.HoldsWrites() {
		l.seen = 0
	}
}

// In a cluster, a generation begins in stages. Writes wait from the first stage to the last.

// Stage returns how far the beginning of a generation has got.
func (l *Tracker) Stage() Stage { return l.stage }

// IsBeginning reports whether a generation is being begun in stages.
func (l *Tracker) IsBeginning() bool { return l.stage != Idle }

func (l *Tracker) mustBeIn(what string, first, last Stage) {
	if l.stage < first || l.stage > last {
		panic(fmt.Sprintf("generation: %s in stage %d", what, l.stage))
	}
}

// Want starts the generation that is due, because a write needs it.
func (l *Tracker) Want() {
	l.mustBeIn("a second beginning", Idle, Idle)
	if !l.isDue {
		panic("generation: a generation is wanted that is not due")
	}
	l.stage = Wanted
}

// Ask carries out the step Ask. With a second Primary, proposal is the generation that we announce as our next one.
// Otherwise it is 0.
func (l *Tracker) Ask(proposal uint64) {
	l.mustBeIn("a question to the peers", Wanted, Asking)
	l.stage, l.proposed, l.drawn = Asking, proposal, 0
}

// Proposed returns the generation that the peers are told as our next one, or 0.
func (l *Tracker) Proposed() uint64 { return l.proposed }

// Draw carries out the step Draw: the random UUID gen is proposed as the next generation of the record, on which the
// nodes agree by Paxos.
func (l *Tracker) Draw(gen uint64) {
	l.mustBeIn("a generation drawn for the record", Asking, Asking)
	l.drawn = gen
}

// Drawn returns the generation that was last offered to the record, or 0.
func (l *Tracker) Drawn() uint64 { return l.drawn }

// Begin carries out the step Begin. If next is left over from an earlier attempt, a lost peer may have it, and another
// generation stays due.
func (l *Tracker) Begin(next uint64, isLeftOver bool) {
	l.mustBeIn("the beginning of a generation", Asking, Asking)
	l.EnterSuccessor(next)
	l.isDue = isLeftOver
}

// EnterSuccessor begins a generation that the record names already, without asking the peers. Another one stays due.
func (l *Tracker) EnterSuccessor(next uint64) {
	l.stage, l.proposed, l.isDue = Storing, 0, true
	l.seen, l.unseen, l.exposed = l.exposed, 0, next
}

// AskCurrentVoters carries out the step AskCurrentVoters, in which all peers are told of the generation. It is stable,
// so applications may be shown it.
func (l *Tracker) AskCurrentVoters() {
	l.mustBeIn("a question to the current voters", Storing, Storing)
	l.stage, l.seen = Informing, 0
}

// End carries out one of the steps that end an attempt. line is the Line of our peerreport.Stamp, which identifies our
// sequence of writes.
func (l *Tracker) End(step Step, line uint64) {
	l.mustBeIn("the end of an attempt", Wanted, Informing)
	switch step {
	case Cancel:
		l.isDue = false
	case Withdraw:
		l.Withdraw(l.seen)
	case Repeat:
		l.isDue = true
	case Finish:
		l.last = ownGeneration{}
		if !l.isDue {
			l.last = ownGeneration{l.exposed, line}
		}
	case GiveUp:
	default:
		panic(fmt.Sprintf("generation: step %d does not end an attempt", step))
	}
	l.stage, l.proposed, l.seen = Idle, 0, 0
}

// Withdraw takes applications back to the generation before the exposed one, in which no write was answered. The
// exposed one may be on a disk that is away, so it is begun again before the next write.
func (l *Tracker) Withdraw(before uint64) { l.unseen, l.exposed, l.isDue = l.exposed, before, true }

// UndoWithdrawal exposes the withdrawn generation again, because the record has confirmed it after all.
func (l *Tracker) UndoWithdrawal() { l.exposed, l.unseen = l.unseen, 0 }

// Follow exposes a generation that another Primary has begun, and returns the one before it. Without a good disk of our
// own we cannot fall back behind it: the peers' disks had our own new generation before this one began.
func (l *Tracker) Follow(next uint64, hasGoodDisk bool) (before uint64) {
	if l.stage == Storing && !hasGoodDisk {
		l.seen = next
	}
	before, l.exposed = l.exposed, next
	return before
}

// ShowUntilStored makes Shown return gen while a Primary's disk stores the generation after it. Otherwise, if the daemon
// died in between, the next daemon would refuse the disk as too old. If the result is true, the caller has the superblock
// written, and then calls SuccessorStored.
func (l *Tracker) ShowUntilStored(gen uint64) (mustStore bool) {
	if l.seen != 0 {
		return false
	}
	l.seen = gen
	return true
}

// SuccessorStored ends ShowUntilStored, unless a generation of our own has begun since.
func (l *Tracker) SuccessorStored(gen uint64) {
	if l.seen == gen && l.stage != Storing {
		l.seen = 0
	}
}
