package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/link"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/request"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/task"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/prose"
)

// This file has the new volumes that get their data from a source: a snapshot, a backup, or another volume, which is
// called the original of the clone. CreateVolume calls checkNeeds first, and fill in place of formatting. An agent
// copies the data in a background task, which repeated calls poll.

// fillTimeout is how long one call waits for the data. The sidecar asks again, and shows the progress on the claim.
const fillTimeout = time.Minute

// checkNeeds refuses a new volume whose source or backup location is not available, and fits the volume to its source.
// A volume that has been begun is not checked again, so that its creation can be repeated when the source is gone.
func (c *Controller) checkNeeds(ctx context.Context, v *volume.Volume, size *csi.CapacityRange) error {
	if v.Source == "" && v.Backup == nil {
		return nil
	}
	if begun, err := c.cluster.ReadVolumes(ctx, v.ID); err != nil || len(begun) > 0 {
		return err
	}
	switch h, isBackup := volume.ParseHandle(v.Source); {
	case v.Backup != nil && c.Location == "":
		return errNoLocation
	case isBackup:
		return c.fitBackup(ctx, v, size, h)
	case v.IsClone():
		return c.fitOriginal(ctx, v, size)
	}
	return nil
}

// fitBackup finds the source backup of a new volume, and gives the volume the size and the sectors that it needs.
func (c *Controller) fitBackup(ctx context.Context, v *volume.Volume, size *csi.CapacityRange, h volume.Handle) error {
	a, err := c.cluster.ReadArchive(ctx, h.Volume)
	if err != nil {
		return err
	}
	var found *task.Backup
	switch s := a.Snapshot(h.Name); {
	case s != nil && (s.IsDeleted || s.Failure != ""):
	case s != nil && s.IsPending():
		return fmt.Errorf("the snapshot %s is not ready yet", h)
	default:
		if found, err = c.findBackup(ctx, h, a.Sender); err != nil {
			return err
		}
	}
	if found == nil {
		return c.noBackup(h)
	}
	d := found.Description
	return request.FitSource(v, size, d.FS, d.Size, found.Bytes, d.Sector)
}

func (c *Controller) noBackup(h volume.Handle) error {
	return status.Errorf(codes.NotFound, "there is no snapshot %s. 'urbd-csi backups' lists what %s has", h, c.Location)
}

// fitOriginal is fitBackup for a clone.
func (c *Controller) fitOriginal(ctx context.Context, v *volume.Volume, size *csi.CapacityRange) error {
	w := c.survey("")
	original, readers, err := c.originalOf(ctx, v, w)
	if err != nil {
		return err
	}
	// The provisioner checks the request against the original's claim. The original itself may be larger, as when it
	// was filled from a logical volume.
	return request.FitSource(v, size, original.FS, 0, max(original.Size, w.Copy(readers[0], original.ID).Size), w.SectorOf(original))
}

// originalOf returns the source of a clone, and the nodes that can read it.
func (c *Controller) originalOf(ctx context.Context, v *volume.Volume, w decide.World) (*volume.Volume, []string, error) {
	original, err := c.find(ctx, v.Source)
	if err != nil {
		return nil, nil, err
	}
	readers := w.Readers(original)
	if len(readers) == 0 {
		return nil, nil, unreadable(original.ID)
	}
	return original, readers, nil
}

// lacksOriginal reports whether an unfinished clone needs other members, because none of them has a disk of its
// original any more.
func (c *Controller) lacksOriginal(ctx context.Context, v *volume.Volume, w decide.World) bool {
	if !v.IsClone() || !w.IsUnused(v) {
		return false
	}
	original, err := c.find(ctx, v.Source)
	return err == nil && !slices.ContainsFunc(v.Members, func(m volume.Member) bool { return original.HasDisk(m.Node) })
}

// fill copies the source into a new volume. It follows the task that an earlier call has begun, or else calls setUp and
// begins one. It calls hasBegun before the long wait.
func (c *Controller) fill(ctx context.Context, v *volume.Volume, w decide.World, setUp func() error, hasBegun func()) error {
	t := task.Task{Kind: task.Fill, Key: fmt.Sprint(v.ID, " in generation ", v.Generation), Volume: v.ID, Target: v, IsBlank: true}
	var node string
	var last task.Outcome
	for _, m := range v.Members {
		has := w.Copy(m.Node, v.ID)
		if !w.Answers(m.Node) || has != nil && has.IsConfigured {
			t.IsBlank = false
		}
		if has == nil || node != "" {
			continue
		}
		o, err := c.send(ctx, m.Node, t)
		if err != nil {
			return fmt.Errorf("%s: %w", m.Node, err)
		} else if o.IsKnown {
			node, last = m.Node, o
		}
	}
	if node == "" {
		var err error
		if err = setUp(); err == nil {
			node, err = c.prepareFill(ctx, v, &t)
		}
		if err != nil {
			return err
		}
	} else if !last.HasEnded {
		if err := c.rejoin(ctx, v, w); err != nil {
			return err
		}
	}
	hasBegun()
	if last.HasEnded {
		return c.endOfFill(ctx, v, node, last)
	}
	waiting, cancel := context.WithTimeout(ctx, fillTimeout)
	defer cancel()
	o, err := c.follow(waiting, node, t, func(o task.Outcome) error { last = o; return nil })
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s is being filled from %s, and has got %s of %s so far", v.ID, v.Source, prose.Size(uint64(last.Done)), prose.Size(uint64(cmp.Or(last.Total, v.Size))))
	}
	if err != nil {
		return err
	}
	return c.endOfFill(ctx, v, node, o)
}

// rejoin brings a volume that is being filled up on the members that have rebooted, because the task waits for them.
func (c *Controller) rejoin(ctx context.Context, v *volume.Volume, w decide.World) error {
	for _, m := range v.Members {
		if has := w.Copy(m.Node, v.ID); has != nil && !has.IsUp {
			if err := c.do(ctx, w, m.Node, link.Rejoin, v); err != nil {
				return fmt.Errorf("%s: %w", m.Node, err)
			}
		}
	}
	return nil
}

// endOfFill gives a failure a final code if the source backup is gone. After any other code the provisioner goes on
// asking, even when the claim has been deleted.
func (c *Controller) endOfFill(ctx context.Context, v *volume.Volume, node string, o task.Outcome) error {
	if h, isBackup := volume.ParseHandle(v.Source); isBackup && o.Failure != "" {
		if found, err := c.findBackup(ctx, h, node); found == nil && err == nil {
			return c.noBackup(h)
		}
	}
	return failureOf(node, o)
}

// prepareFill completes the task, and returns the member for it.
func (c *Controller) prepareFill(ctx context.Context, v *volume.Volume, t *task.Task) (node string, err error) {
	t.MayBegin = true
	if !v.IsClone() {
		t.Location, err = c.location(ctx)
		return v.Members[0].Node, err
	}
	w := c.survey("")
	original, readers, err := c.originalOf(ctx, v, w)
	if err != nil {
		return "", err
	}
	// A task that was interrupted may have left its node Primary, and then no other member can write.
	primary := w.Primary(v)
	for _, m := range v.Members {
		if slices.Contains(readers, m.Node) && (node == "" || m.Node == primary) {
			node = m.Node
		}
	}
	if node == "" {
		return "", unreadable(original.ID)
	}
	if primary != "" && primary != node {
		if err := c.do(ctx, w, primary, link.Unforce, v); err != nil {
			return "", err
		}
	}
	return node, c.flush(ctx, original, w)
}
