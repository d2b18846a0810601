package restic

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/view"
)

// This file stores a backup in a repository. Each volume is cut into pieces, which restic reads as files from the FUSE
// tree of tree.go, and a table records each piece's digest and version (its mtime). Only pieces that the view, the
// resource's temporary snapshot, lists as changed get a new version, so restic reads only those. Commit then stores a
// note, the metadata record that makes the data a backup.

// ErrDisputed means that the disks differ in a piece, and that this node's copy is not the one which the repository
// has.
var ErrDisputed = errors.New("a scrub has found that the disks differ")

// A Writer adds one backup. Its methods are those of folder.Writer, except that Store takes a whole view. It does not
// exclude other Writers, so Commit checks again that the backup may follow the newest one.
type Writer struct {
	repository *Repository
	catalog    *catalog
	request    model.Request

	number int64    // That of the new backup.
	before *table   // That of the newest backup, or nil.
	table  *table   // That of the last pass, and at first the same as before.
	data   snapshot // The restic snapshot with the data of table.
	key    string   // The random key by which notes refer to data, or "" before the first pass is stored.

	since checkpoint // All that the Writer has stored before this checkpoint is known to be there.
	keys  []string   // Those of all passes that have begun.
}

// OpenWriter opens the repository for a new backup. known is the ID that it had at the last backup. If that is empty, a
// missing repository is created.
func (r *Repository) OpenWriter(ctx context.Context, known string) (*Writer, error) {
	c, err := r.readCatalog(ctx)
	switch {
	case err == nil && c.ID == "" && !c.isNew(): // The settings are lost, and not the repository.
		r.say("The repository has lost its settings. Its retention policy is now %v, until you give another one.", c.Retention)
		c, err = r.create(ctx, c, known)
	case err == nil && c.ID != "", err != nil && !errors.Is(err, errMissing):
	case known != "" && (c == nil || len(c.snapshots)+len(c.unreadable) == 0):
		return nil, model.ErrVanished
	case known != "":
		return nil, emptied{}
	default:
		c, err = r.create(ctx, c, "")
	}
	return &Writer{repository: r, catalog: c}, err
}

// emptied is model.ErrVanished for a repository that is there, and has lost all notes.
type emptied struct{}

func (emptied) Error() string {
	return "the repository has snapshots, but none of the earlier backups. 'restic forget' may have removed them. Add --anew to go on without them"
}
func (emptied) Unwrap() error { return model.ErrVanished }

// create makes the repository if c is nil, and gives it its settings. If id is empty, it gets a new one.
func (r *Repository) create(ctx context.Context, c *catalog, id string) (*catalog, error) {
	if c == nil {
		if _, err := r.output(ctx, "init"); err != nil {
			return nil, err
		}
		c = &catalog{settings: settings{Retention: model.DefaultRetention}}
	}
	return c, r.addNote(ctx, c, note{Settings: &settings{ID: cmp.Or(id, rand.Text()), Retention: c.Retention, Maintained: time.Now().UTC()}}, nil)
}

// Status describes the repository as it was found.
func (w *Writer) Status() model.Status {
	s := model.Status{ID: w.catalog.ID}
	if newest := w.catalog.newest(); newest != nil {
		s.Newest = new(newest.Backup)
		if newest.isLost {
			s.Newest.Mark = ""
		}
	}
	return s
}

// Verify has nothing to do, because restic itself stores a piece again whose blobs its index has lost.
func (w *Writer) Verify(context.Context, model.Progress) error { return nil }

// Begin decides whether the repository takes a backup.
func (w *Writer) Begin(ctx context.Context, q model.Request, _ model.Progress) (err error) {
	c := w.catalog
	w.request = q
	if c.damage != "" && !q.Force {
		return fmt.Errorf("%w: %s. A new backup would share the damaged data. Run '%s'", model.ErrDamaged, c.damage, RepairCommand)
	}
	// The catalog was read before the view was opened. So a backup that others overtake does not get a higher number
	// than they do.
	w.number = 1
	if c.newest() != nil {
		w.number += c.newest().Number
	}
	if err := w.admit(q); err != nil || q.IsSecondPass {
		return err
	}
	if err := w.repository.setRetention(ctx, c, q.Retention); err != nil {
		return err
	}
	w.since = checkpointOf(c)
	if newest := c.newest(); newest != nil && !q.Force && !newest.isLost {
		w.before, err = w.repository.readTable(ctx, newest)
		w.table, w.data = w.before, newest.data
		if errors.Is(err, model.ErrDamaged) {
			err = errors.Join(fmt.Errorf("%w. Run '%s'", err, RepairCommand), w.repository.recordDamage(ctx, c, note{Data: newest.key, Damage: "its table cannot be read"}))
		}
	}
	return err
}

