package node

import (
	"slices"

	"github.com/urbd/urbd/replication/engine"
)

// This file gives a new engine the right role if its predecessor has died in the middle of a change of role.
//
// The journal says Primary only while the core surely is. So a promotion is journalled after the core has made it, and
// a demotion before the core begins it. The core tells its peers of a demotion before it answers the command, and one
// of them may be promoted at once. An engine that resumed as Primary after that could be a second writer.
//
// The engine's request journal says exactly whether the core was Primary, and corrects a resource journal that says
// Secondary.

// demotion describes what a demotion will have changed when the core has made it.
type demotion struct {
	to      role
	dropped []*volume // The volumes whose devices are to be removed without waiting for their users.
}

// journalDemotion writes the journal as it will be after the demotion d. With nil it takes that back.
func (r *resource) journalDemotion(d *demotion) {
	r.mu.Lock()
	r.demotion = d
	r.mu.Unlock()
	if err := r.writeJournal(); err != nil {
		r.log.Error().EmbedObject(failedJournal).Err(err).Msg("journal: a restarted daemon could take the wrong role")
	}
}

// journalledRole returns the role that the journal is to have. The caller holds mu.
func (r *resource) journalledRole() role {
	if r.demotion != nil {
		return r.demotion.to
	}
	return r.role
}

// isJournalledAsDropped reports whether the next engine is to remove the device of v. The caller holds mu.
func (r *resource) isJournalledAsDropped(v *volume) bool {
	return v.dev.dropped || r.demotion != nil && slices.Contains(r.demotion.dropped, v)
}

// restoreRole sets the role with which a new engine starts. That is the journal's role, unless the last core was
// Primary when it died. That core may have answered writes, so the resource then counts as promoted by an open.
//
// There are two exceptions. A forced demotion is always completed, because it may have failed requests already. And the
// request journal of a daemon that kept no votes is not trusted, because such an old version may have left a promotion
// in it that ended long ago.
func (r *resource) restoreRole(requestJournal *engine.RequestJournal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range r.volumes {
		if v.dev != nil {
			v.dev.dropped = r.isJournalledAsDropped(v)
		}
	}
	r.role, r.demotion = r.journalledRole(), nil
	if requestJournal.WasPrimary() && r.role == secondary && len(r.volumes) > 0 && !r.predecessorKeptNoVotes {
		r.role = openedPrimary
	}
	if !r.role.primary() {
		requestJournal.ForgetShown()
	}
}
