package folder

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/urbd/urbd/internal/backup/confined"
)

// A Task is something that is done to a folder without a volume.
type Task string

// These are all tasks. Only Tend and Repair need the folder for themselves.
const (
	Look    Task = ""        // It changes nothing.
	Watch   Task = "watch"   // It is Look, where IsBusy costs so much that Look leaves it out. A folder is never asked for it.
	Create  Task = "create"  // It makes the folder and its catalog, if they are missing.
	Hold    Task = "hold"    // The state stays until Holder releases it.
	Release Task = "release" // It ends the hold of Holder, or all holds if that is empty.
	Suspect Task = "suspect" // A check of the state has failed. The next backup reads all states, and heals.
	Tend    Task = "tend"    // It reads states back and prunes, as Care says.
	Repair  Task = "repair"  // It makes a damaged or missing catalog again.
)

// Care says how a folder is tended.
type Care struct {
	Keep     *Keep `json:"keep"`     // If it is not nil, it is the folder's rule from now on.
	ReadBack int64 `json:"readBack"` // About so many bytes of the states are read, from where that has stopped.
	Frees    bool  `json:"frees"`    // An interrupted first copy is given up, and merges that were put off are tried.
}

// An Order is a task with its arguments.
type Order struct {
	Task     Task   `json:"task"`
	State    string `json:"state"` // It is as for Choose.
	Holder   string `json:"holder"`
	Resource string `json:"resource"` // Repair gives this name to the states that 0.4 has stored.
	Care     Care   `json:"care"`
}

// An Outcome is the folder after an order.
type Outcome struct {
	Listing
	State State `json:"state,omitzero"` // It is the state that the order has named, as it was before.
}

// Do carries out an order in the folder at a path, as in confined.OpenDir.
func Do(ctx context.Context, base, path string, o Order, progress Progress) (out Outcome, _ error) {
	dir, err := confined.OpenDir(base, path, o.Task == Create)
	if err != nil {
		return out, err
	}
	defer dir.Close()
	if o.Task == Hold || o.Task == Release || o.Task == Suspect {
		if out.State, err = chooseIn(dir, o.State); err != nil {
			return out, err
		}
	}
	switch o.Task {
	case Look:
	case Create:
		err = create(dir)
	case Hold:
		err = hold(dir, out.State, o.Holder)
	case Release:
		err = release(dir, out.State, o.Holder)
	case Suspect:
		err = makeNote(dir, suspectName(&out.State))
	case Tend:
		err = tend(ctx, dir, o.Care, progress)
	case Repair:
		err = repair(dir, o.Resource)
	default:
		err = fmt.Errorf("the task %.64q is not known here. Install the same release of urbd on both sides", o.Task)
	}
	if err == nil {
		out.Listing, err = List(dir)
	}
	return out, err
}

func create(dir *confined.Dir) error {
	for tries := 0; dir.Lacks(catalogFile); tries++ {
		w, err := NewWriter(dir)
		if err == nil {
			return w.Close()
		} else if !errors.Is(err, ErrBusy) || tries == 10 { // A sender that has just come makes the catalog first.
			return err
		}
	}
	return nil
}

func tend(ctx context.Context, dir *confined.Dir, care Care, progress Progress) (err error) {
	if care.Keep != nil {
		if err := care.Keep.Check(); err != nil {
			return err
		}
	}
	if dir.Lacks(catalogFile) {
		return ErrNoCatalog
	}
	w, err := NewWriter(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	c := w.catalog
	if care.Keep != nil {
		c.Keep = *care.Keep
	}
	if care.Frees {
		c.Unfinished = nil
		for i := range c.Layers {
			c.Layers[i].Postponed = time.Time{}
		}
	}
	if err := w.Verify(ctx, progress); err != nil {
		return err
	}
	_, err = w.pruneAfter(ctx, care.ReadBack, progress)
	return err
}
