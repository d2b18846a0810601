package undo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/restore"
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/service/promoter"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file is the node's side of "urbdadm snapshot" and "urbdadm rollback". The command starts an agent, a short-lived
// process, on each node, and sends it one step at a time. A snapshot here is a backup that is pinned under a name.

// step is what a node is asked to do.
type step string

const (
	stepStatus   step = "look"
	stepAwait    step = "await"    // Go on waiting for the step before.
	stepRemember step = "remember" // Save the destination on this node.
	stepList     step = "list"
	stepDelete   step = "delete" // Delete the snapshot Name.
	stepFlush    step = "flush"  // Flush the file systems to the disks.
	stepStore    step = "store"  // Make a backup, which is the snapshot Name unless that is empty.

	// These are the steps of the node that restores. rollback.go has its side of them.
	stepChoose step = "choose" // Open the backup Name, and protect it from pruning.
	stepClaim  step = "claim"  // Become Primary, and open the volumes.
	stepWrite  step = "write"  // Write the backup. The volumes have the data of the backup Name, unless that is empty.
	stepLeave  step = "leave"  // Close the volumes, and go back to the role from before stepClaim.
)

type request struct {
	Do       step      `json:"Do"`
	Resource string    `json:"Resource"`
	Name     string    `json:"Name"`
	Taken    time.Time `json:"Taken"` // With stepChoose, the instant of the backup that is meant.

	Saved      *farcopy.SavedDestination `json:"Home"`
	IsRepeated bool                      `json:"IsRepeated"` // The destination is that of a schedule.
	Anew       bool                      `json:"Anew"`       // A folder that has vanished may be begun again.

	Scratch      string `json:"Scratch"`
	ScratchLimit int64  `json:"ScratchLimit"`
}

type reply struct {
	Busy *progress `json:"Busy"` // The step has not ended, and has come so far.

	Status  status        `json:"Standing"` // after stepStatus
	Listing model.Listing `json:"Listing"`  // after stepList
	Stored  backup.Result `json:"Stored"`   // after stepStore
	Written int64         `json:"Written"`  // after stepWrite, in bytes
}

type progress struct {
	What  string `json:"What"`
	Done  int64  `json:"Done"`
	Total int64  `json:"Total"`
}

// status is what a node reports about the resource.
type status struct {
	Down      string `json:"Down"` // Why the resource cannot be used on the node, or "".
	IsPrimary bool   `json:"IsPrimary"`
	HasDisks  bool   `json:"HasDisks"`
	IsFit     bool   `json:"IsFit"`  // It has good disks and quorum.
	MayLag    bool   `json:"MayLag"` // A Primary does not wait for its disks.

	Connected []string `json:"Connected"` // The names of its peers.
	Primaries []string `json:"Primaries"`

	Service      servicefile.Mode `json:"Service"`      // It is empty without a service.
	IsUnfinished bool             `json:"IsUnfinished"` // A restore has not ended.
	Restoring    string           `json:"Restoring"`    // The name of its backup, if that is known.
	Restore      *control.Restore `json:"Restore"`      // The record of the last restore. An agent of 0.6 does not tell.

	Saved      *farcopy.SavedDestination `json:"Home"`
	IsRepeated bool                      `json:"IsRepeated"`
	Unreadable string                    `json:"Unreadable"` // Why the saved destination cannot be read.
}

func (s *status) seesPrimary(name string) bool { return slices.Contains(s.Primaries, name) }

// A Machine is what the agent takes from the program that it runs in.
type Machine struct {
	Setup string // The path of urbdsetup.
	// Backup returns the options that every backup of a resource has on this node.
	Backup func(resource string) (backup.Options, error)
}

// agent does one step at a time. While a long step runs, the agent replies with its progress, and the command asks
// again with stepAwait.
type agent struct {
	Machine
	ended    chan outcome // It is nil unless a step is under way.
	progress atomic.Pointer[progress]

	job        *restore.Job
	resource   *restore.Resource
	isPromoted bool
	lock       *os.File // It is that of lockRollback.
}

type outcome struct {
	reply
	err error
}

// answerPeriod is how often the command hears of the progress.
const answerPeriod = 200 * time.Millisecond

// Handler returns the agent's handler for the requests of this package.
func Handler(m Machine) remote.Handler {
	a := &agent{Machine: m}
	return remote.Handle(func(_ release.Level, q *request, r *reply) error {
		if (q.Do == stepAwait) != (a.ended != nil) {
			return fmt.Errorf("the step %q is out of place", q.Do)
		}
		if q.Do != stepAwait {
			ended := make(chan outcome, 1)
			a.ended = ended
			a.show("", 0, 0)
			go func() {
				var o outcome
				o.err = a.do(context.Background(), q, &o.reply)
				ended <- o
			}()
		}
		select {
		case o := <-a.ended:
			*r, a.ended = o.reply, nil
			return o.err
		case <-time.After(answerPeriod):
			r.Busy = a.progress.Load()
			return nil
		}
	})
}

