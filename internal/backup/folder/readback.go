package folder

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/qcow2"
)

// This file verifies stored backups by reading them back. Each new backup is verified at once, and a slow pass over all
// older blocks advances with every backup. Backups share blocks through chains of layers, which are qcow2 images. So
// each stored block is read once, and its corruption is charged to every backup that depends on it. Each block is
// checked against its hash, and the XOR of a volume's hashes against the volume's checksum.

// readBack is the position of the incremental verification of all stored blocks. The pass goes by volume offset, and
// verifies each range in all backups, so neither a merge nor a new backup sets it back.
type readBack struct {
	IsOn   bool      `json:"on"` // False if 0.4, which does not verify, was the last to write the catalog.
	Volume int       `json:"volume,omitempty"`
	Block  int64     `json:"block,omitempty"`
	Moved  time.Time `json:"moved,omitzero"` // When the pass last advanced.
	Ended  time.Time `json:"ended,omitzero"` // When a pass last completed.
}

// due returns how many bytes of the earlier backups a new backup has to verify.
func (r readBack) due(now time.Time) int64 {
	const least, perSecond = 16 << 20, 1 << 20
	if r.Moved.IsZero() {
		return least
	}
	return least + perSecond*int64(max(now.Sub(r.Moved), 0)/time.Second)
}

// readBack verifies the backups that have never been verified, and about the given number of bytes of the others.
func (w *Writer) readBack(ctx context.Context, bytes int64, progress model.Progress) error {
	c := w.catalog
	unread, mayInherit := map[int64]bool{}, false
	for i, s := range c.Backups {
		if s.VerifiedAt.IsZero() && s.Damage == "" {
			unread[s.Number] = true
			mayInherit = mayInherit || i > 0 && c.Backups[i-1].Damage != ""
		}
	}
	c.ReadBack.IsOn = true
	if mayInherit || len(unread) == len(c.Backups) {
		return w.readAll(ctx, progress)
	}
	if isWhole, err := w.readAdditions(ctx, unread, progress); err != nil || !isWhole {
		return err
	}
	if bytes > 0 {
		if err := w.continuePass(ctx, bytes, progress); err != nil {
			return err
		}
	}
	for i := range c.Backups {
		if s := &c.Backups[i]; unread[s.Number] && s.Damage == "" {
			s.VerifiedAt = time.Now().UTC()
		}
	}
	return c.write(w.dir)
}

// readAdditions verifies the blocks that some backups add to their predecessors. If it finds corruption, it verifies
// all backups to find the affected ones.
func (w *Writer) readAdditions(ctx context.Context, numbers map[int64]bool, progress model.Progress) (isWhole bool, _ error) {
	if len(numbers) == 0 {
		return true, nil
	}
	s := w.newVerifier(ctx, progress)
	s.only = numbers
	if err := s.readBackups(); err != nil {
		return false, err
	}
	if len(s.damage) > 0 {
		return false, w.readAll(ctx, progress)
	}
	return true, nil
}

// readAll reads every stored block once, and records for each backup whether it is intact.
func (w *Writer) readAll(ctx context.Context, progress model.Progress) error {
	c, s := w.catalog, w.newVerifier(ctx, progress)
	for i := range c.Layers {
		c.Layers[i].Stamp, _ = stampOf(w.dir, &c.Layers[i]) // The verifier reports a missing file.
		c.Layers[i].IsBroken = false
	}
	if err := s.readBackups(); err != nil {
		return err
	}
	for i := range c.Backups {
		c.Backups[i].Damage = ""
	}
	s.mark()
	c.endPass()
	suspects := c.suspects
	w.findings, c.suspects = s.newest, nil
	if err := c.write(w.dir); err != nil {
		return err
	}
	for _, name := range suspects {
		if err := w.dir.Remove(name); err != nil {
			return err
		}
	}
	return nil
}

func (c *catalog) endPass() {
	now := time.Now().UTC()
	c.ReadBack = readBack{IsOn: true, Moved: now, Ended: now}
	for i := range c.Backups {
		if s := &c.Backups[i]; s.Damage == "" {
			s.VerifiedAt = now
		}
	}
}

