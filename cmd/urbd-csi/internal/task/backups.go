package task

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/restic"
	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/internal/view"
)

// This file has the tasks on the backup location, the object store that the chart names. The location has a restic
// repository for each volume, which is named by the volume's id, and the register, a repository that lists the volumes.
// The methods of run implement the kinds of Task.

// These names are part of every location.
const (
	registerName    = "register"
	descriptionName = "claim.json" // An attachment of each backup.
)

var descriptions = stored.Kind{Next: "Choose another backup"}

func (r *run) repository(name string) *restic.Repository {
	l := r.Location
	return &restic.Repository{Location: strings.TrimSuffix(l.Address, "/") + "/" + name, Password: l.Password, Env: l.Env}
}

func (r *run) destination(id string) backup.Destination {
	repository := r.repository(id)
	return backup.Destination{Restic: repository.Location, Keys: &farcopy.Keys{Password: repository.Password, Env: repository.Env}}
}

// store backs a volume up from a frozen view, which is a temporary snapshot. For a named snapshot it reports the cut,
// the instant of that view, as soon as it is fixed, and never opens a second view after that.
func (r *run) store(ctx context.Context) error {
	description, err := descriptions.Encode(r.Description)
	if err != nil {
		return err
	}
	isSnapshot, isCut := r.Name != "", false
	o := backup.Options{Resource: r.Volume, Node: r.Node, Destination: r.destination(r.Volume), Retention: r.Retention, AnyDate: true, Snapshot: r.Name, IsUrgent: isSnapshot,
		Attachments: map[string][]byte{descriptionName: description}, Scratch: volume.Pool}
	o.OpenView = func(o view.Options) (view.Source, error) {
		if isCut {
			return nil, errors.New("the frozen view was lost before all of it was stored")
		}
		o.Force = false
		return view.Open(o)
	}
	o.Admitted = func(instant time.Time) {
		if isCut = isSnapshot; isCut {
			r.tell(func(o *Outcome) { o.Cut = instant })
		}
	}
	result, err := backup.Run(ctx, o)
	if !isCut && (errors.Is(err, backup.ErrForeign) || errors.Is(err, model.ErrOlder)) {
		// The backup was refused because it does not continue the stored ones. But the repository has this volume's id,
		// and the view has quorum. So the volume has been rescued, or has had more generations than a disk remembers,
		// and the backup is forced. A stored backup with writes that the volume has lost is then pinned.
		o.Force = true
		result, err = backup.Run(ctx, o)
	}
	if err != nil && isSnapshot && !isCut && result.FolderID != "" { // An earlier task may have stored the snapshot.
		if s, _ := r.find(ctx, r.Volume, r.Name); s != nil {
			result.Newest, err = s.Time, nil
		}
	}
	if err == nil {
		r.tell(func(o *Outcome) { o.Cut, o.Repository = result.Newest, result.FolderID })
	}
	return err
}

func backupOf(s model.Backup) Backup {
	return Backup{Name: s.Name(), Snapshots: s.Snapshots(), Time: s.Time, Bytes: s.Volumes[0].Size, IsDamaged: s.Damage != ""}
}

// find opens a backup, and returns it with its description. It returns nil and no error if the backup location answers,
// and has no such backup.
func (r *run) find(ctx context.Context, id, name string) (*Backup, error) {
	destination := r.destination(id)
	from, failure := destination.Open(ctx, name, io.Discard)
	if failure != nil {
		l, err := destination.ListOrEmpty(ctx, io.Discard)
		if _, missing := model.Choose(l.Backups, name); err == nil && missing != nil {
			return nil, nil
		}
		return nil, failure
	}
	defer from.Close()
	s := backupOf(from.Backup())
	files, err := from.Attachments()
	if err == nil {
		err = descriptions.Decode(descriptionName+" of the backup "+s.Name, files[descriptionName], &s.Description)
	}
	return &s, err
}

func (r *run) findOne(ctx context.Context) error {
	s, err := r.find(ctx, r.Volume, r.Name)
	if s != nil {
		r.tell(func(o *Outcome) { o.Backups = []Backup{*s} })
	}
	return err
}

func (r *run) list(ctx context.Context) error {
	l, err := r.destination(r.Volume).ListOrEmpty(ctx, io.Discard)
	r.tellBackups(l)
	return err
}

func (r *run) tellBackups(l model.Listing) {
	r.tell(func(o *Outcome) {
		for _, s := range l.Backups {
			o.Backups = append(o.Backups, backupOf(s))
		}
	})
}

// RepairCommand returns the command that runs the task Repair for a volume.
func RepairCommand(id string) string { return "urbd-csi repair " + id }

func (r *run) repair(ctx context.Context) error {
	out, err := r.destination(r.Volume).Do(ctx, model.Operation{Task: model.Repair}, nil, io.Discard)
	r.tellBackups(out.Listing)
	return err
}

func (r *run) pin(ctx context.Context) error {
	pinName := volume.Handle{Volume: r.Volume, Name: r.Name}.PinName()
	_, err := r.destination(r.Volume).Pin(ctx, r.Name, model.SnapshotHolder(pinName), io.Discard)
	return err
}

// prune unpins the snapshots in Release, and frees the space of all that the retention policy does not keep.
func (r *run) prune(ctx context.Context) error {
	destination := r.destination(r.Volume)
	l, err := destination.List(ctx, io.Discard)
	if errors.Is(err, model.ErrNoCatalog) {
		// A missing repository counts as pruned only if the register shows that the location is intact.
		if _, err = r.repository(registerName).Entries(ctx); errors.Is(err, model.ErrNoCatalog) {
			return fmt.Errorf("%s has no backups at all. Check the store, and the chart's csi.backup.location", r.Location.Address)
		}
		return err
	}
	for _, s := range l.Backups {
		for _, name := range s.Snapshots() {
			if err == nil && slices.Contains(r.Release, name) {
				err = destination.Unpin(ctx, name, model.SnapshotHolder(name), io.Discard)
			}
		}
	}
	if err == nil {
		_, err = destination.Maintain(ctx, backup.Maintenance{Retention: r.Retention, FreeSpace: true}, io.Discard)
	}
	return err
}

func (r *run) empty(ctx context.Context) error {
	isEmpty, err := r.repository(r.Volume).Empty(ctx, func(s model.Backup) bool {
		return slices.ContainsFunc(s.Snapshots(), func(name string) bool { return !slices.Contains(r.Release, name) })
	})
	r.tell(func(o *Outcome) { o.IsEmpty = isEmpty })
	return err
}

func (r *run) entries(ctx context.Context) error {
	names, err := r.repository(registerName).Entries(ctx)
	if errors.Is(err, model.ErrNoCatalog) {
		return nil
	}
	r.tell(func(o *Outcome) {
		o.Volumes = slices.DeleteFunc(names, func(id string) bool { return !volume.IsID(id) })
	})
	return err
}

func (r *run) register(ctx context.Context) error {
	return r.repository(registerName).AddEntry(ctx, r.Volume)
}

func (r *run) unregister(ctx context.Context) error {
	return r.repository(registerName).RemoveEntry(ctx, r.Volume)
}