func (a *agent) show(what string, done, total int64) { a.progress.Store(&progress{what, done, total}) }

func (a *agent) do(ctx context.Context, q *request, r *reply) (err error) {
	var destination backup.Destination
	if q.Saved != nil {
		if destination, err = backup.FromSaved(q.Saved, q.IsRepeated); err != nil {
			return err
		}
	}
	switch {
	case q.Do == stepStatus:
		r.Status = statusOf(q.Resource)
	case q.Do == stepFlush:
		// The file systems on a volume cannot be told from the others, because they may lie on LUKS or LVM, or in the namespace
		// of a container. Nothing is frozen, so applications go on.
		unix.Sync()
	case q.Saved == nil:
		err = fmt.Errorf("the step %q has no destination", q.Do)
	case q.Do == stepRemember:
		err = farcopy.WriteDestination(q.Resource, q.Saved)
	case q.Do == stepList:
		r.Listing, err = destination.ListOrEmpty(ctx, os.Stderr)
	case q.Do == stepDelete:
		err = destination.Unpin(ctx, q.Name, model.SnapshotHolder(q.Name), os.Stderr)
	case q.Do == stepStore:
		r.Stored, err = a.store(ctx, q, destination)
	case q.Do == stepChoose:
		err = a.choose(ctx, q, destination)
	case q.Do == stepClaim && a.job != nil:
		err = a.claim(ctx, q.Resource)
	case q.Do == stepWrite && a.job != nil:
		r.Written, err = a.write(ctx, q)
	case q.Do == stepLeave && a.job != nil:
		err = a.leave(ctx, q.Resource)
	default:
		err = fmt.Errorf("the step %q is unknown", q.Do)
	}
	return err
}

func statusOf(resource string) (s status) {
	var err error
	if s.Saved, s.IsRepeated, err = farcopy.DestinationOf(resource); err != nil {
		s.Saved, s.Unreadable = nil, err.Error()
	}
	r, err := promoter.LoadResource(resource)
	if err != nil {
		s.Down = err.Error()
		return s
	}
	s.Restore = new(r.Restore().Restore)
	if r.Restore().IsUnfinished() {
		s.Restoring = r.Restore().Backup
	}
	if service, _ := servicefile.Read(resource); service != nil { // A damaged file starts nothing.
		s.Service = service.Mode
	}
	s.IsPrimary, s.IsUnfinished = r.Info.Role == genl.RolePrimary, r.Restore().IsUnfinished()
	s.HasDisks = slices.ContainsFunc(r.Devices, func(d control.Device) bool { return !d.Info.IntentionalDiskless })
	s.IsFit = promoter.HasGoodDisks(r) && !slices.ContainsFunc(r.Devices, func(d control.Device) bool { return !d.Info.HasQuorum })
	for _, c := range r.Connections {
		if c.Info.State != genl.Connected {
			continue
		}
		s.Connected = append(s.Connected, c.Net.Name)
		if c.Info.Role == genl.RolePrimary {
			s.Primaries = append(s.Primaries, c.Net.Name)
			s.MayLag = s.MayLag || c.Net.WireProtocol != genl.ProtocolC
		}
	}
	return s
}

// busyTimeout is how long a snapshot waits for a backup that is under way.
const busyTimeout = 10 * time.Minute

func (a *agent) store(ctx context.Context, q *request, destination backup.Destination) (backup.Result, error) {
	o, err := a.Backup(q.Resource)
	if err != nil {
		return backup.Result{}, err
	}
	o.Destination, o.Snapshot, o.IsUrgent, o.AnyDate = destination, q.Name, true, true
	o.FolderID, o.Anew, o.Scratch, o.ScratchLimit = q.Saved.ID, q.Anew, q.Scratch, q.ScratchLimit
	o.Progress = func(step backup.Step, done, total int64) {
		if total > 0 {
			a.show(string(step), done, total)
		}
	}
	for began := time.Now(); ; time.Sleep(answerPeriod) {
		r, err := backup.Run(ctx, o)
		if errors.Is(err, backup.ErrForeign) || errors.Is(err, model.ErrOlder) {
			return r, fmt.Errorf("%w. Only 'urbdadm backup' takes --force. If these data are to follow the backups there, run 'urbdadm backup %s %s --force' on %s, and repeat the command",
				err, q.Resource, remote.Quote(destination.String()), o.Node)
		}
		waited := time.Since(began)
		if !errors.Is(err, backup.ErrBusy) || waited > busyTimeout {
			return r, err
		}
		a.show("waiting for another backup", int64(waited), int64(busyTimeout))
	}
}