// continuePass continues the incremental verification. At the end of a pass it verifies all tables against the
// checksums, which reads the hashes but no data.
func (w *Writer) continuePass(ctx context.Context, bytes int64, progress model.Progress) error {
	const window = 32 * qcow2.ClusterBlocks
	c, s := w.catalog, w.newVerifier(ctx, progress)
	defer s.mark()
	at := &c.ReadBack
	at.Moved, s.total, s.withChecksums = time.Now().UTC(), bytes, false
	isStopped := false
	err := s.eachVolume(func(number int, parts []part, all chain) error {
		if number < at.Volume || isStopped {
			return nil
		} else if number > at.Volume {
			at.Volume, at.Block = number, 0
		}
		end := int64(0)
		for _, l := range all {
			end = max(end, l.image.Size/block.Size)
		}
		for at.Block < end {
			used, err := all.skip(at.Block / qcow2.ClusterBlocks)
			if err != nil && !isDamage(err) {
				return err
			} else if err == nil && used*qcow2.ClusterBlocks > at.Block {
				at.Block = used * qcow2.ClusterBlocks
				continue
			}
			if isStopped = s.done >= bytes; isStopped {
				return nil
			}
			if err := s.readParts(parts, at.Block, at.Block+window); err != nil {
				return err
			}
			at.Block += window
		}
		return nil
	})
	if err != nil || isStopped {
		return err
	}
	s.withData, s.withChecksums = false, true
	if err := s.readBackups(); err != nil {
		return err
	}
	s.mark()
	c.endPass()
	return nil
}

// A verifier reads backups for a Writer, and collects their corruption.
type verifier struct {
	*Writer
	ctx      context.Context
	progress model.Progress
	only     map[int64]bool // If it is not nil, only what these backups add is read.
	// Whether the blocks are verified against their hashes, and the hashes against the checksums.
	withData, withChecksums bool
	done, total             int64 // They are in bytes.

	damage map[int64]error // The key is the number of a backup.
	newest map[int]finding // The key is the number of a volume.

	hashQueue hashQueue
	stored    [block.PerBatch]block.Hash
}

// A finding is what is wrong with one volume of a backup.
type finding struct {
	broken     error          // Its tables, its hashes or whole files are damaged, so nothing can be built on it.
	corrupt    map[int64]bool // Only the data of these blocks are damaged.
	corruption error          // It describes one of those blocks.
}

// mostCorrupt bounds the memory of a finding. A volume with more counts as broken.
const mostCorrupt = 1 << 16

// A part is what one volume of a backup adds to the backup below it in its chain.
type part struct {
	backup        *model.Backup
	volume, below *model.Volume // below is nil at the bottom of a chain.
	// The catalog's entries for the layers in own.
	listed []*layer
	// own has the layers that this backup adds, and rest those below them.
	own, rest chain
	// Why a layer could not be opened, or nil.
	unopened error
}

func (w *Writer) newVerifier(ctx context.Context, progress model.Progress) *verifier {
	s := &verifier{Writer: w, ctx: ctx, progress: progress, withData: true, withChecksums: true, damage: map[int64]error{}, newest: map[int]finding{},
		hashQueue: hashQueue{room: make([]byte, block.PerBatch*block.Size)}}
	for _, backup := range w.catalog.Backups {
		s.total += backup.Changed
	}
	return s
}

// mark notes the damage in the catalog.
func (s *verifier) mark() {
	for number, err := range s.damage {
		backup := s.catalog.backup(number)
		backup.VerifiedAt, backup.Damage = time.Time{}, strings.TrimPrefix(err.Error(), model.ErrDamaged.Error()+": ")
	}
}

// checkFolderOf looks at the files in the folder of a backup.
func checkFolderOf(dir *confined.Dir, s *model.Backup) error {
	heads, err := lockHeads(dir, s, false)
	if err == nil {
		heads.close()
	} else if !errors.Is(err, errInUse) {
		return err
	}
	_, err = readAttachments(dir, s)
	return err
}

func (s *verifier) readBackups() error {
	for i := range s.catalog.Backups {
		if backup := &s.catalog.Backups[i]; s.only == nil || s.only[backup.Number] {
			if err := checkFolderOf(s.dir, backup); isDamage(err) {
				s.damage[backup.Number] = err
			} else if err != nil {
				return err
			}
		}
	}
	return s.eachVolume(func(_ int, parts []part, _ chain) error { return s.readParts(parts, 0, math.MaxInt64) })
}

