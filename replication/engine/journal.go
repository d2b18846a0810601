package engine

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/replication"
)

// This file has the request journal, a mapped file in which an engine leaves notes for the engine that takes over after
// a crash or an upgrade. ublk delivers the unanswered requests again, and the journal lets the next engine fail a
// request that has already killed two engines. It also has a replication.Shown for each volume of a Primary: the data
// generation that applications have seen, and what is known of their unflushed writes. The next engine needs that to
// resume as Primary without serving older data.

// RequestJournal is a mapped file that outlives an engine. Each request gets an entry before the core sees it, and the
// entry is cleared when the request completes. So a new engine finds the requests that were in flight when its
// predecessor died. If two engines in a row have died with the same request, the third fails it, because it may be what
// killed them. The journal also records what applications saw of each volume, and which disks may have lost a cache.
//
// An engine that was killed from outside is not counted, because its death says nothing about its requests. If an
// engine dies while it takes in a request, the death counts only against that request.
//
// Only the engine's thread uses the journal. Nothing is synced: the page cache survives the process, and a crash of the
// machine ends the block device too.
type RequestJournal struct {
	mem           []byte
	live          []requestEntry // The requests that this engine holds, by volume and tag.
	carried       []requestEntry // Requests that a dead engine held, and that have not come again yet.
	left          int            // How many entries of carried are in use.
	vols          []uint16       // The number of the volume in each group of depth entries.
	depth         int
	shown         []shownEntry
	unseen        []uint64      // Shown.Unseen of each entry of shown. These follow shown in the file.
	writes        []writesEntry // The unstable writes of each entry of shown.
	suspectCaches []uint32      // The number plus 1 of each volume whose data may have lost a cache. A free entry is 0.
	taking        *requestEntry // The entry of live that is between begin and taken.
	copies        journalCopies // They protect shown, unseen, writes and suspectCaches.
}

// shownEntry records in the file what applications saw of a volume.
type shownEntry struct {
	uuid    uint64
	set     uint32 // The entry is valid only if this is shownSet or shownEnded.
	vol     uint16
	strayed uint8
	_       uint8
}

// shownSet marks a valid shownEntry. Whatever other versions have left in its place does not count.
const shownSet = 0x6e776f68

// shownEnded marks the last entry of a Primary that has been demoted. The next engine resumes from that entry only if
// the demotion could not be written to the daemon's own journal.
const shownEnded = 0x64646e65

var _ [16]byte = [unsafe.Sizeof(shownEntry{})]byte{}

// writesEntry records in the file what is known of a volume's answered writes that may not be stable,
// or that a peer lacks.
type writesEntry struct {
	unstable uint32
	lost     uint16 // 1 for Shown.WritesLost.
	alone    uint8  // 1 for Shown.WroteAlone.
	added    uint8  // 1 for Shown.Added.
}

// requestEntry is one request in the file.
type requestEntry struct {
	sector uint64
	bytes  uint32
	vol    uint16
	op     uint8 // The replication.Op plus 1, or 0 if the entry is free.
	deaths uint8 // How many engines have died while they held the request.
}

var _ [16]byte = [unsafe.Sizeof(requestEntry{})]byte{}

// maxDeaths is the number of engines that may die with a request before it is failed.
const maxDeaths = 2

// same reports whether two entries describe the same request.
func (x requestEntry) same(y requestEntry) bool {
	x.deaths, y.deaths = 0, 0
	return x == y
}

