package restic

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/view"
)

// This file reads a backup from a repository, through "restic mount". A volume is stored as pieces, which are files of
// 4 to 32 MiB, and the backup's table has the SHA-256 digest of each. A few pieces are fetched ahead and kept in
// memory.

// A Reader reads one backup, and verifies each piece against its digest. Its methods are those of backup.Reader. It writes
// nothing to the store, and takes no lock.
type Reader struct {
	repository *Repository
	backup     *backup
	table      *table

	mount      *mount   // It is nil until the first piece is needed.
	fetches    []*fetch // The one that was asked for last is at the end.
	running    sync.WaitGroup
	isVerified map[pieceID]bool
}

type pieceID struct {
	volume *pieces
	index  int64
}

// A fetch is a piece that is on its way, or has arrived.
type fetch struct {
	pieceID
	done   chan struct{} // It is closed when the rest is set.
	data   []byte
	digest [sha256.Size]byte // The fetch computes it, so that several cores share that work.
	err    error
}

// fetchesOf returns how many pieces of a volume are kept in memory, and how many of those are fetched before they are needed.
func fetchesOf(p *pieces) (kept, ahead int) {
	const memory = 2 * largestPiece
	kept = int(min(max(memory/p.PieceSize, 2), 4))
	return kept, kept / 2
}

// NewReader opens the backup that word names, as for model.Choose.
func (r *Repository) NewReader(ctx context.Context, word string) (*Reader, error) {
	s, t, err := r.openBackup(ctx, word)
	if err != nil {
		return nil, err
	}
	return r.readerOf(s, t), nil
}

func (r *Repository) readerOf(s *backup, t *table) *Reader {
	return &Reader{repository: r, backup: s, table: t, isVerified: map[pieceID]bool{}}
}

