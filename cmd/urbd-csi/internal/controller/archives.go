package controller

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/status"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/task"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/backup/model"
)

// This file stores and deletes snapshots and scheduled backups. A volume's archive (volume.Archive) is a Secret that
// lists the snapshots which are wanted, and describes the volume's restic repository. The leader's rounds start a job
// for each archive with work due, and the job has an agent do that work. A "chore" is any such work but a snapshot, and
// the "cut" is the moment at which a snapshot's content is fixed.
//
// One job at a time works on each repository, because a prune locks all senders out. No job holds the lock of a volume,
// so an unreachable backup location delays no repair.

const (
	// choresAtOnce bounds the scheduled backups and prunes that run on one node.
	choresAtOnce = 2
	flushLimit   = 90 * time.Second
)

// editArchive reads an archive, calls change on it, and stores it if it has changed.
func (c *Controller) editArchive(ctx context.Context, id string, change func(*volume.Archive) error) error {
	unlock, err := c.locks.Lock(ctx, "the archive of "+id)
	if err != nil {
		return err
	}
	defer unlock()
	a, err := c.cluster.ReadArchive(ctx, id)
	if err != nil {
		return err
	}
	before := *a
	a.Snapshots = slices.Clone(a.Snapshots)
	if err := change(a); err != nil || reflect.DeepEqual(*a, before) {
		return err
	}
	defer c.announceArchive()
	return c.cluster.StoreArchive(ctx, a)
}

// editSnapshot is editArchive for a snapshot that is still pending.
func (c *Controller) editSnapshot(ctx context.Context, h volume.Handle, change func(*volume.Archive, *volume.Snapshot)) error {
	return c.editArchive(ctx, h.Volume, func(a *volume.Archive) error {
		s := a.Snapshot(h.Name)
		if s == nil || !s.IsPending() {
			return fmt.Errorf("the snapshot %s is not pending any more", h)
		}
		change(a, s)
		return nil
	})
}

// archiveNews returns a channel that is closed when an archive has changed, or its job has ended.
func (c *Controller) archiveNews() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.archiveChanged
}

func (c *Controller) announceArchive() {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.archiveChanged)
	c.archiveChanged = make(chan struct{})
}

// archivesOf returns the archives of the cache by their volumes, and an empty one for each volume that has none.
func (c *Controller) archivesOf(all []*volume.Volume) map[string]*volume.Archive {
	archives := map[string]*volume.Archive{}
	for _, v := range all {
		archives[v.ID] = &volume.Archive{Volume: v.ID}
	}
	for _, a := range c.cluster.Archives() {
		archives[a.Volume] = a
	}
	return archives
}

// startArchiveJobs begins the jobs that are due, those of the oldest backups first.
func (c *Controller) startArchiveJobs(term context.Context, w decide.World, all []*volume.Volume, u *usage) {
	volumes := map[string]*volume.Volume{}
	for _, v := range all {
		volumes[v.ID] = v
	}
	for _, a := range slices.SortedFunc(maps.Values(u.archives()), func(a, b *volume.Archive) int { return a.Newest.Compare(b.Newest) }) {
		v := volumes[a.Volume]
		switch due := u.chores(a, v); {
		case c.isBackingOff(a.Volume):
		case slices.ContainsFunc(a.Snapshots, volume.Snapshot.IsPending):
			c.work(term, a.Volume, c.takeSnapshots)
		case due.AreDue():
			node := w.AnyServingNode(a.Sender)
			if due.Backup {
				node = decide.Sender(a, v, w)
			}
			for slot := range choresAtOnce {
				c.work(term, a.Volume, c.doChores, fmt.Sprint("chore ", slot, " on ", node))
			}
		}
	}
}

// isBackingOff reports whether the last job on an archive has failed a short while ago.
func (c *Controller) isBackingOff(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.jobFailures, func(_ string, at time.Time) bool { return time.Since(at) > min(retryPeriod, c.RebuildAfter) })
	return !c.jobFailures[id].IsZero()
}

// work begins a job on an archive, unless another job runs on it or occupies one of the keys. It stores the job's error
// in the archive. term ends when this controller stops leading.
func (c *Controller) work(term context.Context, id string, job func(context.Context, string) error, keys ...string) {
	release := c.occupy(append(keys, "archive "+id)...)
	if release == nil {
		return
	}
	go func() {
		trouble := ""
		if err := job(term, id); err != nil {
			trouble = strings.ReplaceAll(status.Convert(err).Message(), "\n", "; ")
		}
		err := c.editArchive(term, id, func(a *volume.Archive) error { a.Trouble = trouble; return nil })
		if trouble == "" && err == nil || term.Err() != nil { // The loss of the Lease is no failure of the job, so the next term goes on at once.
			release()
			c.announceArchive()
			return
		}
		c.log.Warn().Str("volume", id).Err(err).Str("trouble", trouble).Msg("the work on the repository has not ended")
		c.mu.Lock()
		c.jobFailures[id] = time.Now()
		c.mu.Unlock()
		release()
	}()
}