// OpenRequestJournal opens or makes the file at path, for the given number of volumes with depth tags each.
// crashed tells whether the last engine that used the file died by itself, and was not killed.
func OpenRequestJournal(path string, volumes, depth int, crashed bool) (*RequestJournal, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("request journal: %w", err)
	}
	slots := volumes * depth
	notes := volumes * int(unsafe.Sizeof(shownEntry{}))
	unseenAt := notes + 2*slots*int(unsafe.Sizeof(requestEntry{}))
	writesAt := unseenAt + volumes*8
	suspectAt := writesAt + volumes*int(unsafe.Sizeof(writesEntry{}))
	copiesAt := suspectAt + volumes*4
	guarded := notes + copiesAt - unseenAt
	size := copiesAt + copiesSize(guarded)
	copied, isLost := readCopies(f, guarded)
	if err := f.Truncate(int64(size)); err != nil {
		return nil, errors.Join(fmt.Errorf("request journal: %w", err), f.Close())
	}
	mem, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_POPULATE)
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, fmt.Errorf("map request journal %s: %w", path, err)
	}
	all := unsafe.Slice((*requestEntry)(unsafe.Pointer(&mem[notes])), 2*slots)
	n := &RequestJournal{mem: mem, live: all[:slots], carried: all[slots:], depth: depth,
		shown:         unsafe.Slice((*shownEntry)(unsafe.Pointer(&mem[0])), volumes),
		unseen:        unsafe.Slice((*uint64)(unsafe.Pointer(&mem[unseenAt])), volumes),
		writes:        unsafe.Slice((*writesEntry)(unsafe.Pointer(&mem[writesAt])), volumes),
		suspectCaches: unsafe.Slice((*uint32)(unsafe.Pointer(&mem[suspectAt])), volumes)}
	n.copies = journalCopies{guarded: [2][]byte{mem[:notes], mem[unseenAt:copiesAt]}, both: mem[copiesAt:], wereLost: isLost}
	n.copies.restore(copied)
	for i := range n.carried {
		if n.carried[i].op != 0 {
			n.left++
		}
	}
	if crashed {
		n.blame()
	}
	n.clearLive()
	return n, nil
}

// blame counts a death against each request that the last engine held.
func (n *RequestJournal) blame() {
	for i := range n.live {
		if n.live[i].op != 0 {
			n.live[i].deaths++
		}
	}
}

// carry keeps x until the request comes again. If there is no room, x is dropped; this is not worth an
// error.
func (n *RequestJournal) carry(x requestEntry) {
	for i := range n.carried {
		if n.carried[i].op == 0 {
			n.carried[i] = x
			n.left++
			return
		}
	}
}

// slotOf returns the index at which the entries of a volume begin, and assigns one if needed. It returns -1 if there is
// no room.
func (n *RequestJournal) slotOf(vol uint16) int {
	for i, v := range n.vols {
		if v == vol {
			return i * n.depth
		}
	}
	if (len(n.vols)+1)*n.depth > len(n.live) {
		return -1
	}
	n.vols = append(n.vols, vol)
	return (len(n.vols) - 1) * n.depth
}

// begin records a request of the volume whose entries begin at place, and reports whether the request may be tried.
func (n *RequestJournal) begin(place int, vol uint16, r *Request) bool {
	if place < 0 || int(r.Tag) >= n.depth {
		return true
	}
	x := requestEntry{sector: uint64(r.Sector), bytes: r.Bytes, vol: vol, op: uint8(r.Op) + 1}
	if n.left > 0 {
		x.deaths = n.recall(x)
	}
	n.live[place+int(r.Tag)] = x
	if x.deaths >= maxDeaths {
		return false
	}
	n.taking = &n.live[place+int(r.Tag)]
	return true
}

// taken notes that the engine has survived taking the request that began last.
func (n *RequestJournal) taken() { n.taking = nil }

// blameOnlyTaken is called when the engine panics. If the engine was just taking in a request, only that
// request is left to be blamed.
func (n *RequestJournal) blameOnlyTaken() {
	if n.taking == nil {
		return
	}
	guilty := *n.taking
	*n.taking = requestEntry{}
	n.clearLive()
	*n.taking = guilty
}

// recall returns how many engines have died with the request x, and removes x from carried.
func (n *RequestJournal) recall(x requestEntry) uint8 {
	for i := range n.carried {
		if c := &n.carried[i]; c.same(x) {
			deaths := c.deaths
			*c = requestEntry{}
			n.left--
			return deaths
		}
	}
	return 0
}

// end clears the entry of a tag.
func (n *RequestJournal) end(place int, tag uint16) {
	if place >= 0 && int(tag) < n.depth {
		n.live[place+int(tag)].op = 0
	}
}

// clearLive clears the entries of an engine without counting a death against them. The requests will come again, and
// those that already have deaths against them are carried.
func (n *RequestJournal) clearLive() {
	for i := range n.live {
		if x := n.live[i]; x.op != 0 && x.deaths > 0 {
			n.carry(x)
		}
	}
	clear(n.live)
}

