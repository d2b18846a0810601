package replication

import (
	"cmp"

	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file keeps a flush from succeeding after an answered write has been lost with a volatile cache.
//
// On a single machine a power cut ends the applications together with the cache. A Primary without a good disk outlives
// the caches that hold its writes, and goes on when a disk is back. It no longer has the data of those writes, so it
// cannot repeat them. It can only tell the applications, by failing their flushes (rule LostCache):
//
//   - The Primary notes each disk that it loses while that disk has answered writes which are not yet stable. It drops
//     the note when a later flush has succeeded, or when the disk is UpToDate again. Such a disk has been flushed,
//     because a node flushes a lost Primary's writes before it reconnects, and a disk is flushed before its attach.
//   - Each node says in its P_STATE whether its disk is suspect, which it is after a boot, after down, and after a
//     failed flush. The suspicion ends when a Primary writes to the data, or when the disk is UpToDate on a Primary.
//     The target of a resync inherits it, because the Primary may not have evaluated the source yet.
//   - If the Primary has a note and goes on with suspect data, all its flushes fail until it is demoted. Those data may
//     be a peer's, or those of its own noted disk if that becomes UpToDate without a resync.
//   - A new daemon takes over the notes and the suspicion. It also notes its own disk if writes were not yet stable,
//     unless it has attached and flushed that disk when it resumes. If its own disk is noted and suspect, that disk
//     gives way to a peer that has counted every write. Until the node is Primary again it has announced no data, so
//     a suspect disk keeps its note for that time, even if it is UpToDate.
//
// A disk may also lose its cache while its node runs on. So a failed flush counts as a power cut of it (rule
// FailedFlush):
//
//   - All later flushes count as failed, and so do the reads that are still in flight. A later flush may complete
//     first, so a flush succeeds only when all earlier ones have.
//   - No more meta data are written to the disk, except to mark it Inconsistent. A write that is still unanswered at
//     the next attach is repeated.
//   - A durable write of internal meta data may flush the cache, so its failure counts too, unless it fails for want of
//     space. If the flush before an attach fails, that attach is refused, and the disk is suspect.
//   - A failed write with FUA does not count. On a file without direct I/O it makes the next flush fail, because the
//     kernel reports a failed write-back only once. For the same reason such a file has one flush or FUA write in
//     flight at a time. Zeroes and discards get their FUA from a flush, and if that fails, the next flush fails too.

// This part tracks whether our own disk may have lost its cache.

// setCacheTrusted records whether our disk is known to have lost no cache. The shell passes that on to the next core of
// the same boot.
func (d *Device) setCacheTrusted(kept bool) {
	if d.cacheTrusted != kept {
		d.cacheTrusted = kept
		d.noteCache()
		d.c.markRulesDue()
	}
}

func (d *Device) noteCache() {
	d.c.out.Caches = append(d.c.out.Caches, CacheNote{Vol: d.vol, Trusted: d.cacheTrusted})
}

// cacheFlag returns the flag with which a P_STATE tells the peer that our data may have lost a cache.
func (p *PeerDevice) cacheFlag() wire.StateWord {
	if d := p.dev; !d.cacheTrusted && d.disk >= state.Negotiating && p.conn.tellsOfLostCaches() {
		return wire.StateCacheUnverified
	}
	return 0
}

// hearCacheFlag notes whether the peer's P_STATE says that the peer's data may have lost a cache.
func (p *PeerDevice) hearCacheFlag(w wire.StateWord) {
	p.cacheIsSuspect = w.Has(wire.StateCacheUnverified) && p.conn.tellsOfLostCaches()
}

// flushResult takes the errno of a flush of our disk, and returns the errno that counts.
//
// A disk that fails a flush may have lost its cache. The next flush then has nothing left to write, and succeeds
// although the data are gone. So all flushes count as failed from the first failure until the next attach.
func (d *Device) flushResult(errno int32) int32 {
	if errno == 0 && !d.cache.failed {
		return 0
	}
	d.cache.failed = true // A failed flush counts as a power cut of this disk (rule FailedFlush).
	d.setCacheTrusted(false)
	if d.c.inUse() && !d.cache.empty() {
		d.addUnstable(d.c.self())
	}
	return cmp.Or(errno, errIO)
}

// shellsFlushFailed handles the failure of a flush that the shell has issued itself. The disk may have lost our writes
// with it.
func (d *Device) shellsFlushFailed() {
	if d != nil {
		d.flushResult(errIO)
		d.ioError(true)
	}
}

// readResult takes the errno of a read of our disk, and returns the errno that counts. A read that ends after a failed
// flush may have found the data from before the lost writes (rule FailedFlush).
func (d *Device) readResult(errno int32) int32 {
	if d.cache.failed {
		return cmp.Or(errno, errIO)
	}
	return errno
}

// flushFailedBeforeAttach notes that the backing device may have lost what an earlier daemon had left in its cache.
func (d *Device) flushFailedBeforeAttach(cmd *Command) {
	if d.disk == state.Diskless { // Otherwise the flush was that of another device than ours.
		d.cache.failed = true
		d.setCacheTrusted(false)
	}
	d.c.reply(cmd.ID, state.SSSuccess, "")
}

// forgetWritesInLostCache is called when a disk is attached. If the previous disk failed a flush, it may have lost
// writes that still wait for their answers. They no longer count as done here, so they are repeated.
func (d *Device) forgetWritesInLostCache() {
	d.c.tl.walk(func(r *Request) bool {
		if d.cache.failed && r.dev == d && !r.done && r.isWrite() && r.local&localOK != 0 {
			r.local &^= localOK
			r.alone = true // If no peer has the write either, it starts again instead of failing.
		}
		return true
	})
}

// This part has a Primary decide whether answered writes may have been lost.

// unstableWrites describes the answered writes of a Primary that only a volatile cache may have held.
type unstableWrites struct {
	disks nodes.Set // The nodes whose disks we have lost while they had such writes.
	since int64     // When the last of those disks was lost (Event.Now).
	lost  bool      // We have gone on with data that may lack such a write. Flushes fail until we are demoted.
}

func (d *Device) addUnstable(disks nodes.Set) {
	d.unstable.disks |= disks
	d.unstable.since = d.c.now
}

// mayHaveLostOwnWrites reports whether our own disk may have lost answered writes with its cache.
func (d *Device) mayHaveLostOwnWrites() bool {
	return d.unstable.disks&d.c.self() != 0 && !d.cacheTrusted
}

// followCaches applies a change of the volume's disk states to what we know of unstable writes. isPromoted says that
// the same change makes this node Primary.
func (d *Device) followCaches(was, is *resource.Volume, isPromoted bool) {
	if !d.c.inUse() {
		d.unstable = unstableWrites{}
		return
	}
	caches := cluster.Caches{Self: d.c.self(), IsPrimary: d.c.role == state.Primary, IsPromoted: isPromoted}
	note := func(node nodes.Set, was, is state.Disk, isTrusted bool) {
		caches.GoodBefore |= node.If(was == state.UpToDate)
		caches.GoodNow |= node.If(is == state.UpToDate)
		caches.Trusted |= node.If(isTrusted)
	}
	note(d.c.self(), was.Disk, is.Disk, d.cacheTrusted)
	for i, p := range d.peerDevices() {
		if p == nil {
			continue
		}
		before, now := was.Peers[i].Disk, is.Peers[i].Disk
		note(p.conn.node(), before, now, !p.cacheIsSuspect)
		// An Inconsistent disk keeps its state when it goes out of reach, and may have ended its resync by then.
		isLost := now != before || was.Peers[i].Repl >= state.Established && is.Peers[i].Repl < state.Established
		if before.HasData() && isLost && now != state.UpToDate && p.cachesAckedWrite() {
			d.addUnstable(p.conn.node())
		}
	}
	caches.LostUnflushed = d.unstable.disks
	if caches.LosesWrites() {
		d.loseWrites()
	}
	d.unstable.disks = caches.StillUnflushed()
	if caches.TrustsOwnCache() {
		d.setCacheTrusted(true)
	}
}

// cachesAckedWrite reports whether the peer has done a write of the volume that it has not yet reported as stable.
func (p *PeerDevice) cachesAckedWrite() (caches bool) {
	p.dev.c.tl.walk(func(r *Request) bool {
		s := r.net[p.conn.idx]
		caches = r.dev == p.dev && r.isWrite() && s.inFlight() && s&netOK != 0 && (s&ackedStable == 0 || r.folded != nil)
		return !caches
	})
	return caches
}

// loseWrites makes all flushes fail from now on. One failure would not be enough: it would reach only one of the
// device's users, and a user that tries again would believe that its writes are safe.
func (d *Device) loseWrites() {
	if d.unstable.lost {
		return
	}
	d.unstable.lost = true
	d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StWritesLost, Vol: int(d.vol), Conn: -1,
		Why: "the disks that are back may have lost their caches, with writes that were answered and not yet flushed: " +
			"all flushes fail until this node has been Secondary. Unmount the volume, demote it, and check its file system"})
}

