package backup

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/folder"
	"github.com/urbd/urbd/internal/backup/link"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/view"
)

// A writer adds one backup to a destination of any kind. Its methods are those of folder.Writer, except that Store takes a whole view.
type writer interface {
	Status() model.Status
	Verify(context.Context, model.Progress) error
	Begin(context.Context, model.Request, model.Progress) error
	Store(context.Context, view.Source, model.Progress) (read int64, _ error)
	Commit(context.Context) (model.Backup, error)
	Prune(context.Context, model.Progress) (model.Pruned, error)
	Close() error
}

// openWriter opens the engine for the destination. known is as for folder.OpenWriter.
func (o *Options) openWriter(ctx context.Context, known string) (writer, error) {
	p := o.Destination
	if p.Restic != "" {
		var signs atomic.Int64
		repository, err := p.repository(o.Stderr, func() {
			if o.Progress != nil {
				o.Progress(Waiting, signs.Add(1), 0)
			}
		})
		if err != nil {
			return nil, err
		}
		return repository.OpenWriter(ctx, known)
	}
	if p.isRemote() {
		c, err := p.connect(ctx, o.Stderr, func(c *link.Client) error { return c.OpenWriter(p.Path, known) })
		return &folderWriter{blockWriter: c, destination: p, stderr: o.Stderr}, err
	}
	w, dir, err := folder.OpenWriter("", p.Path, known)
	return &folderWriter{blockWriter: localWriter{w, dir}, destination: p}, err
}

// blockWriter is a folder.Writer here or on another machine.
type blockWriter interface {
	Status() model.Status
	Verify(context.Context, model.Progress) error
	Alive() error
	Begin(context.Context, model.Request, model.Progress) error
	BeginVolume() (stored int64, err error)
	Compare([]block.Run, block.Hash) ([]block.Hash, error)
	Put(*block.Batch) error
	Commit() (model.Backup, error)
	Prune(context.Context, model.Progress) (model.Pruned, error)
	Close() error
}

// folderWriter is the writer for a folder. It names a snapshot by pinning it in a separate operation. No other sender
// can take that name or prune that backup meanwhile, because the blockWriter has the lease.
type folderWriter struct {
	blockWriter
	destination Destination
	stderr      io.Writer

	snapshot string
	backup   model.Backup
}

func (w *folderWriter) Begin(ctx context.Context, q model.Request, progress model.Progress) error {
	w.snapshot = q.Snapshot
	if w.snapshot != "" {
		l, err := w.destination.List(ctx, w.stderr)
		if err == nil {
			err = l.CheckNewSnapshot(w.snapshot)
		}
		if err != nil {
			return err
		}
	}
	return w.blockWriter.Begin(ctx, q, progress)
}

func (w *folderWriter) Store(ctx context.Context, from view.Source, progress model.Progress) (read int64, err error) {
	s := &sender{w: w.blockWriter, from: from, progress: progress}
	for _, v := range from.Volumes() {
		s.total += v.Size()
	}
	for _, v := range from.Volumes() {
		if err = s.sendVolume(ctx, v); err != nil {
			break
		}
	}
	return s.read, err
}

func (w *folderWriter) Commit(context.Context) (_ model.Backup, err error) {
	w.backup, err = w.blockWriter.Commit()
	return w.backup, err
}

// Prune also names the snapshot, but only if the new backup has been verified.
func (w *folderWriter) Prune(ctx context.Context, progress model.Progress) (model.Pruned, error) {
	left, err := w.blockWriter.Prune(ctx, progress)
	if err == nil && left.Damage == "" && w.snapshot != "" {
		if _, err = w.destination.Pin(ctx, w.backup.Name(), model.SnapshotHolder(w.snapshot), w.stderr); err != nil {
			err = fmt.Errorf("it has not got its name: %w", err)
		}
	}
	return left, err
}

// sent returns how many bytes a writer has sent through ssh.
func sent(w writer) int64 {
	if f, isFolder := w.(*folderWriter); isFolder {
		if c, isRemote := f.blockWriter.(*link.Client); isRemote {
			return c.Sent()
		}
	}
	return 0
}