// noteShown records what applications see of the volume with the index i. If the file has no room for that volume,
// nothing is recorded, and the next engine has only the daemon's own journal.
func (n *RequestJournal) noteShown(i int, vol uint16, is replication.Shown) {
	if i >= len(n.shown) {
		return
	}
	x := &n.shown[i]
	if x.set == shownSet && x.vol == vol && n.shownAt(i) == is {
		return
	}
	if x.vol != vol {
		if x.vol > vol && x.set == shownSet { // A volume was added before this one, whose entry must exist at all times.
			n.noteShown(i+1, x.vol, n.shownAt(i))
		}
		x.set = 0
	}
	var strayed uint8
	if is.DiskLacksWrites {
		strayed = 1
	}
	x.vol, x.uuid, x.strayed = vol, is.UUID, strayed
	n.unseen[i] = is.Unseen
	writes := writesEntry{unstable: is.Unstable}
	if is.WritesLost {
		writes.lost = 1
	}
	if is.WroteAlone {
		writes.alone = 1
	}
	if is.Added {
		writes.added = 1
	}
	n.writes[i] = writes
	x.set = shownSet
	n.copies.renew()
}

// clearShownFrom notes that applications see nothing of the volumes from the index i on.
func (n *RequestJournal) clearShownFrom(i int) {
	for ; i < len(n.shown); i++ {
		n.shown[i].set = 0
	}
	n.copies.renew()
}

// noteDemotion marks the entries as those of a former Primary.
func (n *RequestJournal) noteDemotion() {
	for i := range n.shown {
		if x := &n.shown[i]; x.set == shownSet {
			x.set = shownEnded
		}
	}
	n.copies.renew()
}

// WasPrimary reports whether the last engine was Primary when it died. Call it before an engine is started with this
// journal.
func (n *RequestJournal) WasPrimary() bool {
	return slices.ContainsFunc(n.shown, func(x shownEntry) bool { return x.set == shownSet })
}

// ForgetShown drops what applications saw. Call it before an engine is started that will not resume as Primary.
func (n *RequestJournal) ForgetShown() { n.clearShownFrom(0) }

// Shown returns what applications saw of the volumes when the last engine died, or when it was last demoted. Call it
// before an engine is started with this journal.
func (n *RequestJournal) Shown() map[int]replication.Shown {
	m := map[int]replication.Shown{}
	for _, mark := range []uint32{shownEnded, shownSet} {
		for i, x := range n.shown {
			if x.set == mark {
				m[int(x.vol)] = n.shownAt(i)
			}
		}
	}
	return m
}

func (n *RequestJournal) shownAt(i int) replication.Shown {
	x, writes := n.shown[i], n.writes[i]
	return replication.Shown{UUID: x.uuid, DiskLacksWrites: x.strayed != 0, Unseen: n.unseen[i],
		Unstable: writes.unstable, WritesLost: writes.lost != 0, WroteAlone: writes.alone != 0, Added: writes.added != 0}
}

// noteCache records whether a volume's disk is trusted to have lost no cache. If the file has no room for another
// suspect cache, the next engine trusts that cache.
func (n *RequestJournal) noteCache(x replication.CacheNote) {
	entry := uint32(x.Vol) + 1
	noted, free := slices.Index(n.suspectCaches, entry), slices.Index(n.suspectCaches, 0)
	switch {
	case x.Trusted && noted >= 0:
		n.suspectCaches[noted] = 0
	case !x.Trusted && noted < 0 && free >= 0:
		n.suspectCaches[free] = entry
	default:
		return
	}
	n.copies.renew()
}

// noteSuspectCaches records those of the caches that may have been lost.
func (n *RequestJournal) noteSuspectCaches(caches []replication.CacheNote) {
	for _, x := range caches {
		if !x.Trusted {
			n.noteCache(x)
		}
	}
}

// SuspectCaches returns the volumes whose last replication.CacheNote was not Trusted. The cache of every other volume
// that the last engine had is trusted, even if that engine was of a version without such entries. Call it before an
// engine is started with this journal.
func (n *RequestJournal) SuspectCaches() (vols []int) {
	for _, entry := range n.suspectCaches {
		if entry != 0 {
			vols = append(vols, int(entry-1))
		}
	}
	return vols
}

// WasDamaged reports whether the last engine's entries about its volumes were lost. Every cache is suspect then.
func (n *RequestJournal) WasDamaged() bool { return n.copies.wereLost }

// Close unmaps the file, and leaves its contents as they are. The engine must have ended.
func (n *RequestJournal) Close() error { return unix.Munmap(n.mem) }
