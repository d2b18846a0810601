package controller

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/request"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/task"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// This file has CSI's calls on snapshots. They only change the volume's archive, the Secret that lists its snapshots,
// and archives.go does the work. A snapshot is first "cut", which fixes its content and its time, and is ready when it
// is stored in the backup location. A handle is a CSI snapshot id. It may also name a scheduled backup, which is then
// pinned: kept as a snapshot too, so that it stays while Kubernetes refers to it.
//
// The choice of gRPC codes matters. Kubernetes' snapshot sidecar repeats CreateSnapshot after any error. A user can
// delete a VolumeSnapshot that has no id yet only after a final code, one which says that nothing is in progress, and
// the sidecar then never calls DeleteSnapshot. A pending snapshot would leak in that case, so a final code is returned
// only when none is pending. request.Later gives errors without a code one that is not final.

func snapshotOf(h volume.Handle, s volume.Snapshot) *csi.Snapshot {
	return &csi.Snapshot{SnapshotId: h.String(), SourceVolumeId: h.Volume, SizeBytes: s.Size, CreationTime: timestamppb.New(s.Cut), ReadyToUse: s.IsReady}
}

// CreateSnapshot answers when the snapshot is cut, because the application's hooks end then. Further calls tell when it is ready.
func (s Service) CreateSnapshot(ctx context.Context, q *csi.CreateSnapshotRequest) (*csi.CreateSnapshotResponse, error) {
	h, err := request.NewSnapshot(q)
	if err != nil {
		return nil, err
	}
	term := s.leading()
	if term == nil {
		return nil, errNotLeading
	}
	if err := s.askForSnapshot(ctx, h); err != nil {
		return nil, request.Later(err)
	}
	cut, err := s.awaitCut(ctx, term, h)
	if err != nil {
		return nil, request.Later(err)
	}
	return &csi.CreateSnapshotResponse{Snapshot: snapshotOf(h, cut)}, nil
}

// askForSnapshot adds a pending snapshot to the archive, unless it is there already.
func (c *Controller) askForSnapshot(ctx context.Context, h volume.Handle) error {
	if !volume.IsID(h.Volume) {
		return notFound(h.Volume)
	}
	for _, a := range c.cluster.Archives() {
		if a.Volume != h.Volume && a.Snapshot(h.Name) != nil {
			return status.Errorf(codes.AlreadyExists, "a snapshot of %s has this name", a.Volume)
		}
	}
	return c.editArchive(ctx, h.Volume, func(a *volume.Archive) error {
		if a.Snapshot(h.Name) != nil {
			return nil
		}
		v, err := c.find(ctx, h.Volume)
		if err != nil {
			return err
		} else if c.Location == "" {
			return errNoLocation
		}
		// A repository is disposable if the volume has no scheduled backups. It is emptied with its last snapshot and
		// volume.
		a.Snapshots, a.IsDisposable = append(a.Snapshots, volume.Snapshot{Name: h.Name, Size: v.Size}), v.Backup == nil
		return nil
	})
}

// awaitCut starts the job of a pending snapshot, and waits until the snapshot is cut or has failed.
func (c *Controller) awaitCut(ctx, term context.Context, h volume.Handle) (volume.Snapshot, error) {
	for {
		changed := c.archiveNews()
		a, err := c.cluster.ReadArchive(ctx, h.Volume)
		if err != nil {
			return volume.Snapshot{}, err
		}
		switch s := a.Snapshot(h.Name); {
		case s == nil || s.IsDeleted:
			return volume.Snapshot{}, status.Error(codes.Aborted, "a snapshot of this name is being deleted")
		case s.Failure != "" && s.Cut.IsZero(): // Kubernetes has not been told a creation time, so the next call may start over.
			if err := c.editArchive(ctx, h.Volume, func(a *volume.Archive) error { a.Drop(h.Name); return nil }); err != nil {
				return *s, err
			}
			return *s, status.Errorf(codes.FailedPrecondition, "the snapshot has not been cut: %s", s.Failure)
		case s.Failure != "":
			return *s, status.Errorf(codes.Internal, "the snapshot was cut, and could not be stored: %s. It never takes a later instant, so delete it and make another", s.Failure)
		case !s.Cut.IsZero():
			return *s, nil
		case term.Err() != nil: // A job would fail now, and its backoff would delay the next term.
			return volume.Snapshot{}, errNotLeading
		}
		c.work(term, h.Volume, c.takeSnapshots)
		select {
		case <-changed:
		case <-term.Done():
		case <-time.After(5 * askPeriod):
		case <-ctx.Done():
			return volume.Snapshot{}, status.Error(codes.Aborted, "the snapshot waits for the store, or for an earlier snapshot or backup of its volume")
		}
	}
}

