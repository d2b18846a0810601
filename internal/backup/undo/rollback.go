package undo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/restore"
	"github.com/urbd/urbd/internal/filelock"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/service"
	"github.com/urbd/urbd/internal/service/promoter"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/statefile"
)

// This file implements "urbdadm rollback". The command stops the service, has the sender store the present data as a
// snapshot, so that the rollback can be undone, and has the writer restore the chosen backup. The sender is the node
// that stores backups, and the writer is the Primary. The command's side comes first, then the agent's.

// rollback is the plan and the progress of one rollback.
type rollback struct {
	*Job
	target model.Backup
	writer *node  // It is the Primary, or becomes that for a while.
	sender *node  // It is nil after an unfinished restore, whose data are not worth keeping.
	undo   string // The snapshot that gets the present data. It is empty without a sender.

	isChosen bool // The writer has the backup open.
	hasBegun bool // replaceData has been called. Its errors say what has happened to the data.
}

// Rollback gives the resource the data of a snapshot or another backup, after showing the plan.
func (j *Job) Rollback(word string) (err error) {
	defer j.close()
	r := &rollback{Job: j}
	if err := r.plan(word); err != nil {
		return remote.Unchanged(err)
	}
	r.show(word)
	if j.DryRun {
		return nil
	}
	if err := remote.Confirm(j.Yes, j.In, j.Out); err != nil {
		return err
	}
	fmt.Fprintln(j.Out)
	choice := request{Do: stepChoose, Name: r.target.Name(), Taken: r.target.Time}
	if names := r.target.Snapshots(); len(names) > 0 { // The backup of another sender may have the same name.
		choice.Name = names[0]
	}
	if _, err := j.ask(r.writer, choice); err != nil {
		return remote.Unchanged(err)
	}
	r.isChosen = true
	defer func() { err = errors.Join(err, r.leave()) }()
	s := &service.Job{Resource: j.Resource, Out: j.Out, Err: j.Err}
	for _, n := range j.nodes {
		s.Hosts = append(s.Hosts, n.Host)
	}
	if r.sender == nil { // No node runs the service during a restore. The alarm of the interrupted one lasts until the end.
		if err := r.replaceData(); err != nil || r.writer.Service != servicefile.Run {
			return err
		}
		return s.SetMode(servicefile.Run)
	}
	why := "a rollback to " + word
	if !r.stopsService() {
		return s.Maintain(why, r.replaceData)
	}
	// This leaves little to be stored while the service is stopped, and shows that the destination takes a backup.
	if err := j.do(r.sender, stepStore, ""); err != nil {
		return r.notKept(err)
	}
	err = s.WhileStopped(why, r.replaceData)
	if err != nil && !r.hasBegun {
		return fmt.Errorf("%w.\nThe data were not changed", err)
	}
	return err
}

func (r *rollback) stopsService() bool {
	return r.writer.Service == servicefile.Run || r.writer.Service == servicefile.Paused
}

func (r *rollback) plan(word string) (err error) {
	if err := r.begin(); err != nil {
		return err
	}
	if r.target, err = model.Choose(r.listing.Backups, word); err != nil {
		return fmt.Errorf("%s has no snapshot or backup %.128q in %s. 'urbdadm snapshot %[1]s --list' shows the names", r.Resource, word, r.saved.Location)
	}
	primaries, err := r.primaries()
	if err == nil {
		r.sender, err = r.Job.sender()
	}
	r.writer = r.sender
	switch {
	case err != nil:
		return err
	case len(primaries) > 1:
		return fmt.Errorf("%s has two Primaries. Run 'urbdadm secondary %[1]s' on one of them", r.Resource)
	case len(primaries) == 1:
		r.writer = primaries[0]
	}
	for _, host := range r.Hosts {
		if err := r.missed[host]; err != nil && r.stopsService() {
			return fmt.Errorf("the service has to stop on all nodes: %w", err)
		}
	}
	if r.writer.IsUnfinished {
		r.sender = nil
		return nil
	}
	for number := 1; ; number++ {
		r.undo = fmt.Sprint("before-rollback-", number)
		if _, err := model.Choose(r.listing.Backups, r.undo); err != nil {
			return r.listing.CheckNewSnapshot(r.undo)
		}
	}
}

func (r *rollback) show(word string) {
	fmt.Fprintf(r.Out, "Plan to roll %s back to %s, as of %s, from %s:\n\n", r.Resource, word, r.target.Time.UTC().Format(time.RFC3339), r.saved.Location)
	if r.sender == nil {
		fmt.Fprintln(r.Out, "  The present data are a part of a restore that has not ended, and are not kept.")
	} else {
		if r.stopsService() {
			fmt.Fprintln(r.Out, "  Stop the service.")
		}
		fmt.Fprintf(r.Out, "  Keep the present data as the snapshot %s.\n", r.undo)
	}
	fmt.Fprintf(r.Out, "  Write the blocks that differ, on %s, which replicates them to all nodes.\n", r.writer.Host)
	switch {
	case r.writer.Service == servicefile.Run:
		fmt.Fprintln(r.Out, "  Start the service.")
	case r.writer.Service == servicefile.Paused && r.sender != nil:
		fmt.Fprintln(r.Out, "  Start those parts of the service that run now. It stays paused.")
	}
}

