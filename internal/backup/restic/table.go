package restic

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/stored"
)

// This file has the table of a backup. restic stores each volume as pieces, which are files of 4 to 32 MiB. The table
// has each piece's digest, and its version, which is the mtime by which restic recognizes an unchanged file. The table
// is stored as one line of JSON, followed by a binary entry for each piece of each volume.

const mib = 1 << 20

// restic looks at every piece in each backup, and reads all of one that has changed. So pieces grow with the volume, for as long
// as a few of them fit into memory.
const (
	smallestPiece, largestPiece = 4 * mib, 32 * mib
	fewPieces                   = 1 << 16
)

func pieceSizeFor(volume int64) int64 {
	size := int64(smallestPiece)
	for size < largestPiece && volume > size*fewPieces {
		size *= 2
	}
	return size
}

// An entry describes a piece. That of a piece of zeroes is the zero value.
type entry struct {
	version int64             // It is the time of modification of the piece's file, in nanoseconds since 1970.
	digest  [sha256.Size]byte // It is the SHA-256 of that file.
}

func (e entry) isZero() bool { return e.version == 0 }

const entrySize = 8 + sha256.Size

// pieces are those of one volume.
type pieces struct {
	Number    int   `json:"number"`
	Size      int64 `json:"size"` // That of the volume. Both are in bytes.
	PieceSize int64 `json:"piece-size"`

	entries []entry
}

func (p *pieces) count() int64 { return (p.Size + p.PieceSize - 1) / p.PieceSize }

// byteRange returns the part of the volume that a piece covers.
func (p *pieces) byteRange(index int64) (offset, length int64) {
	return index * p.PieceSize, min(p.PieceSize, p.Size-index*p.PieceSize)
}

// piecesInFolder keeps the trees of restic small.
const piecesInFolder = 256

// name is that of a piece's file, and of the folder that begins with the piece. It is the offset in MiB.
func (p *pieces) name(index int64) string { return fmt.Sprintf("%010d", index*p.PieceSize/mib) }

func (p *pieces) folderName() string { return fmt.Sprint("volume", p.Number) }

func (p *pieces) path(index int64) string {
	return p.folderName() + "/" + p.name(index-index%piecesInFolder) + "/" + p.name(index)
}

// isSameIn reports whether another table, which may be nil, is known to have the same data in a piece.
func (p *pieces) isSameIn(other *pieces, index int64) bool {
	if other == nil || other.PieceSize != p.PieceSize || index >= other.count() {
		return false
	}
	_, ours := p.byteRange(index)
	_, theirs := other.byteRange(index)
	return ours == theirs && p.entries[index].digest == other.entries[index].digest
}

type table struct {
	Volumes     []*pieces         `json:"volumes"`
	Attachments map[string][]byte `json:"attachments,omitempty"`
}

var tableKind = stored.Kind{Next: "Choose another backup"}

// volume returns nil if there is no such volume. t may be nil.
func (t *table) volume(number int) *pieces {
	for i := 0; t != nil && i < len(t.Volumes); i++ {
		if t.Volumes[i].Number == number {
			return t.Volumes[i]
		}
	}
	return nil
}

func (t *table) write(w io.Writer) error {
	head, err := tableKind.Encode(t)
	if err != nil {
		return err
	}
	out := bufio.NewWriter(w) // It keeps its first error, and Flush returns that.
	_, _ = out.Write(head)
	for _, p := range t.Volumes {
		for _, e := range p.entries {
			_, _ = out.Write(append(binary.BigEndian.AppendUint64(out.AvailableBuffer(), uint64(e.version)), e.digest[:]...))
		}
	}
	return out.Flush()
}

// readTable returns the table of a backup.
func (r *Repository) readTable(ctx context.Context, s *backup) (*table, error) {
	length := int64(2 * model.MaxAttachments) // It is an estimate, which keeps the buffer from doubling.
	for _, v := range s.Volumes {
		length += (v.Size/pieceSizeFor(v.Size) + 1) * entrySize
	}
	file, err := r.readFile(ctx, s, s.note, noteFile, make([]byte, length))
	if err != nil {
		return nil, err
	}
	name, t := "the table of "+s.Name(), &table{}
	end := bytes.IndexByte(file, '\n') + 1
	if err := tableKind.Decode(name, file[:end], t); err != nil {
		if refused, is := errors.AsType[*stored.Error](err); is && refused.IsOfLaterRelease {
			return nil, err
		}
		return nil, fmt.Errorf("%w: %w", model.ErrDamaged, err)
	}
	fits := func(p *pieces, v model.Volume) bool {
		return p != nil && p.Number == v.Number && p.Size == v.Size && p.PieceSize > 0 && p.PieceSize%mib == 0 && p.PieceSize <= 1<<30
	}
	misfit := fmt.Errorf("%w: %w", model.ErrDamaged, tableKind.Refuse(name, errors.New("it does not fit the backup")))
	if !slices.EqualFunc(t.Volumes, s.Volumes, fits) {
		return nil, misfit
	}
	rest := file[end:]
	for _, p := range t.Volumes {
		if int64(len(rest)) < p.count()*entrySize {
			return nil, misfit
		}
		p.entries = make([]entry, p.count())
		for i := range p.entries {
			p.entries[i], rest = entry{int64(binary.BigEndian.Uint64(rest)), [sha256.Size]byte(rest[8:])}, rest[entrySize:]
		}
	}
	if len(rest) > 0 {
		return nil, misfit
	}
	return t, nil
}

// readFile returns a file in one of the snapshots of a backup. restic does not tell a lost blob from a store that is away. So a
// failure counts as damage if it happens again after the store has answered, and has listed the backup. It uses buffer, if the file fits.
func (r *Repository) readFile(ctx context.Context, s *backup, in snapshot, path string, buffer []byte) ([]byte, error) {
	for isAgain := false; ; isAgain = true {
		file := bytes.NewBuffer(buffer[:0])
		failure := r.do(ctx, &run{args: []string{"dump", "--no-lock", "--quiet", in.ID, "/" + path}, out: file})
		if failure == nil {
			return file.Bytes(), nil
		} else if errors.Is(failure, errTimeout) { // A store that is silent says nothing about its data.
			return nil, failure
		}
		c, err := r.readCatalog(ctx)
		switch {
		case err != nil:
			return nil, err
		case c.backup(s.key) == nil:
			return nil, fmt.Errorf("the backup %s has been removed while it was read. Pin a backup with 'urbdadm backup --pin' first", s.Name())
		case isAgain:
			return nil, fmt.Errorf("%w: %s of %s cannot be read: %w", model.ErrDamaged, path, s.Name(), failure)
		}
	}
}
