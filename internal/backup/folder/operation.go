package folder

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
)

// Do carries out an operation on a folder. base and path are as for confined.OpenDir.
func Do(ctx context.Context, base, path string, o model.Operation, progress model.Progress) (out model.Outcome, _ error) {
	dir, err := confined.OpenDir(base, path, o.Task == model.Create)
	if err != nil {
		return out, err
	}
	defer dir.Close()
	if o.Task == model.AddPin || o.Task == model.RemovePin || o.Task == model.MarkSuspect {
		if out.Backup, err = chooseIn(dir, o.Backup); err != nil {
			return out, err
		}
	}
	switch o.Task {
	case model.List:
	case model.Create:
		err = create(dir)
	case model.AddPin:
		err = pin(dir, out.Backup, o.Holder)
	case model.RemovePin:
		err = unpin(dir, out.Backup, o.Holder)
	case model.MarkSuspect:
		err = createMarker(dir, suspectName(&out.Backup))
	case model.Maintain:
		err = maintain(ctx, dir, o.Maintenance, progress)
	case model.Repair:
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
		} else if !errors.Is(err, model.ErrBusy) || tries == 10 { // A sender that has just come makes the catalog first.
			return err
		}
	}
	return nil
}

func maintain(ctx context.Context, dir *confined.Dir, maintenance model.Maintenance, progress model.Progress) (err error) {
	if maintenance.Retention != nil {
		if err := maintenance.Retention.Check(); err != nil {
			return err
		}
	}
	if dir.Lacks(catalogFile) {
		return model.ErrNoCatalog
	}
	w, err := NewWriter(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	c := w.catalog
	if maintenance.Retention != nil {
		c.Retention = *maintenance.Retention
	}
	if maintenance.FreeSpace {
		c.Unfinished = nil
		for i := range c.Layers {
			c.Layers[i].Postponed = time.Time{}
		}
	}
	if err := w.Verify(ctx, progress); err != nil {
		return err
	}
	_, err = w.pruneAfter(ctx, maintenance.ReadBack, progress)
	return err
}