// replaceData is called while no service runs. The writer opens the volumes first, which keeps others from writing, so
// the snapshot has all that is overwritten.
func (r *rollback) replaceData() (err error) {
	defer func() { err = errors.Join(err, r.leave()) }()
	r.hasBegun = true
	if err := r.do(r.writer, stepClaim, ""); err != nil {
		return remote.Unchanged(err)
	}
	if r.sender != nil {
		if err := r.do(r.sender, stepStore, r.undo); err != nil {
			return r.notKept(err)
		}
		fmt.Fprintf(r.Out, "The present data are kept as the snapshot %s.\n", r.undo)
	}
	done, err := r.ask(r.writer, request{Do: stepWrite, Name: r.undo})
	if r.writer.IsLost() {
		return r.afterLostWriter(err)
	} else if err != nil {
		return err
	}
	fmt.Fprintf(r.Out, "%s now has the backup %s. %s had to be written.\n", r.Resource, r.target.Name(), prose.Bytes(uint64(done.Written)))
	if r.sender != nil {
		from := ""
		if r.Destination != nil {
			from = " --from " + remote.Quote(r.saved.Location)
		}
		fmt.Fprintf(r.Out, "'urbdadm rollback %s %s%s' undoes that.\n", r.Resource, r.undo, from)
	}
	return nil
}

// notKept adds advice to the error of a destination that does not accept the present data.
func (r *rollback) notKept(err error) error {
	if r.sender.IsLost() {
		return remote.Unchanged(err)
	}
	return fmt.Errorf("%w. To go back without keeping the present data, run 'urbdadm restore %s %s --state %s' on the Primary",
		remote.Unchanged(err), remote.Quote(r.saved.Location), r.Resource, r.target.Name())
}

func (r *rollback) leave() error {
	if !r.isChosen || r.writer.IsLost() {
		return nil
	}
	r.isChosen = false
	return r.do(r.writer, stepLeave, "")
}

// The rest of this file is the side of the agent.

func (a *agent) choose(ctx context.Context, q *request, destination backup.Destination) (err error) {
	if err := a.lockRollback(q.Resource); err != nil {
		return err
	}
	if a.resource, err = restore.FindResource(q.Resource, os.Stderr); err != nil {
		return err
	}
	o, err := a.Backup(q.Resource)
	if err != nil {
		return err
	}
	job := &restore.Job{Destination: destination, Selector: q.Name, To: a.resource, Name: q.Resource, Node: o.Node, Holder: restore.HolderFor(q.Resource, o.Node),
		Progress: a.show, Stderr: os.Stderr}
	if err := job.Choose(ctx); err != nil {
		return err
	}
	if !job.Backup.Time.Equal(q.Taken) {
		job.Close()
		return fmt.Errorf("%s stands for another backup than the plan has shown. Repeat the command", q.Name)
	}
	if len(a.resource.Lacks(job.Volumes)) > 0 {
		job.Close()
		return fmt.Errorf("%s is smaller than the backup. Grow it, or use 'urbdadm restore'", q.Resource)
	}
	if err := job.PinEarly(ctx); err != nil {
		job.Close()
		return err
	}
	a.job = job
	return nil
}

// lockRollback keeps other rollbacks from this node until the agent ends. A second one would take the first one's
// promotion for the role to go back to, and would start the service in the middle of the first one's work.
func (a *agent) lockRollback(resource string) (err error) {
	if err := os.MkdirAll(folders.Run, 0o755); err != nil { // The daemon may have another run directory.
		return err
	}
	path := statefile.RollbackLock.Path(folders.Run, resource)
	if a.lock, err = os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600); err != nil {
		return err
	}
	if filelock.Try(a.lock) != nil {
		return fmt.Errorf("another rollback of %s is under way. Wait for its end. If its command is gone, end the process that has %s open there", resource, path)
	}
	return nil
}

func (a *agent) claim(ctx context.Context, resource string) error {
	r, err := promoter.LoadResource(resource)
	if err != nil {
		return err
	}
	if r.Info.Role != genl.RolePrimary {
		if err := program.Run(ctx, a.Setup, "primary", resource); err != nil {
			return err
		}
		a.isPromoted = true
	}
	return a.job.Open(ctx)
}

func (a *agent) write(ctx context.Context, q *request) (int64, error) {
	a.job.Undo = q.Name
	err := a.job.Write(ctx)
	return a.job.Written, err
}

func (a *agent) leave(ctx context.Context, resource string) error {
	a.job.Close()
	a.job = nil
	if !a.isPromoted {
		return nil
	}
	a.isPromoted = false
	if s, _ := servicefile.Read(resource); s != nil && s.Mode == servicefile.Run && servicefile.ReadMove(resource) == nil {
		return nil // The promoter is starting the service here.
	}
	return program.Run(ctx, a.Setup, "secondary", resource)
}
