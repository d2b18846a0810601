package cluster

// This file decides whether a disk was rolled back to an older image, and what becomes of such a disk (rule
// DiskRollback). The transactions of a disk's activity log are numbered, and the peers remember the highest number that
// they have heard. A disk that lacks such a number was rolled back.

// Counts says which sequence numbers a disk's activity log has had. The first transaction after an attach leaps ahead,
// so the numbers between Found and First were skipped.
type Counts struct {
	Found  uint64 // The count at the attach.
	First  uint64 // The count of the first transaction since then, or 0.
	Latest uint64 // The count of the last transaction that was begun.
}

// Lack reports whether a peer has seen a transaction that the disk does not have (rule DiskRollback).
func (c Counts) Lack(seen uint64) bool { return seen > c.Found && (seen < c.First || seen > c.Latest) }

// Rollback describes our disk when a peer has detected that it was rolled back.
type Rollback struct {
	InUse           bool // Applications use the volume on this node.
	PeerDiscards    bool // That peer has --discard-my-data.
	OtherGeneration bool // The disk has another generation than the one in which that peer last saw it.
	HasGoodPrimary  bool // A Primary with a good disk is connected.
}

// KeepsState reports whether the disk keeps its state, so that the generations choose the source of the full resync.
// Otherwise the disk becomes Inconsistent.
func (s Rollback) KeepsState() bool {
	return s.InUse || s.PeerDiscards || s.OtherGeneration && !s.HasGoodPrimary
}

// KeepsConnection reports whether a connection stays up after the rollback was detected. foundUsOut says that this peer
// has detected it. The other connections are dropped, because their handshakes relied on wrong data.
func (s Rollback) KeepsConnection(replicates, foundUsOut bool) bool {
	return s.InUse && replicates && !foundUsOut
}
