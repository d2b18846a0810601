package mdfile

import (
	"errors"
	"fmt"
	"io"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
)

// Device is the device that carries the meta data. Sync makes what was written
// stable.
type Device interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
}

// Location says where meta data are expected.
type Location struct {
	Device    Device
	Placement md.Placement
	Capacity  uint64 // bytes of the device
}

// File is the meta data of one volume on a device. Changes of Super reach the
// device with Store.
type File struct {
	Location
	Super  md.Superblock
	Layout md.Layout

	provenance md.Provenance // Only OpenAsIs and Restore set it. Store writes it.
}

// Open reads the superblock at p and checks that it belongs there.
//
// Errors of md.Decode, md.CheckPlace and md.CheckSettled are returned as they are; anything else
// is an I/O error.
func Open(p Location) (*File, error) { return openWith(p, func([]byte) {}) }

// OpenIgnoringUnknown is Open for meta data that may have unknown flags. DropUnknown then writes
// them without those flags.
func OpenIgnoringUnknown(p Location) (*File, error) { return openWith(p, md.ClearUnknown) }

// OpenAsIs is Open without md.CheckSettled. The File keeps the md.Provenance of a later DRBD, so the caller must not
// change which blocks are marked.
func OpenAsIs(p Location) (*File, error) {
	var provenance md.Provenance
	f, err := openWith(p, func(block []byte) {
		if _, err := md.Decode(block); err == nil {
			provenance = md.ProvenanceOf(block)
			md.ClearUnknown(block)
		}
	})
	if err == nil {
		f.provenance = provenance
	}
	return f, err
}

// openWith lets edit change the superblock in memory before it is decoded.
func openWith(p Location, edit func(block []byte)) (*File, error) {
	at, err := md.Locate(p.Placement, p.Capacity)
	if err != nil {
		return nil, err
	}
	block := make([]byte, md.BlockSize)
	if _, err := p.Device.ReadAt(block, int64(at)); err != nil {
		return nil, fmt.Errorf("reading the superblock at byte %d: %w", at, err)
	}
	edit(block)
	f := &File{Location: p}
	if f.Super, err = md.Decode(block); err != nil {
		return nil, err
	}
	if f.Layout, err = f.Super.CheckPlace(p.Placement, p.Capacity); err != nil || !md.HasProvenance(block) {
		return f, err
	}
	if err := f.checkSettled(); err != nil {
		return nil, err
	}
	return f, nil
}

// Create writes fresh meta data: the activity log, an empty bitmap, and last,
// once these are stable, the superblock. An interruption leaves earlier meta data intact, or with a void bitmap, or
// without a valid superblock.
//
// For external meta data, Create may clear only part of the bitmap area, which FreshBitmap computes from the size of
// the meta data device. The rest is not read until a size has been agreed and its bitmap has been written. Mirrors
// meta_create_md.
func Create(p Location, sb md.Superblock) (*File, error) {
	f, err := newFile(p, sb)
	if err != nil {
		return nil, err
	}
	return f.create(f.eraseAnyLabel)
}