// eachVolume opens the layers of one volume at a time, and calls do with its parts from the oldest backup to the newest.
func (s *verifier) eachVolume(do func(number int, parts []part, all chain) error) error {
	byVolume, tops := map[int][]part{}, map[string]*model.Volume{}
	for i := range s.catalog.Backups {
		backup := &s.catalog.Backups[i]
		for j := range backup.Volumes {
			v := &backup.Volumes[j]
			tops[v.Layer] = v
			if s.only == nil || s.only[backup.Number] {
				byVolume[v.Number] = append(byVolume[v.Number], part{backup: backup, volume: v})
			}
		}
	}
	for _, number := range slices.Sorted(maps.Keys(byVolume)) {
		opened, parts := map[string]*layerFiles{}, byVolume[number]
		for i := range parts {
			s.open(&parts[i], tops, opened)
		}
		all := chain(slices.Collect(maps.Values(opened)))
		err := do(number, parts, all)
		all.close()
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *verifier) open(p *part, tops map[string]*model.Volume, opened map[string]*layerFiles) {
	for i, l := range s.catalog.chainOf(p.volume.Layer) {
		if i > 0 && p.below == nil {
			p.below = tops[l.Name]
		}
		if p.below == nil {
			p.listed = append(p.listed, l)
		}
		if opened[l.Name] == nil {
			files, err := readListed(s.dir, l)
			if err != nil {
				p.unopened = err
				return
			}
			opened[l.Name] = files
			if p.below == nil { // The disk is to answer, and not the cache.
				files.data.WriteBack()
				files.hashes.WriteBack()
			}
		}
		if p.below == nil {
			p.own = append(p.own, opened[l.Name])
		} else {
			p.rest = append(p.rest, opened[l.Name])
		}
	}
}

// readListed opens a layer, and verifies it against the catalog.
func readListed(dir *confined.Dir, listed *layer) (_ *layerFiles, err error) {
	l, err := readLayer(dir, listed.Name)
	if err != nil {
		return nil, err
	}
	defer l.closeAfter(&err)
	info, err := l.data.Stat()
	switch {
	case err != nil:
		return nil, err
	case l.Parent != listed.Parent || l.Hashes != listed.Hashes:
		return nil, l.explain(qcow2.ErrMalformed)
	case info.Size() != listed.Length: // A merge would take the clusters behind the listed length for its own.
		return nil, damaged("%s has %d bytes in place of %d", imagePath(l.Name), info.Size(), listed.Length)
	}
	return l, nil
}

// readParts verifies the blocks between from and to. A backup inherits the corruption of its predecessor, except in the
// blocks that it replaces.
func (s *verifier) readParts(parts []part, from, to int64) error {
	findings := map[*model.Volume]finding{}
	for _, p := range parts {
		f := findings[p.below]
		delete(findings, p.below)
		if f.broken == nil {
			f.broken = s.readPart(&p, from, to, &f)
			if f.broken != nil && !isDamage(f.broken) {
				return f.broken
			}
		}
		switch {
		case f.broken != nil:
			s.damage[p.backup.Number] = f.broken
			for _, l := range p.listed {
				l.IsBroken = true
			}
		case len(f.corrupt) > 0:
			s.damage[p.backup.Number] = f.corruption
		}
		findings[p.volume] = f
		if p.backup == s.catalog.newest() {
			s.newest[p.volume.Number] = f
		}
	}
	return nil
}

func (s *verifier) readPart(p *part, from, to int64, f *finding) error {
	if p.unopened != nil {
		return p.unopened
	}
	if all := slices.Concat(p.own, p.rest); !all.fits() || p.own.blocks() < block.Count(p.volume.Size) {
		return p.own[0].explain(qcow2.ErrMalformed)
	}
	var sum block.Hash
	if p.below != nil {
		sum = p.below.Checksum
	}
	toggle := func(next piece) error {
		if next.IsZero {
			return nil
		}
		err := next.layer.readHashes(s.stored[:next.Count], next.at)
		sum.Toggle(s.stored[:next.Count]...)
		return err
	}
	defer s.hashQueue.empty()
	err := p.own.walkPrefetching([]block.Run{{First: from, Count: to - from}}, needs(s.withData), func(next piece) error {
		for number := next.First; len(f.corrupt) > 0 && number < next.End(); number++ {
			delete(f.corrupt, number)
		}
		s.progress(s.done, max(s.total, s.done))
		err := errors.Join(context.Cause(s.ctx), s.Alive(), toggle(next))
		if err == nil && s.withData && !next.IsZero {
			err = s.readPiece(next, f)
		}
		if err == nil && s.withChecksums {
			err = p.rest.walk(next.First, next.End(), toggle)
		}
		return err
	})
	if err == nil {
		err = s.checkQueue(f)
	}
	if err == nil && s.withChecksums && sum != p.volume.Checksum {
		return damaged("%s does not have the blocks that were stored", imagePath(p.volume.Layer))
	}
	return err
}

// readPiece reads a piece into the hash queue. s.stored has its hashes.
func (s *verifier) readPiece(p piece, f *finding) error {
	if !s.hashQueue.hasRoomFor(p) {
		if err := s.checkQueue(f); err != nil {
			return err
		}
	}
	data, stored := s.hashQueue.add(p)
	copy(stored, s.stored[:])
	s.done += int64(len(data))
	_, err := p.layer.data.ReadAt(data, p.at)
	if isDamage(p.layer.explain(err)) {
		clear(data) // Zeroes are never stored, so all these blocks count as corrupt.
		return nil
	}
	return err
}

// checkQueue records the corrupt blocks of the hash queue, and empties it.
func (s *verifier) checkQueue(f *finding) error {
	defer s.hashQueue.empty()
	return s.hashQueue.check(func(in *piece, number int64) error {
		if f.corrupt == nil {
			f.corrupt = map[int64]bool{}
		}
		f.corrupt[number], f.corruption = true, in.mismatch(number)
		if len(f.corrupt) > mostCorrupt {
			return f.corruption
		}
		return nil
	})
}
