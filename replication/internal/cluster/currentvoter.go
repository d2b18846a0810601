package cluster

import (
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/uuid"
)

// This file has what a node remembers of the generations that were in use, whether or not it has a disk. A tie-breaker
// votes for quorum without having the data. It therefore remembers the newest generation, so that its vote cannot help
// to promote a disk with an older one. A node with this knowledge is called a current voter.

// CurrentVoter is a node's knowledge of the newest settled generation (rule CurrentVoters). It keeps a quorum with that
// node from promoting a stale disk. A generation is settled when it is stable on all disks that follow the Primary
// which began it.
type CurrentVoter struct {
	Newest *uuid9.Ancestry // That generation with its ancestors, or nil if none is known.
}

// IsNewest reports whether gen is the newest settled generation that the current voter knows.
func (w *CurrentVoter) IsNewest(gen uint64) bool {
	return w.Newest != nil && uuid.Same(w.Newest.Current, gen)
}

// IsSuperseded reports whether gen is an ancestor of the newest settled generation.
func (w *CurrentVoter) IsSuperseded(gen uint64) bool {
	return w.Newest != nil && !uuid.Same(gen, 0) && w.Newest.DescendsFrom(gen)
}

// IsSibling reports whether gen is a dead end: it was begun after an ancestor of the newest generation, but the cluster
// has continued from that ancestor in another generation. The check value of a generation can match one of the many
// ancestors by chance, so a child of the newest generation never counts as its sibling.
func (w *CurrentVoter) IsSibling(gen uint64) bool {
	return w.Newest != nil && !w.IsNewest(gen) && w.Newest.NamesParentOf(gen) && !w.Newest.IsParentOf(gen)
}

// ContinuesIn reports whether the given generation is the newest settled one, or descends from it.
func (w *CurrentVoter) ContinuesIn(descent *uuid9.Ancestry) bool {
	return w.Newest == nil || w.IsNewest(descent.Current) || descent.DescendsFrom(w.Newest.Current)
}

// Forget drops a generation that an administrator or a policy has given up.
func (w *CurrentVoter) Forget(gen uint64) {
	if w.IsNewest(gen) {
		w.Newest = nil
	}
}
