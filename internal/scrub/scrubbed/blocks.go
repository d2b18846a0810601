// Package scrubbed keeps the blocks that a scrub has overwritten, so that its repairs can be undone.
//
//	/var/lib/urbd/scrub/RESOURCE/SCRUB-ID.NANOSECONDS.NODE-ID.blocks
//
// A daemon begins a new file whenever it takes a scrub up, and only ever appends to it. So a torn record can only be the
// last one of its file, and its repair was never made. Files of several nodes may be copied into one folder.
//
// A file begins with "urbdscrb" and the version of the format, 1, in two bytes. Records follow. All numbers are big-endian.
//
//	4 bytes   the CRC-32C of the rest of the record
//	4 bytes   the volume
//	8 bytes   the offset in bytes
//	4 bytes   the length of the block
//	4 bytes   a bit for the node-id of each loser
//	then      the winner, and the losers in the order of their node-ids
package scrubbed

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/scrub/mend"
)

const (
	magic       = "urbdscrb"
	version     = 1
	fileName    = "%d.%d.%d.blocks"
	headBytes   = 24
	largestSize = 1 << 20 // Of a block.
)

// Block is a change to one volume.
type Block struct {
	Volume uint32
	mend.Change
}

// Dir returns the folder in which a node keeps what it knows of a resource's scrubs.
func Dir(varLib, resource string) string { return filepath.Join(varLib, "scrub", resource) }

// RecordFile is the name of the file in that folder in which the daemon keeps the position and the results of the scrubs.
const RecordFile = "record.json"

// ForgetRecord removes that file for a resource that is gone. Saved blocks stay, because they may be the only copy of some data.
func ForgetRecord(varLib, resource string) error {
	dir := Dir(varLib, resource)
	if err := os.Remove(filepath.Join(dir, RecordFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	_ = os.Remove(dir) // This fails if there are saved blocks.
	return nil
}

// File is a file of saved blocks.
type File struct {
	Path  string
	Scrub uint64
	Node  uint8 // The node that has written the file.
	Begun time.Time
}

// Files returns the files in a folder, the oldest first.
func Files(dir string) (all []File, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		f, ns := File{Path: filepath.Join(dir, e.Name())}, int64(0)
		if _, err := fmt.Sscanf(e.Name(), fileName, &f.Scrub, &ns, &f.Node); err == nil && filepath.Ext(e.Name()) == ".blocks" {
			f.Begun = time.Unix(0, ns)
			all = append(all, f)
		}
	}
	slices.SortFunc(all, func(a, b File) int { return cmp.Or(cmp.Compare(a.Scrub, b.Scrub), a.Begun.Compare(b.Begun)) })
	return all, err
}

// NewFile names a file, which the first Append makes.
func NewFile(dir string, scrub uint64, node uint8) File {
	now := time.Now()
	return File{filepath.Join(dir, fmt.Sprintf(fileName, scrub, now.UnixNano(), node)), scrub, node, now}
}

// Append puts a block on stable storage. After an error the file must not be appended to again.
func (f File) Append(b Block) error {
	dir := filepath.Dir(f.Path)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := checkRoom(dir); err != nil {
		return err
	}
	out, err := os.OpenFile(f.Path, os.O_WRONLY|os.O_APPEND|os.O_CREATE|unix.O_DSYNC, 0o600)
	if err != nil {
		return err
	}
	end, err := out.Seek(0, io.SeekEnd)
	if err == nil && end == 0 {
		_, err = out.Write(binary.BigEndian.AppendUint16([]byte(magic), version))
		err = errors.Join(err, atomicfile.SyncParents(f.Path, 4)) // Append may have made these folders.
	}
	if err == nil {
		_, err = out.Write(b.encode())
	}
	return errors.Join(err, out.Close())
}

// checkRoom keeps a repair from filling the file system, on which the votes and often the whole machine depend.
func checkRoom(dir string) error {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return &fs.PathError{Op: "statfs", Path: dir, Err: err}
	}
	if size := uint64(st.Bsize); st.Bavail*size < min(st.Blocks*size/20, 256<<20) {
		return fmt.Errorf("the file system of %s is nearly full", dir)
	}
	return nil
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

func (b Block) encode() []byte {
	record, losers := append(make([]byte, headBytes), b.Winner...), uint32(0)
	for _, node := range slices.Sorted(maps.Keys(b.Losers)) {
		record, losers = append(record, b.Losers[node]...), losers|1<<node
	}
	be := binary.BigEndian
	be.PutUint32(record[4:], b.Volume)
	be.PutUint64(record[8:], b.Offset)
	be.PutUint32(record[16:], uint32(len(b.Winner)))
	be.PutUint32(record[20:], losers)
	be.PutUint32(record, checksum(record[4:]))
	return record
}

// ErrDamaged says that a file has a bad record which is not its last one.
var ErrDamaged = errors.New("is damaged")

// Read calls each for the blocks of the file, until each returns an error. A torn end is no error. Read goes on behind a
// record whose checksum is wrong, and then returns ErrDamaged.
func (f File) Read(each func(Block) error) error {
	file, err := os.Open(f.Path)
	if err != nil {
		return err
	}
	defer file.Close()
	in := bufio.NewReader(file)
	head, err := in.Peek(len(magic) + 2)
	switch {
	case err != nil:
		return unlessEnd(err)
	case string(head[:len(magic)]) != magic:
		return f.judgeRest(in, nil)
	case binary.BigEndian.Uint16(head[len(magic):]) != version:
		return fmt.Errorf("%s has format version %d, and this urbd knows only version %d", f.Path, binary.BigEndian.Uint16(head[len(magic):]), version)
	}
	_, _ = in.Discard(len(head)) // Peek has buffered those bytes.
	return f.readRecords(in, each)
}

func (f File) readRecords(in *bufio.Reader, each func(Block) error) (damage error) {
	be := binary.BigEndian
	for {
		head, err := in.Peek(headBytes)
		if err != nil {
			return cmp.Or(unlessEnd(err), damage)
		}
		size, losers := int(be.Uint32(head[16:])), be.Uint32(head[20:])
		if size <= 0 || size > largestSize {
			return f.judgeRest(in, damage)
		}
		record := make([]byte, headBytes+size*(1+bits.OnesCount32(losers)))
		if _, err := io.ReadFull(in, record); err != nil {
			return cmp.Or(unlessEnd(err), damage)
		}
		if be.Uint32(record) != checksum(record[4:]) {
			if _, err := in.Peek(1); err == nil {
				damage = fmt.Errorf("%s %w", f.Path, ErrDamaged)
			}
			continue
		}
		data := record[headBytes:]
		b := Block{be.Uint32(record[4:]), mend.Change{Offset: be.Uint64(record[8:]), Winner: data[:size], Losers: map[uint8][]byte{}}}
		for ; losers != 0; losers &= losers - 1 {
			data = data[size:]
			b.Losers[uint8(bits.TrailingZeros32(losers))] = data[:size]
		}
		if err := each(b); err != nil {
			return err
		}
	}
}

// judgeRest decides about bytes that begin no record. A power cut may leave zeroes at the end of a file.
func (f File) judgeRest(in *bufio.Reader, damage error) error {
	for {
		if b, err := in.ReadByte(); err != nil {
			return cmp.Or(unlessEnd(err), damage)
		} else if b != 0 {
			return fmt.Errorf("%s %w", f.Path, ErrDamaged)
		}
	}
}

func unlessEnd(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return err
}
