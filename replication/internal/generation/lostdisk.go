package generation

import (
	"github.com/urbd/urbd/replication/internal/lostdisk"
	"github.com/urbd/urbd/replication/uuid"
)

// This file remembers, in memory, what our disk had when it failed or was detached, and which writes it or the peer of
// a pair has missed. The generations (UUIDs) alone cannot show that, because a node without a disk stores none. The
// core reports the events through the methods here, and asks when the disk is attached again, or meets the peer in a
// handshake.

type lostDisk struct {
	lacksWrites  bool     // Our disk may lack writes that were completed without it, or that a flush vouched for after it had lost its cache.
	wroteAloneIn uint64   // The generation in which we answered a write that a pair's peer lacks, until a resync.
	handedOn     uint64   // The generation of the disk that we last gave up, if an UpToDate peer had all its data.
	source       uint64   // The generation of our disk, if we lost it while it was the source of a pair's resync.
	returned     uint64   // The generation of our disk, if it came back without having missed an answered write.
	goodPeer     uuid.Gen // The generations of a pair's other disk when we, without a disk, last saw it UpToDate.
}

// Disk has the generations that an attach has found.
type Disk struct {
	Current uint64
	History [2]uint64
	Bitmap  func(peer int) uint64 // As for Take.
}

// Attach adopts the generations of a disk. On a Primary the caller must have checked MayExpose. With keepsExposed,
// applications keep their generation until a handshake or a resync has made the disk equal.
func (l *Tracker) Attach(d Disk, primary, keepsExposed bool) {
	shown := l.exposed
	l.lost.returned = 0
	if is(shown, d.Current) && !l.lost.lacksWrites {
		l.lost.returned = d.Current
	}
	l.attach(d.Current, d.History, d.Bitmap, primary)
	if shown != 0 && keepsExposed {
		l.exposed = shown
	}
}

// AfterReturn returns the UUID for the next generation of a disk that was detached and has missed nothing. In a
// handshake this generation wins over the one that the peer began when we lost the disk. ok is false for any other
// disk.
func (l *Tracker) AfterReturn() (next uint64, ok bool) {
	if !is(l.lost.returned, l.current) {
		return 0, false
	}
	return lostdisk.Own(l.lost.returned), true
}

// GiveUpDisk notes that our disk has failed or is being detached. isHandedOn says that an UpToDate peer has all its data.
func (l *Tracker) GiveUpDisk(isHandedOn bool) {
	l.lost.handedOn, l.lost.returned = 0, 0
	if isHandedOn {
		l.lost.handedOn = l.current
	}
}

// IsHandedOnAndPassed reports whether we gave our disk up while a peer had all its data, and applications have moved to
// another generation since. The disk's own changes then do not count, whatever its meta data say.
func (l *Tracker) IsHandedOnAndPassed() bool {
	return is(l.lost.handedOn, l.current) && !l.MayExpose(l.lost.handedOn)
}

// SourceLost notes that we have lost our disk while it was the source of a pair's resync.
func (l *Tracker) SourceLost() { l.lost.source = l.current }

// PeerIsUpToDate notes that the target of such a resync is UpToDate, while we have no disk. It has all data of the lost
// disk if we have seen its resync end, or if it has that disk's generation.
func (l *Tracker) PeerIsUpToDate(peer int, hasEndedResync bool) {
	if source := l.lost.source; source != 0 && (hasEndedResync || uuid.Same(l.heard[peer].Current, source)) {
		l.lost.handedOn = source
	}
	l.lost.source = 0
}

// DiskReturning notes that we have a disk again, or are attaching one. The resync of the lost one no longer matters.
func (l *Tracker) DiskReturning() { l.lost.source = 0 }

// GoodPeerLost keeps the generations of a peer's good disk when we lose sight of it while we have no disk.
func (l *Tracker) GoodPeerLost(peer int) {
	if l.known.Has(peer) {
		l.lost.goodPeer = l.heard[peer].Gen
	}
}

// LastGoodPeer returns the generations that GoodPeerLost has kept, or zero.
func (l *Tracker) LastGoodPeer() uuid.Gen { return l.lost.goodPeer }

// DiskInUse drops those generations, because we have a disk again that has been compared with them.
func (l *Tracker) DiskInUse() { l.lost.goodPeer = uuid.Gen{} }

// DiskMissedWrite notes that a write or a flush has succeeded that our disk may lack.
func (l *Tracker) DiskMissedWrite() { l.lost.lacksWrites = true }

// DiskIsUpToDate notes that our disk has become UpToDate.
func (l *Tracker) DiskIsUpToDate() { l.lost.lacksWrites = false }

// LacksWrites reports whether our disk has missed a write since it was last UpToDate.
func (l *Tracker) LacksWrites() bool { return l.lost.lacksWrites }

// PeerMissedWrite notes that we have answered a write that the peer of a pair has not got. That peer may have the
// exposed generation all the same, from a resync whose end we have missed.
func (l *Tracker) PeerMissedWrite() { l.lost.wroteAloneIn = l.exposed }

// PeerIsResynced notes that the peer knows what it lacks, or has everything.
func (l *Tracker) PeerIsResynced() { l.lost.wroteAloneIn = 0 }

// HasWrittenAloneIn reports whether the peer of a pair lacks a write that we answered in that generation.
func (l *Tracker) HasWrittenAloneIn(gen uint64) bool { return is(l.lost.wroteAloneIn, gen) }
