package task

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/restore"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/view"
)

// This file has the task Fill, which gives a new volume its first data, from a backup or from the volume that it is a
// clone of.

// fill writes a backup, or a frozen view of another volume, to a new volume of which this node is Primary. The daemons
// need not remember an unfinished restore, because no pod gets a volume that is being created.
func (r *run) fill(ctx context.Context) error {
	if h, isBackup := volume.ParseHandle(r.Target.Source); isBackup {
		return r.restore(ctx, h)
	}
	frozen, err := view.Open(view.Options{Resource: r.Target.Source, Scratch: volume.Pool, Once: true})
	if err != nil {
		return err
	}
	defer frozen.Close()
	from := frozen.Volumes()[0]
	return r.write(ctx, viewSource{from}, from.Size())
}

// restore writes a backup to the new volume. If the backup is damaged, it marks the repository as suspect, because each
// further snapshot would share the damaged data.
func (r *run) restore(ctx context.Context, h volume.Handle) error {
	destination := r.destination(h.Volume)
	from, err := destination.Open(ctx, h.Name, io.Discard)
	if err != nil {
		return err
	}
	defer from.Close()
	if err = r.write(ctx, from, from.Backup().Volumes[0].Size); !errors.Is(err, model.ErrDamaged) {
		return err
	}
	if from.Backup().Damage == "" {
		_ = destination.MarkSuspect(ctx, h.Name, io.Discard) // The credentials may be read-only, and the user hears of the damage in any case.
	}
	return fmt.Errorf("%w. Take another backup, or repair the repository and run '%s'", err, RepairCommand(h.Volume))
}

// openTimeout is for udev, which has a device open for a moment after its promotion.
const openTimeout = 10 * time.Second

func (r *run) write(ctx context.Context, from restore.Source, size int64) error {
	resource, err := restore.FindResource(r.Target.ID, io.Discard)
	if err != nil {
		return err
	}
	whole := model.Volume{Size: size}
	targets, err := resource.Open(ctx, []model.Volume{whole})
	for began := time.Now(); err != nil && time.Since(began) < openTimeout && pause.For(ctx, openTimeout/50) == nil; {
		targets, err = resource.Open(ctx, []model.Volume{whole})
	}
	if err != nil {
		return err
	}
	to := targets[0]
	if r.IsBlank {
		to = blankTarget{to}
	}
	return errors.Join(restore.Volume(ctx, from, whole, to, r.progress), to.Close())
}

// A blankTarget is a volume that reads as zeroes already, so zeroing is skipped.
type blankTarget struct{ restore.VolumeTarget }

func (blankTarget) Zero(_, _ int64) error { return nil }

// A viewSource is a restore.Source that reads a frozen view once.
type viewSource struct{ view.Volume }

func (v viewSource) Read(ctx context.Context, _ int, take func(*block.Batch) error) error {
	buffer := view.Buffer(block.PerBatch * block.Size)
	for offset := int64(0); offset < v.Size(); {
		length := min(int64(len(buffer)), v.Size()-offset)
		extent, isHole, err := v.Extent(offset, v.Size()-offset)
		if isHole && extent >= length {
			length = extent - extent%length
		} else if err == nil {
			err = v.pass(buffer, offset, length, take)
		}
		if err = errors.Join(err, context.Cause(ctx)); err != nil {
			return err
		}
		offset += length
		v.Release(offset)
	}
	return nil
}

// pass hands on a range, unless all of it is zeroes.
func (v viewSource) pass(buffer []byte, offset, length int64, take func(*block.Batch) error) error {
	if _, err := v.ReadAt(buffer[:length], offset); err != nil || bytes.Count(buffer[:length], []byte{0}) == int(length) {
		return err
	}
	run := block.Run{First: offset / block.Size, Count: block.Count(length)}
	return take(&block.Batch{Runs: []block.Run{run}, Data: buffer[:run.Count*block.Size]})
}
