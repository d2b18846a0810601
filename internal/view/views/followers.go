package views

import (
	"slices"

	"github.com/urbd/urbd/replication/engine/grains"
)

// This file tracks which blocks have changed between backups. A follower is a backup destination, and each backup reads
// from a view, a temporary snapshot that is named by a mark. The engine, the daemon's I/O path of the resource,
// collects all writes since the last view in one set, which is a bitmap of the volume. Each new view takes that set
// over, and adds it to the sets of the followers.

// mostFollowers limits the memory for a volume, because each follower costs two sets. A further one evicts the least
// recently seen follower, whose next backup then reads everything.
const mostFollowers = 3

// Followers tracks what has changed on one disk since the views of each follower (see view.Options.Follower). The
// writes since the very last of these views are in the engine's set instead. The zero value has no followers.
type Followers struct{ all []*follower }

// follower has two marks, because the daemon is never told whether the last view has been stored.
type follower struct {
	Name   string `json:"Name"`
	Stored string `json:"Stored"` // The mark of the view that the follower had stored when it last came.
	// The mark of the view that it was given then.
	Last    string      `json:"Last"`
	between *grains.Set // The changes from Stored to Last, or nil if they are not known. A view may be reading it.
	after   *grains.Set // The changes from Last to the beginning of the engine's set, or nil for none.
}

// Advance is called for each view of a follower, and takes over the set that the engine has just ended. It returns what
// has changed since the view with the mark since, or nil if that is not known.
func (fs *Followers) Advance(ended *grains.Set, name, since, mark string) (changes *grains.Set) {
	if ended == nil {
		fs.all = nil
	}
	var old *follower
	if i := slices.IndexFunc(fs.all, func(f *follower) bool { return f.Name == name }); i >= 0 {
		old = fs.all[i]
		fs.all = slices.Delete(fs.all, i, i+1)
	} else if len(fs.all) == mostFollowers {
		fs.all = slices.Delete(fs.all, 0, 1)
	}
	for _, f := range fs.all {
		if f.after == nil {
			f.after = ended.Clone()
		} else {
			f.after.AddAll(ended)
		}
	}
	switch {
	case old == nil:
	case since == old.Last:
		changes = addTo(ended, old.after)
	case since == old.Stored && old.between != nil:
		changes = addTo(ended, old.after, old.between)
	}
	fs.all = append(fs.all, &follower{Name: name, Stored: since, Last: mark, between: changes})
	return changes
}

func addTo(sum *grains.Set, others ...*grains.Set) *grains.Set {
	for _, s := range others {
		if s != nil {
			sum.AddAll(s)
		}
	}
	return sum
}
