package repeater

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/restic"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/proc/systemd"
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/service"
	"github.com/urbd/urbd/internal/service/promoter"
	"github.com/urbd/urbd/internal/statefile"
)

// This file is the node's side of "urbdadm backup --every". The command starts an agent, a short-lived process, on each
// node, and sends it one step at a time. The agent stores the schedule and starts the unit, the systemd service
// urbd-backup@ that makes the backups. "Keys" are the credentials of a restic repository.

// step is what a node is asked to do.
type step string

const (
	stepStatus  step = "look"
	stepKeys    step = "keys"  // Return the keys of the repository, for a new node.
	stepCheck   step = "check" // Check whether the unit could follow Schedule.
	stepMake    step = "make"  // Make the folder of Schedule, unless it is there.
	stepInstall step = "install"
	stepRemove  step = "remove"
)

type request struct {
	Step     step              `json:"Step"`
	Resource string            `json:"Resource"`
	Schedule *farcopy.Schedule `json:"Schedule"`
	Keys     *farcopy.Keys     `json:"Keys,omitempty"` // They open the repository of Schedule.

	Anew bool `json:"Anew"` // A folder that has vanished may be begun again.
	// IsCarried means that the schedule is being copied from other nodes, which follow it already. The node then
	// neither creates the folder nor has to send a backup at once.
	IsCarried bool `json:"IsCarried"`
}

// reply describes a node after a step.
type reply struct {
	Schedule   *farcopy.Schedule `json:"Schedule"`         // It is nil if the node has none.
	Keys       *farcopy.Keys     `json:"Keys,omitempty"`   // Those of Schedule, after stepKeys.
	Unreadable string            `json:"Unreadable"`       // Why Schedule cannot be used.
	Report     *peerReport       `json:"Report"`           // It is nil unless the unit runs.
	Listing    *model.Listing    `json:"Listing"`          // That of stepCheck and stepMake. It is nil if the folder has not been made.
	Origin     string            `json:"Origin,omitempty"` // After stepCheck, as from originOf.
}

// Handler returns the agent's handler for the requests of this package.
func Handler() remote.Handler {
	return remote.Handle(func(_ release.Level, q *request, r *reply) error {
		if err := service.CheckName(q.Resource); err != nil {
			return err
		}
		// The unit has no terminal for a password and no ssh-agent, so the check must work without them.
		_, _ = unix.Setsid() // It fails below sshd, which has done the same, and from the second request on.
		if err := os.Unsetenv("SSH_AUTH_SOCK"); err != nil {
			return err
		}
		err := q.do(context.Background(), r)
		r.describe(farcopy.Read(q.Resource))
		return err
	})
}

func (r *reply) describe(b *farcopy.Backup) {
	switch {
	case b == nil:
	case b.Unreadable != nil:
		r.Schedule, r.Unreadable = &farcopy.Schedule{}, b.Unreadable.Error()
	case b.IsRunning:
		r.Schedule, r.Report = &b.Schedule, &peerReport{Status: b.Status, Date: time.Now()}
	default:
		r.Schedule = &b.Schedule
	}
}

func (q *request) do(ctx context.Context, r *reply) (err error) {
	switch {
	case q.Schedule != nil && q.Schedule.Check() != nil:
		return q.Schedule.Check()
	case q.Step == stepStatus:
		return nil
	case q.Step == stepKeys:
		h, _, err := farcopy.DestinationOf(q.Resource)
		if h != nil {
			r.Keys = h.Keys
		}
		return err
	case q.Step == stepCheck && q.Schedule != nil:
		running, _ := promoter.LoadResource(q.Resource) // A resource that is down takes no folder over.
		r.Origin = originOf(running)
		r.Listing, err = q.check(ctx)
		return err
	case q.Step == stepMake && q.Schedule != nil:
		r.Listing, err = q.makeFolder(ctx)
		return err
	case q.Step == stepInstall && q.Schedule != nil:
		return q.install(ctx)
	case q.Step == stepRemove:
		return RemoveHere(q.Resource)
	}
	return fmt.Errorf("the step %q is unknown", q.Step)
}

func (q *request) destination() (backup.Destination, error) {
	destination, err := backup.ParseDestination(q.Schedule.Folder)
	destination.Keys = q.Keys
	return destination, err
}

