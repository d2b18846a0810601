package pair

import (
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"strconv"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// metaRoom is the end of a lower disk that data are never compared in: internal meta
// data lie there.
const metaRoom = 128 << 10

// Span is a range of bytes.
type Span struct{ From, Length uint64 }

// WholeDisk is longer than any disk here.
const WholeDisk = 1 << 40

// fresh is new meta data as drbdmeta makes them on a disk of the usual size: its last
// metaRoom bytes.
var fresh struct {
	sync.Mutex
	size  int64
	bytes []byte
}

// Wipe makes the lower disk all zeroes and of its usual size, with new meta data.
func (n *Node) Wipe() error {
	if err := n.Lower().Reset(); err != nil {
		return err
	}
	f, size, err := n.openRaw(os.O_RDWR)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := blockRange(f, unix.BLKDISCARD, 0, uint64(size)); err != nil {
		return fmt.Errorf("%s: wipe %s: %w", n.Label, n.Lower().Raw, err)
	}
	fresh.Lock()
	defer fresh.Unlock()
	if fresh.size != size {
		if err := n.CreateMD(); err != nil {
			return err
		}
		fresh.bytes, fresh.size = Aligned(metaRoom), size
		_, err := f.ReadAt(fresh.bytes, size-metaRoom)
		return err
	}
	_, err = f.WriteAt(fresh.bytes, size-metaRoom)
	return err
}

// openRaw opens the lower disk below whatever makes it fail, past all caches.
func (n *Node) openRaw(flags int) (*os.File, int64, error) {
	f, err := os.OpenFile(n.Lower().Raw, flags|unix.O_DIRECT, 0)
	if err != nil {
		return nil, 0, err
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		f.Close()
	}
	return f, size, err
}

// CreateMD has the real drbdmeta make meta data; with options ours, since Debian's lacks some.
func (n *Node) CreateMD(options ...string) error {
	line := []string{drbdmeta, "--force", strconv.Itoa(n.Minor), n.format, n.Lower().Path, "internal", "create-md"}
	if n.format == "v09" {
		line = append(line, strconv.Itoa(len(n.faces)))
	}
	if len(options) > 0 {
		line = append([]string{"env", "URBD_FOR_DRBDADM=1", program("urbdmeta")}, line[1:]...) // It then makes no checksums.
	}
	_, err := n.Try(append(line, options...)...)
	return err
}

// SetSize makes the lower disk smaller, or larger again. Its meta data stay where
// they are.
func (n *Node) SetSize(bytes uint64) error { return n.Lower().Resize(int64(bytes >> 9)) }

// Poke writes directly to the lower disk, bypassing DRBD and urbd. b is aligned.
func (n *Node) Poke(from uint64, b []byte) error {
	f, _, err := n.openRaw(os.O_WRONLY)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteAt(b, int64(from))
	return err
}

// Image is all of a lower disk.
type Image struct{ bytes []byte }

// Keep copies the lower disk as it is now.
func (n *Node) Keep() (*Image, error) {
	f, size, err := n.openRaw(os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	i := &Image{Aligned(int(size))}
	_, err = f.ReadAt(i.bytes, 0)
	return i, err
}

// Restore puts an image back. Nobody has the disk then.
func (n *Node) Restore(i *Image) error { return n.Poke(0, i.bytes) }

// Data reads data of the lower disk as they are now, past all caches.
func (n *Node) Data(s Span) ([]byte, error) {
	f, size, err := n.openRaw(os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b := Aligned(int(min(s.Length, uint64(size-metaRoom)-s.From)))
	_, err = f.ReadAt(b, int64(s.From))
	return b, err
}

// Digest is a checksum of the data on the lower disk as they are now, past all caches.
func (n *Node) Digest(spans []Span) (string, error) {
	f, size, err := n.openRaw(os.O_RDONLY)
	if err != nil {
		return "", err
	}
	defer f.Close()
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	buf := Aligned(1 << 20)
	for _, s := range merge(spans, uint64(size-metaRoom)) {
		for at := s.From; at < s.From+s.Length; at += uint64(len(buf)) {
			part := buf[:min(uint64(len(buf)), s.From+s.Length-at)]
			if _, err := f.ReadAt(part, int64(at)); err != nil {
				return "", fmt.Errorf("%s: read %s: %w", n.Label, n.Lower().Raw, err)
			}
			sum.Write(part)
		}
	}
	return fmt.Sprintf("%08x", sum.Sum32()), nil
}

// merge sorts spans and joins those that overlap, up to end.
func merge(spans []Span, end uint64) (out []Span) {
	sorted := slices.Clone(spans)
	slices.SortFunc(sorted, func(a, b Span) int { return int(int64(a.From) - int64(b.From)) })
	for _, s := range sorted {
		if s.From >= end {
			continue
		}
		s.Length = min(s.Length, end-s.From)
		if k := len(out) - 1; k >= 0 && out[k].From+out[k].Length >= s.From {
			out[k].Length = max(out[k].Length, s.From+s.Length-out[k].From)
		} else {
			out = append(out, s)
		}
	}
	return out
}

// meta opens the node's meta data, which must not be in use.
func (n *Node) meta() (*mdfile.File, *os.File, error) {
	f, err := os.OpenFile(n.Lower().Path, os.O_RDWR|os.O_SYNC, 0)
	if err != nil {
		return nil, nil, err
	}
	// What the nodes wrote went past the page cache.
	if _, _, no := unix.Syscall(unix.SYS_IOCTL, f.Fd(), unix.BLKFLSBUF, 0); no != 0 {
		return nil, nil, no
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err == nil {
		var m *mdfile.File
		if m, err = mdfile.Open(mdfile.Location{Device: f, Placement: md.Internal, Capacity: uint64(size)}); err == nil {
			return m, f, nil
		}
	}
	f.Close()
	return nil, nil, fmt.Errorf("%s: meta data: %w", n.Label, err)
}

// clean tells whether the activity log needs no replay.
func (n *Node) clean() bool {
	m, f, err := n.meta()
	if err != nil {
		return false
	}
	defer f.Close()
	return !m.Super.Unclean()
}

// agree gives meta data that were never used the size that two such nodes agree on.
func agree(m *mdfile.File) {
	if m.Super.EffectiveSize == 0 {
		m.Super.EffectiveSize = unit.Sector(m.Layout.Bitmap >> 9)
	}
}

// v08Flags are the bits of MDF_*.
var v08Flags = map[string]md.Flags{"consistent": 1, "primary": 2, "connected": 4, "fullsync": 8,
	"uptodate": 16, "outdated": 32, "crashed": 64}

// SetGeneration writes UUIDs and flags into the meta data.
func (n *Node) SetGeneration(g Generation) error {
	m, f, err := n.meta()
	if err != nil {
		return err
	}
	defer f.Close()
	agree(m)
	// Its activity log needs no replay, as after drbdmeta apply-al.
	gen := md.Gen08{Flags: md.ALClean, Current: g.UUIDs[0], Bitmap: g.UUIDs[1], History: [2]uint64{g.UUIDs[2], g.UUIDs[3]}}
	for _, name := range g.Flags {
		bit, ok := v08Flags[name]
		if !ok {
			return fmt.Errorf("no flag %q", name)
		}
		gen.Flags |= bit
	}
	if n.format == "v09" { // what the first attach does
		m.Super.NodeID, m.Super.Peers[n.peer.ID].BitmapIndex = int32(n.ID), 0
	}
	m.Super.SetGen08(gen)
	return m.Store()
}

// MarkOutOfSync sets bits in the meta data.
func (n *Node) MarkOutOfSync(s Span) error {
	m, f, err := n.meta()
	if err != nil {
		return err
	}
	defer f.Close()
	agree(m)
	b, err := m.LoadBitmap()
	if err != nil {
		return err
	}
	end := min(unit.Bit((s.From+s.Length)>>12), b.Bits())
	b.Set(0, unit.Bit(s.From>>12), end)
	if err := m.StoreBitmap(b); err != nil {
		return err
	}
	return m.Store()
}

// blockRange is BLKDISCARD or BLKZEROOUT on [from, from+length) bytes of f.
func blockRange(f *os.File, request uint, from, length uint64) error {
	span := [2]uint64{from, length}
	if _, _, no := unix.Syscall(unix.SYS_IOCTL, f.Fd(), uintptr(request), uintptr(unsafe.Pointer(&span))); no != 0 {
		return no
	}
	return nil
}

// Aligned returns a buffer that direct I/O takes.
func Aligned(n int) []byte {
	b := make([]byte, n+4096)
	skip := -int(uintptr(unsafe.Pointer(&b[0]))) & 4095
	return b[skip : skip+n : skip+n]
}