// create does the work of Create. writeLabel writes or erases the label of the checksums.
func (f *File) create(writeLabel func() error) (*File, error) {
	err := f.overwrite(func() error {
		if err := f.zero(f.Layout.Bitmap, f.FreshBitmap()); err != nil {
			return fmt.Errorf("initializing bitmap: %w", err)
		}
		return writeLabel()
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

// overwrite replaces whatever is at the place of f with an empty activity log, the bitmap that writeBitmap writes,
// and the superblock of f.
func (f *File) overwrite(writeBitmap func() error) error {
	isVoid, err := f.invalidateOld()
	if err != nil {
		return err
	}
	if err := f.initialiseAL(actlog.Seq{}); err != nil {
		return err
	}
	if err := writeBitmap(); err != nil {
		return err
	}
	if isVoid {
		// A torn write over the old superblock could join the old current UUID with new peer records, which do not
		// declare the bitmap void. So the old superblock is wiped, but only after the long flush of the bitmap.
		if err := f.Device.Sync(); err != nil {
			return fmt.Errorf("syncing the meta data: %w", err)
		}
		if err := f.Wipe(); err != nil {
			return err
		}
	}
	return f.Store()
}

// invalidateOld makes sure that no earlier superblock declares valid what f is going to overwrite. If the old
// superblock opens and its data stay intact, invalidateOld keeps its UUIDs, declares its bitmap void and returns true.
// Any other superblock is wiped, because another version of the software might accept it.
func (f *File) invalidateOld() (isVoid bool, err error) {
	old, err := Open(f.Location)
	if bad, ok := errors.AsType[*md.Error](err); ok && bad.Problem == md.NoSignature {
		return false, nil
	}
	if err != nil || old.Super.EffectiveSize == 0 || old.Super.EffectiveSize > f.Layout.MaxData {
		return false, f.Wipe()
	}
	old.Super.VoidBitmap()
	return true, old.Store()
}

// newFile computes the layout of sb at p, and returns a File with that layout. It writes nothing.
func newFile(p Location, sb md.Superblock) (*File, error) {
	l, err := sb.Shape(p.Placement, p.Capacity).Layout()
	if err != nil {
		return nil, err
	}
	sb.SetLayout(l)
	return &File{Location: p, Super: sb, Layout: l}, nil
}

// FreshBitmap returns how many bytes of the bitmap area Create clears. If a size was already agreed, these bytes
// cover at least the bitmap of that size.
func (f *File) FreshBitmap() uint64 {
	fresh := md.BitmapBytes(sectors(f.Capacity), f.Super.BytesPerBit, f.Super.MaxPeers)
	return min(f.Layout.BitmapRoom, max(fresh, f.bitmapBytes()))
}

// Store makes all earlier writes stable. It then writes the superblock and makes that stable too.
func (f *File) Store() error {
	if err := f.Device.Sync(); err != nil {
		return fmt.Errorf("syncing the meta data: %w", err)
	}
	block := make([]byte, md.BlockSize)
	f.Super.Encode(block)
	f.provenance.AddTo(block)
	return f.putSuper(block)
}

// Wipe overwrites the superblock with zeroes.
func (f *File) Wipe() error { return f.putSuper(make([]byte, md.BlockSize)) }

func (f *File) putSuper(block []byte) error {
	if _, err := f.Device.WriteAt(block, int64(f.Layout.Superblock)); err != nil {
		return fmt.Errorf("writing the superblock at byte %d: %w", f.Layout.Superblock, err)
	}
	if err := f.Device.Sync(); err != nil {
		return fmt.Errorf("syncing the superblock: %w", err)
	}
	return nil
}

// initialiseAL writes a ring that has no transaction, and the sequence number t.
func (f *File) initialiseAL(t actlog.Seq) error {
	for i := range f.Super.Ring.Blocks() {
		if err := f.initialiseBlock(i, t); err != nil {
			return err
		}
	}
	return nil
}

func (f *File) blockAt(i int) int64 { return int64(f.Layout.AL) + int64(i)*actlog.BlockSize }

// initialiseBlock writes a block of the activity log without a transaction.
func (f *File) initialiseBlock(i int, t actlog.Seq) error {
	block := make([]byte, actlog.BlockSize)
	t.EncodeInitialised(block)
	if _, err := f.Device.WriteAt(block, f.blockAt(i)); err != nil {
		return fmt.Errorf("initializing activity log: %w", err)
	}
	return nil
}

const chunk = 1 << 20 // bytes of one large read or write

// zero clears n bytes at byte at. The holes of a sparse file stay holes if n is large.
func (f *File) zero(at, n uint64) error {
	if zeroer, ok := f.Device.(Zeroer); ok && n > LargeBitmap && zeroer.ZeroRange(int64(at), int64(n)) == nil {
		return nil
	}
	for end := at + n; at < end; at += chunk {
		if n > LargeBitmap {
			if at = f.skipHole(at, end); at == end {
				break
			}
		}
		if _, err := f.Device.WriteAt(zeroChunk[:min(chunk, end-at)], int64(at)); err != nil {
			return err
		}
	}
	return nil
}