// check lists the destination as the unit would. It returns nil for a folder that does not exist yet.
func (q *request) check(ctx context.Context) (*model.Listing, error) {
	if unit, err := systemd.States(ctx, farcopy.Unit(q.Resource)); err != nil {
		return nil, fmt.Errorf("%w. --every needs systemd, and the units of urbd's package. Install that, or repeat the backup with cron", err)
	} else if len(unit) == 1 && unit[0].LoadState != "loaded" {
		return nil, fmt.Errorf("the unit %s is %s. --every needs the units of urbd's package. Install that, or repeat the backup with cron",
			unit[0].Name, unit[0].LoadState)
	}
	destination, err := q.destination()
	if err != nil {
		return nil, err
	}
	if destination.Restic != "" {
		if _, err := restic.CheckMachine(); err != nil {
			return nil, fmt.Errorf("%w. Install the packages restic and fuse3 on each node with a disk", err)
		}
	}
	l, err := pollWithTimeout(ctx, make(chan struct{}, 1), func(ctx context.Context) (model.Listing, error) { return list(ctx, destination) })
	old := farcopy.Read(q.Resource)
	if old != nil && old.Folder == q.Schedule.Folder && !q.Anew && (old.FolderID != "" || !old.Status.Newest.IsZero()) {
		if errors.Is(err, errVanished) || err == nil && checkIsBound(&old.Schedule, &l) != nil {
			return nil, fmt.Errorf("%s: %w", destination, vanished(q.Resource, q.Schedule))
		}
	}
	switch {
	case errors.Is(err, errVanished):
		return nil, nil
	case errors.Is(err, remote.ErrNoSSH):
		return nil, fmt.Errorf("%w. Root of each node has to reach the folder without a password and without an ssh agent", err)
	case err != nil:
		return nil, err
	}
	if err := checkIsOwn(q.Resource, &l); err != nil {
		return nil, fmt.Errorf("%s: %w", destination, err)
	}
	return &l, nil
}

// checkIsOwn returns an error if the newest backup is of another resource. Only a node with good disks also checks the
// generations.
func checkIsOwn(resource string, l *model.Listing) error {
	if len(l.Backups) == 0 {
		return nil
	}
	newest, own := &l.Backups[len(l.Backups)-1], identity{resource: resource}
	r, _ := promoter.LoadResource(resource) // The unit of a node that is down sends nothing.
	own.update(r, time.Now())
	if !fitnessOf(r).isFit {
		own.nodes = []string{newest.Node}
	}
	return own.claims(newest)
}

func (q *request) makeFolder(ctx context.Context) (*model.Listing, error) {
	if l, err := q.check(ctx); l != nil || err != nil {
		return l, err
	}
	destination, _ := q.destination() // check has done the same.
	id, err := destination.Create(ctx, io.Discard)
	return &model.Listing{ID: id, Retention: model.DefaultRetention}, err
}

// install does not interrupt a backup that is under way, unless the schedule changes or the unit has an error.
func (q *request) install(ctx context.Context) error {
	s, unit := q.Schedule, farcopy.Unit(q.Resource)
	status := farcopy.Status{Folder: s.Folder, Since: time.Now()}
	if !q.IsCarried {
		l, err := q.makeFolder(ctx)
		if err != nil {
			return err
		}
		s.FolderID, status.Owed = l.ID, 1
		if len(l.Backups) > 0 {
			status.Owed += l.Backups[len(l.Backups)-1].Number
		}
	}
	if q.Keys != nil { // The unit reads them for each run of restic.
		if err := farcopy.WriteDestination(q.Resource, &farcopy.SavedDestination{Location: s.Folder, ID: s.FolderID, Keys: q.Keys}); err != nil {
			return err
		}
	}
	if old := farcopy.Read(q.Resource); old == nil || old.Unreadable != nil || !old.Equal(s) || old.FolderID != s.FolderID || old.Status.Error != "" {
		// The stop comes first, so that no unit runs with the old schedule if this command is interrupted.
		if err := systemd.Stop(ctx, unit); err != nil {
			return err
		}
		if err := errors.Join(farcopy.Write(q.Resource, s), farcopy.WriteStatus(q.Resource, status)); err != nil {
			return err
		}
	}
	if err := systemd.Enable(ctx, unit); err != nil {
		return err
	}
	return systemd.Start(ctx, unit)
}

// RemoveHere ends the repeated backup of a resource on this node, if it has one. The folder stays as it is.
func RemoveHere(resource string) error {
	for _, due := range statefile.BackupDue.Find(folders.VarLib, resource) {
		if err := atomicfile.Remove(due.Path); err != nil {
			return err
		}
	}
	if farcopy.Read(resource) == nil {
		return nil
	}
	if err := systemd.Stop(context.Background(), farcopy.Unit(resource)); err != nil {
		return err
	}
	if err := systemd.Disable(context.Background(), farcopy.Unit(resource)); err != nil {
		return err
	}
	return farcopy.Remove(resource)
}
