package agent

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/ondisk/signature"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/replication/disk"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// This file has the agent's access to a disk that is to join a resource: opening it exclusively, finding out what it
// holds, zeroing it, and creating meta data. A shape (md.Shape) is the placement and size of the meta data. A stamp is
// the device UUID by which a repeated command recognises the meta data that it has made.

// blockDevice is a disk that is open.
type blockDevice struct {
	*os.File
	size   uint64
	sector int  // The bytes of a logical block.
	busy   bool // Somebody else has claimed it, and it is open for reading only.
}

// openDisk claims a block device. If somebody else has, it is opened for reading. A regular file will do only
// with mayBeFile: nobody claims one, and a mistyped name below /dev may be one.
func openDisk(path string, mode int, mayBeFile bool) (*blockDevice, error) {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, fmt.Errorf("%s does not exist; 'lsblk' lists the disks", path)
	case err != nil:
		return nil, err
	case info.Mode().Type() != os.ModeDevice && !(mayBeFile && info.Mode().IsRegular()):
		return nil, fmt.Errorf("%s is no block device; 'lsblk' lists the disks", path)
	}
	d := &blockDevice{}
	d.File, err = os.OpenFile(path, mode|os.O_EXCL, 0)
	d.busy = errors.Is(err, unix.EBUSY)
	if d.busy {
		d.File, err = os.Open(path)
	}
	if err != nil {
		return nil, err
	}
	end, err := d.Seek(0, io.SeekEnd)
	if err == nil && !info.Mode().IsRegular() {
		d.sector, err = unix.IoctlGetInt(int(d.Fd()), unix.BLKSSZGET)
	}
	if err == nil { // The daemon writes past the page cache.
		err = unix.Fadvise(int(d.Fd()), 0, 0, unix.FADV_DONTNEED)
	}
	if err == nil { // Reading ahead would multiply the samples, and make the holes of a file look like data.
		err = unix.Fadvise(int(d.Fd()), 0, 0, unix.FADV_RANDOM)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), d.Close())
	}
	d.size = uint64(end)
	return d, nil
}

// examine finds out what a device holds. own is the place that the resource's meta data have
// or will have on it, if it is to carry them. With ignoreOwn, what an interrupted run may have
// written there does not count as data.
func examine(dev mdfile.Device, size uint64, own *md.Shape, ignoreOwn bool) (*protocol.DiskFacts, error) {
	facts := &protocol.DiskFacts{Size: size}
	for _, placement := range []md.Placement{md.Internal, md.FlexExternal} {
		f, err := mdfile.Open(mdfile.Location{Device: dev, Placement: placement, Capacity: size})
		bad, refused := errors.AsType[*md.Error](err)
		switch {
		case refused && (bad.Problem == md.NoSignature || bad.Problem == md.TooSmall):
			continue
		case err != nil && !refused:
			return nil, err
		case err == nil && own != nil && own.Placement == placement:
			facts.Stamp, facts.MetaUsed = f.Super.DeviceUUID, f.Super.CurrentUUID != md.JustCreated
		}
		facts.HasMeta = true
	}
	found, _, err := signature.Read(dev, size)
	if err != nil {
		return nil, err
	}
	if found.Known {
		facts.Content, facts.ContentSize, facts.ContentSector = contentName(found), found.Bytes, found.Sector
		return facts, nil
	}
	from, to := uint64(0), size&^(md.BlockSize-1)
	if own != nil && ignoreOwn {
		from, to = outsideMeta(*own, to)
	}
	blank, err := looksBlank(dev, from, to)
	if !blank {
		facts.Content = "data of an unknown kind"
	}
	return facts, err
}

func contentName(s signature.Signature) string {
	if s.Name == "ext2 filesystem" || s.Name == "ext3 filesystem" {
		return "data (ext2, ext3 or ext4 filesystem)"
	}
	return "data (" + s.Name + ")"
}

// outsideMeta returns the bytes before end that fresh meta data of a shape and their checksums do not touch.
func outsideMeta(shape md.Shape, end uint64) (from, to uint64) {
	l, err := shape.Layout()
	switch {
	case err != nil:
		return 0, end
	case shape.Placement == md.Internal:
		area, _ := mdfile.ChecksumsArea(md.V09, l, mdfile.Needs{})
		return 0, cmp.Or(area.Start, l.Bitmap)
	}
	return l.Bitmap, end
}

// looksBlank reports whether both ends of a range of bytes, where signatures lie, and samples
// between them are all zero. Reading a whole disk would take hours.
func looksBlank(dev io.ReaderAt, from, to uint64) (bool, error) {
	const edge, sample, samples = 4 << 20, 256 << 10, 256
	type span struct{ at, length uint64 }
	length := to - from
	spans := []span{{from, min(edge, length)}, {to - min(edge, length), min(edge, length)}}
	stride := max(sample, length/samples&^(sample-1))
	for at := from + edge; at+edge < to; at += stride {
		spans = append(spans, span{at, sample})
	}
	buf, zero := make([]byte, edge), make([]byte, edge)
	for _, s := range spans {
		if isHole(dev, s.at, s.length) {
			continue
		}
		if _, err := dev.ReadAt(buf[:s.length], int64(s.at)); err != nil {
			return false, fmt.Errorf("reading at byte %d: %w", s.at, err)
		}
		if !bytes.Equal(buf[:s.length], zero[:s.length]) {
			return false, nil
		}
	}
	return true, nil
}

// isHole reports whether a file system says that a range has never been written. A block device says nothing.
func isHole(dev io.ReaderAt, at, length uint64) bool {
	d, isOpened := dev.(*blockDevice)
	if !isOpened {
		return false
	}
	data, err := disk.Seek(int(d.Fd()), int64(at), unix.SEEK_DATA)
	return err == io.EOF || err == nil && uint64(data) >= at+length
}

// createMeta writes fresh meta data, with checksums unless the argument checksums is nil. The stamp is in the
// superblock, which is written last.
func createMeta(dev mdfile.Device, shape md.Shape, stamp uint64, checksums *protocol.ChecksumRequest, spare protocol.SpareRoom) error {
	sb, err := md.New(md.V09, shape)
	if err != nil {
		return err
	}
	sb.DeviceUUID, sb.RoomLimit, sb.HasSpareRoom = stamp, unit.SectorsOf(spare.From), spare.IsKept
	place := mdfile.Location{Device: dev, Placement: shape.Placement, Capacity: shape.Capacity}
	if checksums == nil {
		if shape.Placement == md.Internal {
			sb.ChecksumEpoch = md.ChecksumsDeclined
		}
		_, err = mdfile.Create(place, sb)
	} else {
		_, err = mdfile.CreateWithChecksums(place, sb, unit.SectorsOf(checksums.Needs), !checksums.KeepsData, rand.Uint64())
	}
	return err
}

// getsZeroedDisks reports whether the agent is confined. The caller of a confined agent creates and enlarges the disks,
// filled with zeroes. Zeroing them again could punch holes, and so give up the space that the caller has reserved.
func (a *agent) getsZeroedDisks() bool { return a.confinement != nil }

// zeroChunk zeroes the data disk for about a second, and returns the bytes that are left.
func (a *agent) zeroChunk() (left uint64, err error) {
	if a.getsZeroedDisks() {
		return 0, nil
	}
	if a.blanker == nil {
		a.blanker = disk.NewBlanker(a.claimed.data.File, 0, a.claimed.data.size)
	}
	for began := time.Now(); ; {
		if left, err = a.blanker.Step(); err != nil || left == 0 || time.Since(began) > time.Second {
			return left, err
		}
	}
}
