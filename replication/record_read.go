package replication

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
)

// This file keeps a Secondary from answering a read with old data (rule 38).
//
// A write that our data lack is answered only in a generation that a majority of the voters has stored (rule 6). So a
// read waits until a majority has answered a question that was asked after the read had arrived. A peer's report on the
// record precedes its answer, and makes our data Outdated if they are old. No voter binds itself by its answer, so no
// promotion is delayed. All reads that arrive while one question is under way share the next one.

// inquiry counts the questions of a Secondary's readers. Request.question is the one that a read waits for.
type inquiry struct {
	asked, answered uint64
	peers           nodes.Set // The peers that were asked the last question.
}

// confirmRead asks the voters on behalf of a read on a Secondary if that is due, and reports whether the read may start.
func (d *Device) confirmRead(r *Request) bool {
	if !d.recorded() {
		return true
	}
	q := &d.record.inquiry
	if r.question == 0 {
		r.question = q.asked + 1
	}
	isAnswered := r.question <= q.answered
	if !isAnswered && q.answered == q.asked {
		q.asked++
		d.askForReaders()
	}
	isOld := d.disk == state.UpToDate && !d.isCurrent(d.lineage.Current()) // Its resync is about to begin.
	return isAnswered && !isOld && !d.c.cluster.rulesDue                   // The rules may be about to make our data Outdated.
}

func (d *Device) askForReaders() {
	d.record.inquiry.peers = d.memberSet()
	d.askMembers()
}

// collectAnswersForReaders ends the question that is under way when a majority has answered it. A peer that has joined
// since may have reported before the reads arrived, so the question is then asked again.
func (d *Device) collectAnswersForReaders() {
	q := &d.record.inquiry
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