// loadArchive reads an archive, and its volume or nil.
func (c *Controller) loadArchive(ctx context.Context, id string) (*volume.Archive, *volume.Volume, error) {
	a, err := c.cluster.ReadArchive(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	found, err := c.cluster.ReadVolumes(ctx, id)
	if len(found) == 0 {
		return a, nil, err
	}
	return a, found[0], err
}

// takeSnapshots makes each pending snapshot ready or failed. A snapshot stays pending if the backup location cannot
// tell whether it has it.
func (c *Controller) takeSnapshots(ctx context.Context, id string) error {
	a, err := c.cluster.ReadArchive(ctx, id)
	if err != nil {
		return err
	}
	for _, name := range a.Names(volume.Snapshot.IsPending) {
		err = errors.Join(err, c.takeSnapshot(ctx, volume.Handle{Volume: id, Name: name}))
	}
	return err
}

// takeSnapshot has an agent store one pending snapshot, or follows the task that an earlier leader has begun. It
// records the cut, and then the success or the failure, in the archive.
func (c *Controller) takeSnapshot(ctx context.Context, h volume.Handle) error {
	a, v, err := c.loadArchive(ctx, h.Volume)
	if err != nil || a.Snapshot(h.Name) == nil {
		return err
	}
	s := *a.Snapshot(h.Name)
	fail := func(why error, isUnfit bool) error {
		c.log.Warn().Stringer("snapshot", h).Err(why).Msg("the snapshot has failed")
		return c.editSnapshot(ctx, h, func(a *volume.Archive, s *volume.Snapshot) {
			s.Failure = status.Convert(why).Message()
			if isUnfit {
				a.Unfit = s.Node
			}
		})
	}
	t := task.Task{Kind: task.Store, Key: cmp.Or(s.Task, rand.Text()), Volume: h.Volume, Name: h.Name}
	if s.Node == "" { // Only the job that chooses the node begins the task. A second task could give the snapshot a second cut.
		s.Node, err = c.prepareSnapshot(ctx, a, v, &t)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		} else if err != nil {
			return fail(err, false)
		}
		if err := c.editSnapshot(ctx, h, func(a *volume.Archive, stored *volume.Snapshot) {
			stored.Node, stored.Task, a.Sender = s.Node, t.Key, s.Node
			stored.Size = t.Description.Size // The volume may have grown while the snapshot has waited.
		}); err != nil {
			return err
		}
	}
	noteCut := func(o task.Outcome) error {
		if o.Cut.IsZero() || !s.Cut.IsZero() {
			return nil
		}
		s.Cut = o.Cut
		return c.editSnapshot(ctx, h, func(_ *volume.Archive, stored *volume.Snapshot) { stored.Cut = o.Cut })
	}
	o, err := c.follow(ctx, s.Node, t, noteCut)
	if err != nil {
		return err
	}
	if !o.IsKnown { // The agent has lost the task, which may have succeeded before that.
		found, err := c.findBackup(ctx, h, s.Node)
		if err != nil && !s.Cut.IsZero() {
			return err
		} else if found != nil {
			o = task.Outcome{Cut: found.Time}
		}
	}
	if err := failureOf(s.Node, o); err != nil {
		return fail(err, o.IsUnfit)
	}
	if !s.Cut.IsZero() && !o.Cut.Equal(s.Cut) {
		return fail(errors.New("the repository has another instant under its name"), false)
	}
	if err := cmp.Or(noteCut(o), c.changeRegister(ctx, task.Register, h.Volume, s.Node)); err != nil {
		return err
	}
	return c.editSnapshot(ctx, h, func(a *volume.Archive, s *volume.Snapshot) {
		a.NoteRepository(o.Repository)
		s.IsReady, s.Repository = true, o.Repository
	})
}

// prepareSnapshot is prepareStore, and flushes the volume.
func (c *Controller) prepareSnapshot(ctx context.Context, a *volume.Archive, v *volume.Volume, t *task.Task) (sender string, err error) {
	if v == nil || v.Phase != volume.Ready {
		return "", notFound(a.Volume)
	}
	w := c.survey(v.ID)
	if sender, err = c.prepareStore(ctx, a, v, w, t); err == nil {
		err = c.checkPassword(ctx, a, sender)
	}
	if err != nil {
		return "", err
	}
	return sender, c.flush(ctx, v, w)
}

// prepareStore completes a task that stores a backup or a snapshot, and returns the node for it.
func (c *Controller) prepareStore(ctx context.Context, a *volume.Archive, v *volume.Volume, w decide.World, t *task.Task) (sender string, err error) {
	if sender = decide.Sender(a, v, w); sender == "" {
		return "", unreadable(v.ID)
	}
	claim := c.cluster.Claims()[v.ID]
	if claim.Name == "" {
		claim.Namespace, claim.Name, _ = strings.Cut(v.Claim, "/")
	}
	origin, _, _ := strings.Cut(v.Source, "@")
	t.Description = &task.Description{Namespace: claim.Namespace, Claim: claim.Name, Class: claim.Class, AccessMode: claim.AccessMode,
		Size: v.Size, FS: v.FS, Sector: w.SectorOf(v), Origin: origin}
	t.MayBegin = true
	t.Location, err = c.location(ctx)
	return sender, err
}

