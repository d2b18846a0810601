package store

import (
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/md"
)

// This file keeps the sequence number of the disk's activity log, which consists of a random ID of the disk and a count
// of the log's transactions. Peers remember the highest number that they have heard, and so detect a disk that was
// rolled back to an older image (rule DiskRollback). After each attach the count leaps far ahead, so that a disk which
// is written after a rollback does not pass through the lost counts again.

// alSeqLeap exceeds the number of transactions that a disk stores between an attach and a detach.
const alSeqLeap = 1 << 36

type alSeq struct {
	stored actlog.Seq // The sequence number on stable storage.
	// latest is the sequence number from which the next transaction counts on. Usually it is the sequence number of the
	// last transaction that was begun, but an attach sets it to the disk's stored sequence number, and a leap raises
	// it.
	latest  actlog.Seq
	storing actlog.Seq // The sequence number of the transaction in flight.

	// The counts between found and first were skipped, so no peer can have seen one of them on this disk. found is the
	// count at the attach. first is the count of the first transaction since then, or 0.
	found, first uint64

	due     bool // A transaction is needed only to store the sequence number.
	leaping bool // The whole disk is being marked as dirty. Peers get no sequence number until the count has leapt.
}

// NeedsRandom reports whether the next transaction raises the sequence number by a random amount. The first one after
// an attach does, so that a disk that is written after a rollback does not reach its lost counts again.
func (s *Store) NeedsRandom() bool { return s.alSeq.latest.Disk != 0 && s.alSeq.first == 0 }

// count advances the sequence number for the next transaction, and returns it.
func (t *alSeq) count(random uint64) actlog.Seq {
	switch {
	case t.latest.Disk == 0:
	case t.first == 0:
		t.latest.Count += alSeqLeap + random%alSeqLeap
		t.first = t.latest.Count
	default:
		t.latest.Count++
	}
	t.storing, t.due = t.latest, false
	return t.storing
}

// countReuseOfLog asks for a transaction when PRIMARY_IND is set, so that the sequence number grows.
//
// The activity log may still have extents from an earlier Primary, and writes to them need no transaction. An image
// that was taken between the two Primaries lacks PRIMARY_IND, so its attach would not resync those extents. Without
// this transaction the image would have the present sequence number too, and nobody would see that it lacks writes.
// A log that has had no transaction since the attach has no extents, and needs none.
func (t *alSeq) countReuseOfLog() { t.due = t.due || t.first != 0 }

// BecomesTarget asks for a transaction when the disk becomes the target of a resync, so that the sequence number grows.
// The source clears its bits as we write, although our generation stays until the end. An image from before the
// resync would have that generation too, and would not get those blocks again.
func (s *Store) BecomesTarget() { s.CountWrites() }

// CountWrites asks for a transaction after writes that may have needed none, so that the sequence number grows.
func (s *Store) CountWrites() { s.alSeq.due = s.alSeq.due || s.alSeq.latest.Disk != 0 }

// mayStoreALSeq reports whether the log may take a transaction that no write asks for. A log that is marked as clean
// must have none, because the next attach would not initialise it, and would number its transactions from 0 again.
func (s *Store) mayStoreALSeq() bool { return !s.move.isWanted && s.super.Flags&md.ALClean == 0 }

// DiskID returns the ID that the disk has in its sequence number, or 0 if it has none.
func (s *Store) DiskID() uint64 { return s.alSeq.latest.Disk }

// BeginALSeq gives a disk its first sequence number, with a random ID.
func (s *Store) BeginALSeq(random uint64) { s.alSeq.latest.Disk, s.alSeq.due = random|1, true }

// HasStoredALSeq reports whether a transaction with a sequence number is stable.
func (s *Store) HasStoredALSeq() bool { return s.alSeq.stored.Disk != 0 }

// ALSeq returns the sequence number that may be sent to peers. ok is false if there is none.
func (s *Store) ALSeq() (told actlog.Seq, ok bool) {
	switch t := &s.alSeq; {
	case !s.IsOpen() || t.leaping || t.stored.Count < t.found:
		return actlog.Seq{}, false
	case t.stored.Disk == 0: // The disk has stored no count yet. Its new ID tells the peers that it is another disk.
		return actlog.Seq{Disk: t.latest.Disk}, true
	default:
		return t.stored, true
	}
}

// HasLost reports whether a peer has seen a transaction of this disk that the disk no longer has.
func (s *Store) HasLost(seen actlog.Seq) bool {
	t := &s.alSeq
	if !s.IsOpen() || t.leaping || seen.Disk != t.latest.Disk {
		return false
	}
	return cluster.Counts{Found: t.found, First: t.first, Latest: t.latest.Count}.Lack(seen.Count)
}

// BeginLeap notes that the whole disk is being marked as dirty. It reports no sequence number until EndLeap.
func (s *Store) BeginLeap() { s.alSeq.leaping = true }

// EndLeap raises the sequence number above every count that the disk may have had, so that no peer detects the same
// rollback twice. isMarked says that the meta data on disk now say that any block may differ; otherwise the number
// stays. seen are the sequence numbers that peers have seen.
func (s *Store) EndLeap(isMarked bool, seen []actlog.Seq) {
	t := &s.alSeq
	t.leaping = false
	if !isMarked || t.latest.Disk == 0 {
		return
	}
	for _, other := range seen {
		if t.latest.IsBehind(other) {
			t.latest = other
		}
	}
	t.latest.Count += alSeqLeap
	t.found, t.first, t.due = t.latest.Count, 0, true
}
