// Package scrubbed keeps the blocks that a scrub has overwritten, so that its repairs can be undone.
//
//	/var/lib/urbd/scrub/RESOURCE/SCRUB-ID.NANOSECONDS.NODE-ID.blocks
//	/var/lib/urbd/scrub/RESOURCE/SCRUB-ID.NANOSECONDS.NODE-ID.count
//
// A daemon begins a new file whenever it takes a scrub up, and only ever appends to it. When it puts the scrub down, it
// notes the number of records in the second file, which 0.4 neither writes nor reads. A record that a power cut has torn
// counts as damage, because it cannot be told from a file that was cut later. Files of several nodes may be copied into one folder.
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
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/internal/stored"
)

const (
	magic        = "urbdscrb"
	version      = 1
	blocksSuffix = ".blocks"
	countSuffix  = ".count"
	fileName     = "%d.%d.%d" + blocksSuffix
	headBytes    = 24
	largestSize  = 1 << 20 // Of a block.
)

var (
	blocksFile = stored.Kind{Next: "Some of its blocks cannot be written back. Put an intact copy in its place, if you have one"}
	countFile  = stored.Kind{Next: "It is not known whether all saved blocks are there. Remove the file to do without that check"}
)

// Block is a change to one volume.
type Block struct {
	Volume uint32
	repair.Change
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
		name := e.Name()
		if base, isCount := strings.CutSuffix(name, countSuffix); isCount { // It stands for its blocks, which may be gone.
			name = base + blocksSuffix
		}
		f, ns := File{Path: filepath.Join(dir, name)}, int64(0)
		isListed := len(all) > 0 && all[len(all)-1].Path == f.Path
		if _, err := fmt.Sscanf(name, fileName, &f.Scrub, &ns, &f.Node); err == nil && filepath.Ext(name) == blocksSuffix && !isListed {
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

// In returns the file as it is in another folder, to which a rename of the resource has moved it.
func (f File) In(dir string) File {
	f.Path = filepath.Join(dir, filepath.Base(f.Path))
	return f
}

// Append puts blocks on stable storage. After an error the file must not be appended to again.
func (f File) Append(blocks ...Block) error {
	dir := filepath.Dir(f.Path)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := checkRoom(dir); err != nil {
		return err
	}
	out, err := blocksFile.Open(f.Path, os.O_WRONLY|os.O_APPEND|os.O_CREATE|unix.O_DSYNC, 0o600)
	if err != nil {
		return err
	}
	end, err := out.Seek(0, io.SeekEnd)
	if err == nil && end == 0 {
		_, err = out.Write(binary.BigEndian.AppendUint16([]byte(magic), version))
		err = errors.Join(err, atomicfile.SyncParents(f.Path, 5)) // Append may have made these folders.
	}
	if err == nil {
		var records []byte
		for _, b := range blocks {
			records = append(records, b.encode()...)
		}
		_, err = out.Write(records)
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

type count struct {
	Blocks uint64 `json:"blocks"`
}

func (f File) countPath() string { return strings.TrimSuffix(f.Path, blocksSuffix) + countSuffix }

// NoteCount stores that the file has at least so many blocks.
func (f File) NoteCount(blocks uint64) error { return countFile.Write(f.countPath(), count{blocks}) }

// Read calls each for the blocks of the file, until each returns an error. It returns a *stored.Error if a block may be
// missing, and has called each for all those that it could find.
func (f File) Read(each func(Block) error) error {
	file, err := blocksFile.Open(f.Path, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return blocksFile.Refuse(f.Path, errors.New("it is gone"))
	} else if err != nil {
		return err
	}
	defer file.Close()
	in := bufio.NewReader(file)
	head, err := in.Peek(len(magic) + 2)
	switch {
	case err != nil || string(head[:len(magic)]) != magic:
		return f.damage(err)
	case binary.BigEndian.Uint16(head[len(magic):]) != version:
		return blocksFile.Refuse(f.Path, fmt.Errorf("it has format version %d, and this urbd knows only version %d", binary.BigEndian.Uint16(head[len(magic):]), version))
	}
	_, _ = in.Discard(len(head)) // Peek has buffered those bytes.
	var found uint64
	if err := f.readRecords(in, func(b Block) error { found++; return each(b) }); err != nil {
		return err
	}
	noted := count{1} // A file is made for its first block.
	if err := countFile.Read(f.countPath(), &noted); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if found < noted.Blocks {
		return blocksFile.Refuse(f.Path, fmt.Errorf("it is cut short, and has only %d of %d blocks", found, noted.Blocks))
	}
	return nil
}

// damage returns the error for bytes that are no record. err is that of the last read, or nil.
func (f File) damage(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New("it is cut short or damaged")
	}
	return blocksFile.Refuse(f.Path, cmp.Or(err, errors.New("it is damaged")))
}

func (f File) readRecords(in *bufio.Reader, each func(Block) error) (damage error) {
	be := binary.BigEndian
	for {
		head, err := in.Peek(headBytes)
		if len(head) == 0 && errors.Is(err, io.EOF) {
			return damage
		} else if err != nil {
			return f.damage(err)
		}
		size, losers := int(be.Uint32(head[16:])), be.Uint32(head[20:])
		if size <= 0 || size > largestSize {
			return f.damage(nil)
		}
		record := make([]byte, headBytes+size*(1+bits.OnesCount32(losers)))
		if _, err := io.ReadFull(in, record); err != nil {
			return f.damage(err)
		}
		if be.Uint32(record) != checksum(record[4:]) {
			damage = f.damage(nil)
			continue
		}
		data := record[headBytes:]
		b := Block{be.Uint32(record[4:]), repair.Change{Offset: be.Uint64(record[8:]), Winner: data[:size], Losers: map[uint8][]byte{}}}
		for ; losers != 0; losers &= losers - 1 {
			data = data[size:]
			b.Losers[uint8(bits.TrailingZeros32(losers))] = data[:size]
		}
		if err := each(b); err != nil {
			return err
		}
	}
}