// confirmFlush reports whether a flush that the UpToDate disks have done may succeed. All other disks need a resync
// after such a flush, so their caches no longer matter. If our own disk may have lost writes that the flush covers, it
// counts as lacking them, as if they had been completed without it.
func (d *Device) confirmFlush(r *Request) bool {
	if !d.unstable.lost && d.disk != state.UpToDate && d.mayHaveLostOwnWrites() {
		d.gens.DiskMissedWrite()
	}
	if r.start > d.unstable.since {
		d.unstable.disks = 0
	}
	return !d.unstable.lost
}

// unstableDisks returns the nodes that the next core must count as lost with unstable writes, if this one ends now.
func (d *Device) unstableDisks() nodes.Set {
	var disks nodes.Set
	for _, p := range d.peerDevices() {
		// The connection's epochs cover all volumes, also those that have never been written to.
		if p != nil && p.hasCached && p.conn.session.MayCacheWrites() && p.conn.usable() {
			disks |= p.conn.node()
		}
	}
	// Our UpToDate disk has the writes of all those peers, so only our disk is noted. The next core drops this note if
	// it gets the disk back.
	if d.disk == state.UpToDate {
		disks = d.c.self().If(disks != 0 || d.written != 0 && d.caches() && !d.cache.empty())
	}
	return d.unstable.disks | disks
}
