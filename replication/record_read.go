package replication

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
)

// This file keeps a Secondary from answering a read with stale data (rule SecondaryReads). It works like Raft's
// ReadIndex, and applies if the volume has a record, the value by which a majority of voters agrees on the current
// generation (record_step.go).
//
// A write that our data lack is answered only in a generation that a majority of the voters has stored (rule
// ConfirmedWrites). So a read waits for a round of status reports from a majority, which must begin after the read has
// arrived. A peer's vote report precedes its status report, and makes our data Outdated if they are old. No voter
// grants a lease by its answer, so no promotion is delayed. All reads that arrive while one round is under way share
// the next one.

// readConfirmation counts the rounds that were begun and completed for a Secondary's reads. Request.readRound is the
// round that a read waits for.
type readConfirmation struct {
	asked, answered uint64
	peers           nodes.Set // The peers that were asked in the last round.
}

// confirmRead reports whether a read on a Secondary may start. It begins the round that the read needs, if none is
// under way.
func (d *Device) confirmRead(r *Request) bool {
	if !d.recorded() {
		return true
	}
	q := &d.record.readConfirmation
	if r.readRound == 0 {
		r.readRound = q.asked + 1
	}
	isAnswered := r.readRound <= q.answered
	if !isAnswered && q.answered == q.asked {
		q.asked++
		d.askForReaders()
	}
	isOld := d.disk == state.UpToDate && !d.isCurrent(d.gens.Current()) // Its resync is about to begin.
	return isAnswered && !isOld && !d.c.cluster.rulesDue                // The rules may be about to make our data Outdated.
}

func (d *Device) askForReaders() {
	d.record.readConfirmation.peers = d.memberSet()
	d.askMembers()
}

// collectAnswersForReaders completes the running round when a majority has answered. A peer that has joined since may
// have reported before the reads arrived, so the round is then repeated.
func (d *Device) collectAnswersForReaders() {
	q := &d.record.readConfirmation
	if q.answered == q.asked {
		return
	}
	var answered nodes.Set
	for p := range d.members() {
		answered |= p.conn.node().If(!p.silent())
	}
	switch {
	case d.record.rules.HasMajority(answered & q.peers):
		q.answered = q.asked
	case d.memberSet()&^q.peers != 0:
		d.askForReaders()
	}
}