func (r *Repository) openBackup(ctx context.Context, word string) (*backup, *table, error) {
	c, err := r.readCatalog(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, warning := range c.warnings() { // The newest backup that is left may not be the one that the user expects.
		r.say("Warning: %s.", warning)
	}
	s, err := c.choose(word)
	if err != nil {
		return nil, nil, err
	}
	if s.isLost {
		return nil, nil, fmt.Errorf("%w: %s: %s", model.ErrDamaged, s.Name(), s.Damage)
	}
	t, err := r.readTable(ctx, s)
	return s, t, err
}

func (r *Reader) Backup() model.Backup { return r.backup.Backup }

func (r *Reader) Attachments() (map[string][]byte, error) { return r.table.Attachments, nil }

func (r *Reader) Close() error {
	if r.mount != nil {
		_ = r.unmount() // A timeout has been reported by the read that waited, if there was one.
	}
	return nil
}

// unmount drops all fetches, and returns the error of mount.close. The next piece starts another restic.
func (r *Reader) unmount() error {
	err := r.mount.close()
	r.running.Wait()
	r.mount, r.fetches = nil, nil
	return err
}

// start begins to fetch a piece, unless that is under way. It reuses the buffer of the least recently requested fetch.
func (r *Reader) start(id pieceID) *fetch {
	if i := slices.IndexFunc(r.fetches, func(f *fetch) bool { return f.pieceID == id }); i >= 0 {
		f := r.fetches[i]
		r.fetches = append(slices.Delete(r.fetches, i, i+1), f)
		return f
	}
	var buffer []byte
	for kept, _ := fetchesOf(id.volume); len(r.fetches) >= kept; r.fetches = slices.Delete(r.fetches, 0, 1) {
		select {
		case <-r.fetches[0].done:
			buffer = r.fetches[0].data
		default: // It still writes to its buffer.
		}
	}
	_, length := id.volume.byteRange(id.index)
	if int64(cap(buffer)) < length {
		buffer = make([]byte, id.volume.PieceSize)
	}
	f := &fetch{pieceID: id, done: make(chan struct{}), data: buffer[:length]}
	r.fetches = append(r.fetches, f)
	r.running.Go(func() {
		defer close(f.done)
		f.err = r.mount.readFile(id.volume.path(id.index), f.data)
		if f.err == nil {
			f.digest = sha256.Sum256(f.data)
		}
	})
	return f
}

// piece returns the data of a piece that is not zeroes, which last until the next call. It begins to fetch the pieces in next.
func (r *Reader) piece(ctx context.Context, id pieceID, next []int64) (_ []byte, err error) {
	if r.mount == nil {
		if r.mount, err = r.repository.mountData(ctx, r.backup); err != nil {
			return nil, err
		}
	}
	f, path := r.start(id), id.volume.path(id.index)
	_, ahead := fetchesOf(id.volume)
	for _, index := range next[:min(len(next), ahead)] {
		r.start(pieceID{id.volume, index})
	}
	select {
	case <-f.done:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if f.err != nil {
		if err := r.unmount(); err != nil {
			return nil, err
		}
		// The mount says only EIO. It may also be that a pruning has moved the blobs, which a new restic knows.
		f.data, f.err = r.repository.readFile(ctx, r.backup, r.backup.data, path, nil)
		if f.err != nil {
			return nil, f.err
		}
		r.fetches, f.digest = []*fetch{f}, sha256.Sum256(f.data)
	}
	if f.digest != id.volume.entries[id.index].digest {
		return nil, fmt.Errorf("%w: %s of %s does not match its hash", model.ErrDamaged, path, r.backup.Name())
	}
	r.isVerified[id] = true
	return f.data, nil
}

func (r *Reader) volume(number int) (*pieces, error) {
	if p := r.table.volume(number); p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("the backup %s has no volume %d: 'urbdadm backup --list' shows the volumes", r.backup.Name(), number)
}

func (r *Reader) Check(ctx context.Context, progress model.Progress) error {
	var done, total int64
	for _, p := range r.table.Volumes {
		total += p.Size
	}
	for _, p := range r.table.Volumes {
		err := r.each(ctx, p, p.withData([]block.Run{{Count: block.Count(p.Size)}}), func(index int64, _ []byte) error {
			offset, length := p.byteRange(index)
			progress(done+offset+length, total)
			return nil
		})
		done += p.Size
		if err != nil {
			return err
		}
	}
	return nil
}

// withData returns the pieces that some runs touch, and that are not zeroes.
func (p *pieces) withData(runs []block.Run) (indexes []int64) {
	index := int64(0)
	for _, run := range runs {
		for index = max(index, run.First*block.Size/p.PieceSize); index < p.count() && index*p.PieceSize < run.End()*block.Size; index++ {
			if !p.entries[index].isZero() {
				indexes = append(indexes, index)
			}
		}
	}
	return indexes
}

// each calls do for some pieces that are not zeroes.
func (r *Reader) each(ctx context.Context, p *pieces, indexes []int64, do func(index int64, data []byte) error) error {
	for i, index := range indexes {
		data, err := r.piece(ctx, pieceID{p, index}, indexes[i+1:])
		if err == nil {
			err = do(index, data)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *Reader) Read(ctx context.Context, volume int, take func(*block.Batch) error) error {
	p, err := r.volume(volume)
	if err != nil {
		return err
	}
	return r.ReadRuns(ctx, volume, []block.Run{{Count: block.Count(p.Size)}}, take)
}

// ReadRuns gives batches without hashes. The digest of the piece has covered their blocks.
func (r *Reader) ReadRuns(ctx context.Context, volume int, runs []block.Run, take func(*block.Batch) error) error {
	p, err := r.volume(volume)
	if err != nil {
		return err
	}
	indexes := p.withData(runs)
	if take == nil {
		indexes = slices.DeleteFunc(indexes, func(index int64) bool { return r.isVerified[pieceID{p, index}] })
		return r.each(ctx, p, indexes, func(int64, []byte) error { return nil })
	}
	var b block.Batch
	flush := func() (err error) {
		if len(b.Runs) > 0 {
			err = take(&b)
		}
		b.Runs, b.Data = b.Runs[:0], b.Data[:0]
		return err
	}
	return r.each(ctx, p, indexes, func(index int64, data []byte) error {
		first := index * p.PieceSize / block.Size
		end := first + block.Count(int64(len(data)))
		for len(runs) > 0 && runs[0].End() <= first {
			runs = runs[1:]
		}
		for i := 0; i < len(runs) && runs[i].First < end; i++ {
			for number := max(runs[i].First, first); number < min(runs[i].End(), end); number++ {
				if content := blockOf(data, number-first); !isZero(content) {
					b.Runs = block.Append(b.Runs, block.Run{First: number, Count: 1})
					b.Data = append(append(b.Data, content...), zeroes[len(content):block.Size]...)
				}
				if len(b.Data) == block.PerBatch*block.Size {
					if err := flush(); err != nil {
						return err
					}
				}
			}
		}
		return flush()
	})
}

// blockOf returns a block of a piece. The last one of a volume may be short.
func blockOf(data []byte, number int64) []byte {
	return data[number*block.Size : min((number+1)*block.Size, int64(len(data)))]
}

func (r *Reader) Extent(_ context.Context, volume int, run block.Run) (block.Run, error) {
	p, err := r.volume(volume)
	if err != nil || run.First < 0 || run.Count <= 0 || run.End() > block.Count(p.Size) {
		return run, errors.Join(err, fmt.Errorf("the backup %s has no such blocks of volume %d", r.backup.Name(), volume))
	}
	perPiece := p.PieceSize / block.Size
	index := run.First / perPiece
	run.IsZero = p.entries[index].isZero()
	for index*perPiece < run.End() && p.entries[index].isZero() == run.IsZero {
		index++
	}
	run.Count = min(run.Count, index*perPiece-run.First)
	return run, nil
}

// Differences finds the pieces that differ by their digests. It then fetches those, to tell the blocks.
func (r *Reader) Differences(ctx context.Context, volume int, present io.ReaderAt, base string, found func(block.Run), progress model.Progress) error {
	p, err := r.volume(volume)
	if err != nil {
		return err
	}
	var known *pieces
	if base != "" {
		_, t, err := r.repository.openBackup(ctx, base)
		if err != nil {
			return err
		}
		known = t.volume(volume)
	}
	buffer := view.Buffer(mib)
	// read passes a piece of present to take, in parts. A piece that cannot be read is reported as different as a
	// whole.
	read := func(index int64, take func(at int64, part []byte)) (isRead bool) {
		offset, length := p.byteRange(index)
		progress(offset, p.Size)
		for at := int64(0); at < length; at += mib {
			part := buffer[:min(mib, length-at)]
			if n, _ := present.ReadAt(part, offset+at); n < len(part) { // The write may repair the sector, or else reports the error.
				found(block.Run{First: offset / block.Size, Count: block.Count(length)})
				return false
			}
			take(at, part)
		}
		return true
	}
	// report compares the blocks of a piece. With nil the backup has zeroes there.
	report := func(index int64, wants []byte) {
		read(index, func(at int64, has []byte) {
			for i := range block.Count(int64(len(has))) {
				if ours := blockOf(has, i); wants == nil && !isZero(ours) || wants != nil && !bytes.Equal(ours, blockOf(wants[at:], i)) {
					found(block.Run{First: (index*p.PieceSize+at)/block.Size + i, Count: 1})
				}
			}
		})
	}
	var differing []int64
	for index := range p.count() {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		e := p.entries[index]
		switch {
		case p.isSameIn(known, index):
		case present == nil:
			offset, length := p.byteRange(index)
			found(block.Run{First: offset / block.Size, Count: block.Count(length)})
		case known != nil && known.PieceSize == p.PieceSize && !e.isZero():
			differing = append(differing, index)
		case e.isZero():
			report(index, nil)
		default:
			sum := sha256.New()
			if read(index, func(_ int64, part []byte) { sum.Write(part) }) && !bytes.Equal(sum.Sum(nil), e.digest[:]) {
				differing = append(differing, index)
			}
		}
	}
	return r.each(ctx, p, differing, func(index int64, data []byte) error {
		report(index, data)
		return nil
	})
}
