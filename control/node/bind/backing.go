package bind

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/disk"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/ublk/uring"
)

// Backing is what a volume is attached with: the backing device, its meta data
// as they were read, and the memory that the core needs for them.
//
//	b, err := OpenBacking(...)
//	err = e.AttachDisk(ctx, vol, b.Disk())
//	r, err := e.Command(ctx, &replication.Command{Kind: replication.CmdAttach, Vol: vol, Attach: b.Attach})
//	...
//	CmdDetach, e.DetachDisk(ctx, vol), b.Close()
type Backing struct {
	Data, Meta *disk.File
	MD         *mdfile.File
	Attach     *replication.Attach
	Applied    mdfile.Applied // What the replay of a crashed Primary's activity log has done.
	Checksums  *checksum.Plan // It is nil while the disk has no checksums.
	// HasLostLabel says that the superblock had a checksum epoch, and that the label of the checksums had another one.
	HasLostLabel bool
	// ZeroedTo is the end of the highest range whose Zeroing has begun since the attach, or 0.
	ZeroedTo unit.Sector

	location Location
	memory   []*uring.Mem
	bitmap   *bitmap.Bitmap
	zeroer   zeroer
}

// Location says where the devices of a volume are.
type Location struct {
	Data      string       // The path of the backing device.
	Meta      string       // The path of the meta-data device, or "" for internal meta data.
	Placement md.Placement // Where on their device the meta data are.
	Node      int          // This node's node-id.
	Needed    unit.Sector  // The size of the running volume, which checksums must leave it. It may be 0.
	ReadOnly  bool
	Unlocked  bool // The memory is not locked. Tests without privileges set this.

	OffersChecksums bool // A disk without checksums gets them as soon as it has the room, unless they were declined.

	// Find is called if the meta data cannot be opened, with the error as why. It may look for internal
	// meta data at another place, and move them to the end of the device. If Find is nil, the error is
	// final.
	Find func(at mdfile.Location, why error) (*mdfile.File, error)

	// Admit is called when Data, Meta and MD are open, before the activity log is applied. Its error ends
	// OpenBacking. It may be nil.
	Admit func(*Backing) error
}

// OpenBacking opens the devices, flushes the backing device, reads the superblock and checks it, applies the
// activity log if a crash left it unclean, and loads the bitmap. It blocks.
//
// An error comes from disk.Open, comes from package md and has one of DRBD's codes, or wraps an errno. If it is
// a FlushError, the core must be told so with CmdFlushFailed.
func OpenBacking(p Location, conf replication.DiskConf) (b *Backing, err error) {
	b = &Backing{location: p}
	defer func() {
		if err != nil {
			err = errors.Join(err, b.Close())
			b = nil
		}
	}()
	if err = b.open(p); err != nil {
		return b, err
	}
	// A daemon that has died may have left answered writes in the disk's volatile cache. No later flush of a peer
	// would cover those writes, so they are flushed now.
	if !p.ReadOnly && conf.DiskFlushes {
		if err = b.Data.Sync(); err != nil {
			return b, &FlushError{err}
		}
	}
	at := mdfile.Location{Device: b.Meta, Placement: p.Placement, Capacity: uint64(b.Meta.Size())}
	if b.MD, err = mdfile.Open(at); err != nil && p.Find != nil && !p.ReadOnly {
		b.MD, err = p.Find(at, err)
	}
	if err != nil {
		return b, err
	}
	if _, err = b.MD.Super.Check(p.Placement, at.Capacity, p.Node); err != nil {
		return b, err
	}
	if p.Admit != nil {
		if err = p.Admit(b); err != nil {
			return b, err
		}
	}
	b.MD.Super.DropUnmaintained()
	b.MD.Super.ClearOwnRecord(p.Node)
	if !p.ReadOnly {
		if err = b.MD.DropProvenance(); err != nil {
			return b, fmt.Errorf("take over the meta data on %s from DRBD: %w", b.Meta.Path(), err)
		}
		if b.Applied, err = b.MD.ApplyAL(); err != nil {
			return b, fmt.Errorf("apply the activity log of %s: %w", b.Meta.Path(), err)
		}
		if err = b.planChecksums(&conf); err != nil {
			return b, err
		}
	}
	return b, b.load(p, conf)
}

func (b *Backing) open(p Location) (err error) {
	if b.Data, err = disk.Open(p.Data, p.ReadOnly); err != nil {
		return err
	}
	meta := p.Meta
	if meta == "" {
		meta = p.Data // disk.Open shares the open file, which then has to be closed twice.
	}
	if b.Meta, err = disk.Open(meta, p.ReadOnly); err != nil {
		return &MetaError{err}
	}
	return nil
}

// MetaError marks an error as being about the meta-data device, and not about the backing device.
type MetaError struct{ Err error }

func (e *MetaError) Error() string { return e.Err.Error() }

// Unwrap returns the error of disk.Open.
func (e *MetaError) Unwrap() error { return e.Err }

// FlushError says that the backing device has failed a flush, and so may have lost its cache.
type FlushError struct{ Err error }

func (e *FlushError) Error() string {
	return e.Err.Error() + ". The device may have lost its cache. Look at the kernel's log, and attach it again when it works"
}

// Unwrap returns the error of the flush.
func (e *FlushError) Unwrap() error { return e.Err }

// load reads the bitmap, and fills in b.Attach for the core.
func (b *Backing) load(p Location, conf replication.DiskConf) error {
	pages, err := b.mem(replication.MetaPages*md.BlockSize, uring.MemOptions{Populate: true, Lock: !p.Unlocked, DontFork: true})
	if err != nil {
		return err
	}
	size := b.Room()
	if err := b.MD.Super.CheckShrink(size, conf.DiskSize); err != nil {
		return err
	}
	if err := b.loadBitmap(size); err != nil {
		return err
	}
	b.Attach = &replication.Attach{
		Super: b.MD.Super, Layout: b.MD.Layout, Bitmap: b.bitmap, Limits: Limits(b.Data),
		Conf: conf, Pages: pages, MaxSize: size, ALSeq: b.MD.ALSeq(),
	}
	return nil
}

func (b *Backing) mem(n int, o uring.MemOptions) ([]byte, error) {
	m, err := uring.NewMem(n, o)
	if err != nil {
		return nil, err
	}
	b.memory = append(b.memory, m)
	return m.Bytes(), nil
}

// Disk returns the function with which an engine opens these devices.
func (b *Backing) Disk() engine.OpenDisk { return Disk(b.Data, b.Meta) }

// Close closes the devices and frees the memory. The core must not use them any more, so Close is called
// after Engine.DetachDisk, or when the engine has ended.
func (b *Backing) Close() error {
	b.endZeroing()
	var errs []error
	for _, f := range []*disk.File{b.Data, b.Meta} {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	for _, m := range b.memory {
		errs = append(errs, m.Close())
	}
	if b.bitmap != nil {
		b.bitmap.Release()
	}
	b.Data, b.Meta, b.memory, b.bitmap = nil, nil, nil, nil
	return errors.Join(errs...)
}
