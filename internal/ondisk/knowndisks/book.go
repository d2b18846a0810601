package knowndisks

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// This file stores the notes, one small JSON file for each volume, which say which disk the volume had last. The stamp
// is the device UUID in that disk's meta data. When a disk is detached, its note gets samples, which are checksums of a
// few blocks, so that the next attach can tell whether something else has written to it.

// Volume names a volume. The node id is part of the name because several daemons of a test may share the folder.
type Volume struct {
	Resource       string
	NodeID, Number uint32
}

// String returns the volume as an argument of urbdadm.
func (v Volume) String() string { return fmt.Sprintf("%s/%d", v.Resource, v.Number) }

// note is what is remembered of a volume.
type note struct {
	volume Volume        // It is stored as the name of the file.
	damage *stored.Error // Why the file cannot be used. All other fields are zero then, and the file is never rewritten from them.

	Minor    uint32   `json:"Minor"`
	Stamp    uint64   `json:"Stamp"`
	Path     string   `json:"Path"` // Under this name the data disk was attached.
	Data     Identity `json:"Data,omitempty"`
	Meta     Identity `json:"Meta,omitempty"` // With internal meta data it equals Data.
	External bool     `json:"External,omitempty"`
	Sectors  uint64   `json:"Sectors,omitempty"` // The size of the volume at the last attach or detach.
	Slots    uint32   `json:"Slots,omitempty"`   // The bitmap slots of the meta data at the last attach.

	// TakenBy names the volume that has attached the data disk since, and may have overwritten it.
	TakenBy string `json:"TakenBy,omitempty"`

	// WasMounted says that the data disk has been seen mounted since its last attach.
	WasMounted bool `json:"WasMounted,omitempty"`

	Written  []uint64  `json:"Written,omitempty"`  // The bytes at which the latest writes began, the newest first.
	Contents *contents `json:"Contents,omitempty"` // It is nil while the disk is attached, and so after a crash.
}

// A Book is the notes of a node. Calls for different volumes may run at the same time.
type Book struct {
	varLib string

	mu sync.Mutex
	// all caches every note, so that the first attaches of a thousand volumes need not read a million files. It is nil
	// until a disk comes that does not match its volume's note.
	all   map[Volume]*note
	allAt time.Time // What statefile.LastRename returned before all was read.
}

// Open returns the book in a node's state directory. It reads and makes nothing yet.
func Open(varLib string) *Book { return &Book{varLib: varLib} }

func (b *Book) file(v Volume) string {
	return statefile.Disk.Path(b.varLib, v.Resource, v.NodeID, v.Number)
}

var noteFile = stored.Kind{IsPrivate: true, Next: "If the volume has its right disk attached, remove the file. Otherwise the next attach is refused"}

// read returns the note of a volume, or nil if none can be found.
func (b *Book) read(v Volume) *note {
	n := &note{volume: v}
	err := noteFile.Read(b.file(v), n)
	if damage, isRefused := errors.AsType[*stored.Error](err); isRefused {
		return &note{volume: v, damage: damage}
	} else if err != nil {
		return nil
	}
	return n
}

// Check returns the error of a volume's note if that cannot be used.
func (b *Book) Check(v Volume) error {
	if n := b.read(v); n != nil && n.damage != nil {
		return n.damage
	}
	return nil
}

// find returns the notes that fit, as their files have them now.
func (b *Book) find(fits func(*note) bool) (found []*note) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if at := statefile.LastRename(b.varLib); b.all == nil || !at.Equal(b.allAt) {
		b.allAt = at
		b.readAll()
	}
	for n := range maps.Values(b.all) {
		if fits(n) {
			found = append(found, b.read(n.volume))
		}
	}
	return slices.DeleteFunc(found, func(n *note) bool { return n == nil || !fits(n) })
}

