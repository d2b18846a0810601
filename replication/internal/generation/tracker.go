package generation

import "github.com/urbd/urbd/replication/uuid"

// This file defines the Tracker, and what it preserves across a failed promotion or a restart of the daemon.

// Tracker has the generations of one volume on this node.
type Tracker struct {
	table

	isDue   bool  // A new current UUID is due, but has been put off (NEW_CUR_UUID).
	stage   Stage // How far a Primary of a cluster is with beginning a generation.
	storing int   // How many writes of the superblock hold back the answers to writes that some disk lacks.

	seen     uint64 // While a new generation is being stored: the generation that applications saw before.
	unseen   uint64 // A generation in which no application saw data, because its disk was lost while it began.
	proposed uint64 // The generation that we have announced as our next one while we ask the peers, or 0.
	drawn    uint64 // The generation that we have proposed for the record (package record) in this attempt, or 0.
	last     ownGeneration

	lost lostDisk
}

// HoldsWrites reports whether a write that some disk lacks has to wait for its answer.
func (l *Tracker) HoldsWrites() bool { return l.stage != Idle || l.storing > 0 }

// Shown returns the generation that applications have seen. They see nothing of a new generation until it is on disk.
func (l *Tracker) Shown() uint64 {
	if l.seen != 0 {
		return l.seen
	}
	return l.exposed
}

// Unseen returns a generation that may be on a disk although applications saw nothing of it, or 0.
func (l *Tracker) Unseen() uint64 { return l.unseen }

// Saved is a snapshot of our generations. Two snapshots are equal if nothing has changed in between.
type Saved struct {
	own     own
	exposed uint64
}

// Exposed returns the generation that was exposed then.
func (s *Saved) Exposed() uint64 { return s.exposed }

// Save returns our present generations.
func (l *Tracker) Save() Saved { return Saved{l.own, l.exposed} }

// UndoPromotion goes back to the generations from before a promotion after which nothing was written.
func (l *Tracker) UndoPromotion(before Saved) {
	l.back(before.own)
	l.MarkRole(false)
	l.exposed = before.exposed
}

// Resume takes over what the daemon before this one knew as Primary: its Unseen and LacksWrites, and the generation for
// which HasWrittenAloneIn held, or 0.
func (l *Tracker) Resume(unseen uint64, lacksWrites bool, wroteAloneIn uint64) {
	l.unseen, l.lost.lacksWrites = unseen, lacksWrites
	if wroteAloneIn != 0 {
		l.lost.wroteAloneIn = wroteAloneIn
	}
}

// is reports whether a remembered generation is set, and is gen.
func is(remembered, gen uint64) bool { return remembered != 0 && uuid.Same(remembered, gen) }