// DeleteSnapshot notes the deletion, which is carried out when the backup location answers. For the handle of a backup
// it only removes the pin, and leaves the backup to the retention policy.
func (s Service) DeleteSnapshot(ctx context.Context, q *csi.DeleteSnapshotRequest) (*csi.DeleteSnapshotResponse, error) {
	h, isHandle := volume.ParseHandle(q.SnapshotId)
	switch {
	case !isHandle:
		return &csi.DeleteSnapshotResponse{}, request.Needs("snapshot id", q.SnapshotId)
	case !s.IsLeader():
		return nil, errNotLeading
	case s.Location == "":
		return nil, errNoLocation
	}
	return &csi.DeleteSnapshotResponse{}, request.Later(s.editArchive(ctx, h.Volume, func(a *volume.Archive) error {
		if known := a.Snapshot(h.PinName()); known != nil {
			known.IsDeleted = true
		} else if h.IsSnapshot() { // Another cluster may have made the snapshot.
			a.Snapshots = append(a.Snapshots, volume.Snapshot{Name: h.Name, IsReady: true, IsDeleted: true})
		}
		return nil
	}))
}

func isListed(s volume.Snapshot) bool { return !s.Cut.IsZero() && s.Failure == "" && !s.IsDeleted }

// ListSnapshots describes the snapshots that this cluster has made. Given an id, it finds any backup in the backup
// location, and pins it. The sidecar makes this call when a user imports a backup as a VolumeSnapshot.
func (s Service) ListSnapshots(ctx context.Context, q *csi.ListSnapshotsRequest) (*csi.ListSnapshotsResponse, error) {
	if _, isHandle := volume.ParseHandle(q.StartingToken); q.StartingToken != "" && !isHandle {
		return nil, status.Errorf(codes.Aborted, "%q is no token of this driver", q.StartingToken)
	}
	all, err := s.findSnapshots(ctx, q.SnapshotId)
	if err != nil {
		return nil, request.Later(err)
	}
	slices.SortFunc(all, func(a, b *csi.Snapshot) int { return strings.Compare(a.SnapshotId, b.SnapshotId) })
	r := &csi.ListSnapshotsResponse{}
	for _, one := range all {
		switch {
		case one.SnapshotId <= q.StartingToken || q.SourceVolumeId != "" && one.SourceVolumeId != q.SourceVolumeId:
		case q.MaxEntries > 0 && len(r.Entries) == int(q.MaxEntries):
			r.NextToken = r.Entries[len(r.Entries)-1].Snapshot.SnapshotId
		default:
			r.Entries = append(r.Entries, &csi.ListSnapshotsResponse_Entry{Snapshot: one})
		}
	}
	return r, nil
}

// findSnapshots returns the snapshot with the given id, if there is one. For an empty id it returns all snapshots.
func (c *Controller) findSnapshots(ctx context.Context, id string) (all []*csi.Snapshot, _ error) {
	if id == "" {
		for _, a := range c.cluster.Archives() {
			for _, name := range a.Names(isListed) {
				all = append(all, snapshotOf(volume.Handle{Volume: a.Volume, Name: name}, *a.Snapshot(name)))
			}
		}
		return all, nil
	}
	h, isHandle := volume.ParseHandle(id)
	if !isHandle {
		return nil, nil
	}
	a, err := c.cluster.ReadArchive(ctx, h.Volume)
	if err != nil {
		return nil, err
	}
	if s := a.Snapshot(h.Name); s != nil && isListed(*s) {
		return []*csi.Snapshot{snapshotOf(h, *s)}, nil
	} else if s != nil {
		return nil, nil
	}
	found, err := c.findBackup(ctx, h)
	// Version is empty if the volume has no archive. This cluster then removes none of its backups, and needs no pin.
	if found != nil && !h.IsSnapshot() && a.Version != "" {
		err = c.pinBackup(ctx, h, a.Sender)
	}
	if found == nil || err != nil {
		return nil, err
	}
	return []*csi.Snapshot{snapshotOf(h, volume.Snapshot{Size: found.Description.Size, Cut: found.Time, IsReady: true})}, nil
}

// pinBackup keeps a backup as a snapshot, before the sidecar reports it as ready to use. Without the pin, the retention
// policy could remove the backup. A backup that was stored only for a snapshot would also go when that snapshot is
// deleted. sender is the node that was last asked for a backup of the volume.
func (c *Controller) pinBackup(ctx context.Context, h volume.Handle, sender string) error {
	err := c.editArchive(ctx, h.Volume, func(a *volume.Archive) error {
		if s := a.Snapshot(h.PinName()); s == nil {
			a.Snapshots = append(a.Snapshots, volume.Snapshot{Name: h.PinName(), IsReady: true, Repository: a.Repository})
		} else if s.IsDeleted {
			return fmt.Errorf("an earlier VolumeSnapshot of %s is still being deleted", h)
		}
		return nil
	})
	if err == nil {
		_, err = c.runOnAnyNode(ctx, task.Task{Kind: task.Pin, Volume: h.Volume, Name: h.Name}, sender)
	}
	return err
}

// checkUnread refuses the deletion of a volume that a pending snapshot still has to read.
func (c *Controller) checkUnread(ctx context.Context, id string) error {
	a, err := c.cluster.ReadArchive(ctx, id)
	if err == nil && slices.ContainsFunc(a.Snapshots, func(s volume.Snapshot) bool { return s.IsPending() && !s.IsDeleted }) {
		return status.Errorf(codes.Unavailable, "a snapshot of %s is still being stored. Wait for that, or delete it", id)
	}
	return err
}