// checkPassword verifies the password before a volume's first backup, by entering the volume in the register, the
// repository that lists all volumes. restic would create the volume's repository with any password, but the register
// opens only with the right one.
func (c *Controller) checkPassword(ctx context.Context, a *volume.Archive, sender string) error {
	if !a.Newest.IsZero() || slices.ContainsFunc(a.Snapshots, func(s volume.Snapshot) bool { return s.IsReady }) {
		return nil
	}
	return c.changeRegister(ctx, task.Register, a.Volume, sender)
}

func unreadable(id string) error {
	return fmt.Errorf("no node that answers has a good copy of %s, quorum, and an agent of this release. 'urbd-csi health' says more", id)
}

// flush has the node of a volume's pods write what it has cached.
func (c *Controller) flush(ctx context.Context, v *volume.Volume, w decide.World) error {
	user := w.User(v)
	if user == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, flushLimit)
	defer cancel()
	if _, err := c.send(ctx, user, task.Task{Kind: task.Flush, Volume: v.ID}); err != nil {
		return fmt.Errorf("%s has not flushed %s: %w", user, v.ID, err)
	}
	return nil
}

// doChores makes the backup and the deletions that are due. It deletes also after a failed backup, because the store
// may be full.
func (c *Controller) doChores(ctx context.Context, id string) error {
	a, v, err := c.loadArchive(ctx, id)
	if err != nil {
		return err
	}
	due := c.usage(nil).chores(a, v)
	if due.Close {
		return c.closeArchive(ctx, a, due.Release)
	}
	if due.Backup {
		err = c.backUp(ctx, a, v)
	}
	return errors.Join(err, c.releaseSnapshots(ctx, a, due.Release))
}

func (c *Controller) backUp(ctx context.Context, a *volume.Archive, v *volume.Volume) error {
	// The next leader computes the same key, and so follows the same task.
	t := task.Task{Kind: task.Store, Key: fmt.Sprint(v.ID, " after ", a.Newest.UnixNano(), " in ", a.Repository), Volume: v.ID, Retention: &v.Backup.Retention}
	sender, err := c.prepareStore(ctx, a, v, c.world(), &t)
	if err == nil {
		err = c.editArchive(ctx, v.ID, func(a *volume.Archive) error { a.Sender = sender; return nil })
	}
	if err == nil {
		err = c.checkPassword(ctx, a, sender)
	}
	if err != nil {
		return err
	}
	o, err := c.follow(ctx, sender, t, func(task.Outcome) error { return nil })
	if err = cmp.Or(err, failureOf(sender, o)); err == nil {
		err = c.changeRegister(ctx, task.Register, v.ID, sender)
	}
	return errors.Join(err, c.editArchive(ctx, v.ID, func(a *volume.Archive) error {
		if err == nil {
			a.NoteRepository(o.Repository)
			a.Newest = o.Cut
		} else if o.IsUnfit {
			a.Unfit = sender
		}
		return nil
	}))
}

// releaseSnapshots deletes snapshots. It keeps the newest backup in any case, so that the next snapshot stores only
// what has changed.
func (c *Controller) releaseSnapshots(ctx context.Context, a *volume.Archive, names []string) error {
	if len(names) == 0 {
		return nil
	}
	t := task.Task{Kind: task.Prune, Volume: a.Volume, Release: names}
	if a.IsDisposable {
		t.Retention = &model.Retention{Last: 1}
	}
	if _, err := c.runOnAnyNode(ctx, t, a.Sender); err != nil {
		return err
	}
	return c.editArchive(ctx, a.Volume, func(a *volume.Archive) error { a.Drop(names...); return nil })
}

// closeArchive ends the archive of a volume that is gone. Scheduled backups stay in the backup location, and so do the
// snapshots that the archive does not know.
func (c *Controller) closeArchive(ctx context.Context, a *volume.Archive, names []string) (err error) {
	isEmpty, isDisposable := false, a.IsDisposable
	if !isDisposable && a.Sender != "" && a.Newest.IsZero() { // The first backup has not ended, and may have stored nothing.
		found, err := c.findBackup(ctx, volume.Handle{Volume: a.Volume}, a.Sender)
		isDisposable = found == nil
		if err != nil {
			return err
		}
	}
	if isDisposable {
		if isEmpty, err = c.empty(ctx, a.Volume, names, a.Sender); err != nil {
			return err
		}
	}
	if !isEmpty && len(names) > 0 {
		return c.releaseSnapshots(ctx, a, names) // The next job forgets the archive.
	}
	return c.cluster.ForgetArchive(ctx, a)
}

// empty removes all backups of a volume, unless it has other snapshots than those in names.
func (c *Controller) empty(ctx context.Context, id string, names []string, wanted ...string) (isEmpty bool, _ error) {
	o, err := c.runOnAnyNode(ctx, task.Task{Kind: task.Empty, Volume: id, Release: names}, wanted...)
	if err != nil || !o.IsEmpty {
		return false, err
	}
	return true, c.changeRegister(ctx, task.Unregister, id, wanted...)
}