func (w *Writer) admit(q model.Request) error {
	if q.Snapshot != "" {
		if err := w.catalog.listing().CheckNewSnapshot(q.Snapshot); err != nil {
			return err
		}
	}
	if newest := w.catalog.newest(); newest != nil {
		return q.Admit(newest.Resource, w.catalog.listing().Backups)
	}
	return q.Admit("", nil)
}

// A pass is one run of restic over a view.
type pass struct {
	from     view.Source
	before   *table
	version  int64
	progress model.Progress
	fail     context.CancelCauseFunc

	mu          sync.Mutex
	done, total int64
	unread      int64
	digests     map[*pieces][][sha256.Size]byte // Those of the pieces that have been read. They become entries after the run.
}

// Store has restic read the pieces that the view lists as changed. It returns how many bytes it has read from the view.
func (w *Writer) Store(ctx context.Context, from view.Source, progress model.Progress) (read int64, _ error) {
	read, err := w.store(ctx, from, progress)
	// A restic that fails after a long pause may have stored an index first.
	if err != nil && ctx.Err() == nil && w.since.isLongAgo() {
		if c, unread := w.repository.readCatalog(ctx); unread == nil {
			w.catalog = c
			err = errors.Join(err, w.checkUnpruned(ctx))
		}
	}
	return read, err
}