func (b *Book) readAll() {
	b.all = map[Volume]*note{}
	for _, f := range statefile.Disk.Find(b.varLib, "") {
		if n := b.read(Volume{f.Resource, uint32(f.Node), uint32(f.Volume)}); n != nil {
			b.all[n.volume] = n
		}
	}
}

// Reread drops the cache after this process has renamed notes. Two renames may be too close in time for
// statefile.LastRename to tell them apart.
func (b *Book) Reread() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.all = nil
}

// Minors returns the minors that a resource's volumes had on this node.
func (b *Book) Minors(resource string) (minors []uint32) {
	for _, n := range b.find(func(n *note) bool { return n.volume.Resource == resource && n.damage == nil && n.TakenBy == "" }) {
		minors = append(minors, n.Minor)
	}
	return minors
}

// write puts a note on stable storage, whole or not at all. It writes nothing if the note is unchanged, as it is at most attaches.
func (b *Book) write(n note) error {
	text, err := noteFile.Encode(n)
	if err != nil {
		return err
	}
	file := b.file(n.volume)
	if noteFile.Has(file, text) {
		return nil
	}
	if err := b.makeDir(); err != nil {
		return err
	}
	if err := noteFile.WriteBytes(file, text); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.all != nil {
		b.all[n.volume] = &n
	}
	return nil
}

// makeDir makes the folder so that everybody may list it. noteFile would make a private one.
func (b *Book) makeDir() error {
	dir := statefile.Disk.Folder(b.varLib)
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return atomicfile.SyncParents(dir, 2)
}

// remove deletes the note of a volume. The next write makes that stable.
func (b *Book) remove(v Volume) error {
	return atomicfile.RemoveVolatile(b.file(v))
}

// Sectors returns the size that a volume had when this node saw it last, or 0 if that is not known.
func (b *Book) Sectors(v Volume) uint64 {
	if n := b.read(v); n != nil {
		return n.Sectors
	}
	return 0
}

// Slots returns the number of bitmap slots that a volume's last disk had on this node, or 0 if that is not known.
func (b *Book) Slots(v Volume) uint32 {
	if n := b.read(v); n != nil {
		return n.Slots
	}
	return 0
}

// NoteSectors remembers the size of a volume that has a note.
func (b *Book) NoteSectors(v Volume, sectors uint64) error {
	n := b.read(v)
	if n == nil || n.damage != nil || sectors == 0 {
		return nil
	}
	n.Sectors = sectors
	return b.write(*n)
}

// NoteUse remembers the size of a volume whose disk stays attached, and the offsets of the latest writes, the newest
// first. A later Sample includes those offsets, also in another daemon.
func (b *Book) NoteUse(v Volume, sectors uint64, written []uint64) error {
	n := b.read(v)
	if n == nil || n.damage != nil {
		return nil
	}
	n.Sectors, n.Written = cmp.Or(sectors, n.Sectors), latestOffsets(written, n.Written)
	return b.write(*n)
}

// Sample reads a data disk that gets no more writes, and its meta data. written has the bytes at which the latest
// writes began, the newest first. The result, store, notes what was read. It is nil if these are not the disks of the volume.
//
// The two steps are apart so that the caller can give up on a disk that hangs.
func (b *Book) Sample(v Volume, data io.ReaderAt, meta mdfile.Location, written []uint64) (store func() error, err error) {
	f, err := mdfile.Open(meta)
	n := b.read(v)
	if err != nil || n == nil || n.damage != nil || n.Stamp != f.Super.DeviceUUID {
		return nil, err
	}
	n.Written = latestOffsets(written, n.Written)
	n.Contents = &contents{Meta: metaStateOf(f), Use: useOf(f)}
	if n.Contents.Heads, err = samplesAt(data, f.Super.EffectiveSize.Bytes(), heads, headBytes); err != nil {
		return nil, err
	}
	if n.Contents.Samples, err = takeSamples(data, f.Super.EffectiveSize.Bytes(), n.Written); err != nil {
		return nil, err
	}
	return func() error { return b.write(*n) }, nil
}