func (w *Writer) store(ctx context.Context, from view.Source, progress model.Progress) (read int64, _ error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// The random fraction of a second keeps a version from recurring, whatever the clock says.
	version := max(from.Info().Time.Unix(), 1)*int64(time.Second) + mathrand.Int64N(int64(time.Second))
	p := &pass{from: from, before: w.before, version: version, progress: progress, fail: cancel, digests: map[*pieces][][sha256.Size]byte{}}
	next := &table{Attachments: w.request.Attachments}
	for _, v := range from.Volumes() {
		planned, err := p.plan(ctx, v, w.table.volume(v.Number()), w.repository.Alive)
		if err != nil {
			return 0, err
		}
		next.Volumes = append(next.Volumes, planned)
	}
	isSame := func(a, b *pieces) bool { return slices.Equal(a.entries, b.entries) }
	if w.request.IsSecondPass && slices.EqualFunc(next.Volumes, w.table.Volumes, isSame) {
		return 0, nil
	}
	key, parent := rand.Text()[:16], []string{"--force"}
	if w.table != nil {
		parent = []string{"--parent", w.data.ID}
	}
	w.keys = append(w.keys, key)
	progress(0, p.total)
	storing := &run{args: slices.Concat(backupArgs(dataTag+key), parent, []string{"--ignore-inode", "."}), lockTimeout: backupLockTimeout}
	err := (&tree{table: next, load: p.load}).serve(func(root *os.File) error {
		storing.dir = root
		return w.repository.do(ctx, storing)
	})
	// restic may go on after a tree that it could not load, and then relies on that tree because the index has it.
	words := storing.said.all()
	hasMetDamage := saysDamage().MatchString(words) && !saysBadLock().MatchString(words)
	if hasMetDamage && ctx.Err() == nil && w.catalog.damage == "" && !w.since.isLongAgo() {
		err = cmp.Or(w.repository.check(ctx, w.catalog), err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil && p.unread > 0 {
		err = fmt.Errorf("restic has passed over %d pieces that have changed. Check the variables of --env-file", p.unread)
	}
	if err != nil {
		return p.done, err
	}
	for volume, digests := range p.digests {
		for i, digest := range digests {
			if e := &volume.entries[i]; e.version == version && digest == digestOfZeroes {
				*e = entry{}
			} else if e.version == version {
				e.digest = digest
			}
		}
	}
	if w.catalog, err = w.repository.readCatalog(ctx); err != nil {
		return p.done, err
	}
	data := w.catalog.dataOf(key)
	if data == nil {
		return p.done, errors.New("the repository does not list the snapshot that restic has just stored. Check the store")
	}
	w.table, w.data, w.key = next, *data, key
	return p.done, nil
}

// digestOfZeroes marks a piece that was read and is zeroes. It is the digest of an empty file.
var digestOfZeroes = sha256.Sum256(nil)

// plan returns the pieces of a volume. Those that have to be read have the version of this pass, and no digest yet.
func (p *pass) plan(ctx context.Context, v view.Volume, parent *pieces, alive func()) (*pieces, error) {
	next := &pieces{Number: v.Number(), Size: v.Size(), PieceSize: pieceSizeFor(v.Size())}
	changes, isKnown := v.Changes()
	if isKnown && parent != nil && parent.Size == next.Size {
		next.PieceSize, next.entries = parent.PieceSize, slices.Clone(parent.entries)
	} else {
		next.entries, changes = make([]entry, next.count()), slices.Values([]view.Range{{Length: next.Size}})
	}
	p.digests[next] = make([][sha256.Size]byte, next.count())
	var index, knownUntil int64
	var isHole bool
	for changed := range changes {
		for index = max(index, changed.Offset/next.PieceSize); index*next.PieceSize < changed.End(); index++ {
			offset, length := next.byteRange(index)
			if offset >= knownUntil {
				const longest = 1 << 30 // It keeps a look for holes short.
				extent, isZero, err := v.Extent(offset, longest)
				if err = cmp.Or(err, context.Cause(ctx)); err != nil {
					return nil, fmt.Errorf("look for holes in volume %d: %w", v.Number(), err)
				}
				knownUntil, isHole = offset+extent, isZero
				if alive != nil {
					alive()
				}
			}
			next.entries[index] = (entry{})
			if !isHole || knownUntil < offset+length || p.disputeIn(next, index) != nil {
				next.entries[index].version = p.version
				p.total, p.unread = p.total+length, p.unread+1
			}
		}
	}
	return next, nil
}

// disputeIn returns a range of a piece in which the disks differ, or nil.
func (p *pass) disputeIn(volume *pieces, index int64) *view.Range {
	offset, length := volume.byteRange(index)
	for _, d := range p.from.Info().Disputed[volume.Number] {
		if d.Offset < offset+length && offset < d.End() {
			return &d
		}
	}
	return nil
}

var zeroes [mib]byte

func isZero(data []byte) bool {
	for part := range slices.Chunk(data, len(zeroes)) {
		if !bytes.Equal(part, zeroes[:len(part)]) {
			return false
		}
	}
	return true
}

// load reads a piece from the view, for the tree. A failure cancels restic, which would otherwise go on without the
// piece.
func (p *pass) load(volume *pieces, index int64, buffer []byte) (data []byte, err error) {
	defer func() {
		if err != nil {
			p.fail(err)
		}
	}()
	offset, length := volume.byteRange(index)
	data = buffer[:length]
	for at := int64(0); at < length; at += mib {
		part := view.Range{Offset: offset + at, Length: min(mib, length-at)}
		if err := p.from.Gather(volume.Number, data[at:][:part.Length], []view.Range{part}); err != nil {
			return nil, fmt.Errorf("read volume %d from byte %d on: %w", volume.Number, part.Offset, err)
		}
	}
	if isZero(data) {
		data = nil
	}
	digest := sha256.Sum256(data)
	if err := p.checkUndisputed(volume, index, digest); err != nil {
		return nil, err
	}
	// restic also reads a piece whose blobs its index has lost. The table then has to be right for what it stores.
	if e := volume.entries[index]; e.version != p.version {
		if digest != e.digest {
			return nil, fmt.Errorf("%s has changed although the daemon has noted no write. Repeat the command with --force", volume.path(index))
		}
		return data, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if noted := &p.digests[volume][index]; *noted == [sha256.Size]byte{} {
		p.done, p.unread = p.done+length, p.unread-1
	}
	p.digests[volume][index] = digest
	p.progress(p.done, p.total)
	return data, nil
}

// checkUndisputed refuses to replace a stored piece by one of two copies that differ, as a folder does for a block.
func (p *pass) checkUndisputed(volume *pieces, index int64, digest [sha256.Size]byte) error {
	disputed, stored := p.disputeIn(volume, index), p.before.volume(volume.Number)
	if disputed == nil || stored == nil || stored.PieceSize != volume.PieceSize || index >= stored.count() {
		return nil
	}
	if e := stored.entries[index]; e.digest == digest || e.isZero() && digest == digestOfZeroes {
		return nil
	}
	return fmt.Errorf("%w at offset %d of volume %d, and this one also differs from the repository there. "+
		"Use another node, or choose a copy with 'urbdadm scrub --keep NODE'", ErrDisputed, disputed.Offset, volume.Number)
}

// Commit makes the data of the last pass a backup.
func (w *Writer) Commit(ctx context.Context) (model.Backup, error) {
	if err := w.checkUnpruned(ctx); err != nil {
		return model.Backup{}, err
	}
	q := w.request
	q.AnyDate = true // A sender that began later may have been quicker.
	if err := w.admit(q); err != nil {
		return model.Backup{}, err
	}
	s := model.Backup{Number: w.number, Source: q.Source, Attached: len(q.Attachments), VerifiedAt: time.Now().UTC()}
	if q.Snapshot != "" {
		s.Pins = []string{model.SnapshotHolder(q.Snapshot)}
	}
	for _, p := range w.table.Volumes {
		before := w.before.volume(p.Number)
		for i := range p.count() {
			if _, length := p.byteRange(i); !p.isSameIn(before, i) && !p.entries[i].isZero() {
				s.Changed += length
			}
		}
	}
	label := backupTag + strings.TrimSuffix(s.Name()+":"+w.key+":"+q.Snapshot, ":")
	spare, err := w.catalog.copyOfSettings()
	if err != nil {
		return s, err
	}
	if err := w.repository.addNote(ctx, w.catalog, note{Data: w.key, Tree: w.data.Tree, Backup: &s}, w.table.write, spare, label); err != nil {
		return s, err
	}
	// Before the note existed, another sender may have forgotten the data as the remains of a backup that failed long
	// ago.
	c, err := w.repository.readCatalog(ctx)
	if err != nil {
		return s, err
	}
	w.catalog = c
	if err := w.checkUnpruned(ctx); err != nil { // The restic that stores the note may have been paused too.
		return s, err
	}
	if w.catalog.backup(w.key) == nil {
		return s, errors.New("the new backup was forgotten while it was stored. Check the clocks of the nodes, and repeat the command")
	}
	return s, nil
}

// Prune maintains the repository. That may fail, as in an append-only store, without harm to the backup. An urgent
// backup removes nothing, but does the daily verification, because the repository may never receive any other kind of
// backup.
func (w *Writer) Prune(ctx context.Context, _ model.Progress) (p model.Pruned, _ error) {
	r, c := w.repository, w.catalog
	err := r.protectNotes(ctx, c)
	switch {
	case !w.request.IsUrgent:
		err = errors.Join(r.maintain(ctx, c, false), err)
	case c.isReadBackDue() && c.damage == "":
		err = errors.Join(r.readBack(ctx, c), err)
	}
	warnings := c.warnings()
	switch {
	case ctx.Err() != nil:
		return p, context.Cause(ctx)
	case errors.Is(err, model.ErrDamaged) && c.damage != "":
		return p, err
	case err != nil && !slices.Contains(warnings, err.Error()):
		warnings = append(warnings, fmt.Sprintf("Earlier backups were not pruned or not verified: %v", err))
	}
	p.MayShareCorruption = c.damage != ""
	if p.MayShareCorruption {
		warnings = append(warnings, fmt.Sprintf("The new backup may share the corrupt data, so do not rely on it until '%s' has succeeded", RepairCommand))
	}
	p.Kept, p.Warning = len(c.backups), strings.Join(warnings, ". ")
	return p, nil
}

// Close does nothing, because a Writer has no lock of its own.
func (w *Writer) Close() error { return nil }
