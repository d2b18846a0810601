package store

import (
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/internal/findings"
	"github.com/urbd/urbd/replication/md"
)

// This file has the beginning and the end of a Store.

// Store has the meta data of one disk.
type Store struct {
	bm       *bitmap.Bitmap // It is nil once the Store is closed, and so is log.
	log      *actlog.Log
	queue    queue
	alSeq    alSeq
	findings findings.List

	super           md.Superblock
	layout          md.Layout
	dirty           bool     // The superblock has changed, and no write of it is queued.
	stored, storing snapshot // The superblock on disk, and the one that is being written.
	retirement      retirement
	move            move
	nextLog         *LogOptions // The options of the log that is about to replace the present one, or nil.

	spare          []uint64 // Memory for a larger bitmap.
	savedShortages uint64   // What bm.Shortages returned at the last CoarseMarksQueued.

	// A volatile cache may have these. The log knows which writes of applications it may have.
	resyncCached bool // A block that a resync has written or found equal, since the last flush before bitmap pages.
	metaCached   bool // A write of meta data without FUA, since the last one that began with a flush.

	counts Counts
}

// Disk is what an attach has read from a disk, with the memory that the Store may use.
type Disk struct {
	Super      md.Superblock
	Layout     md.Layout
	Bitmap     *bitmap.Bitmap
	ALSeq      actlog.Seq
	Pages      []byte   // Page-aligned memory for the writes, at least Pages pages.
	Spare      []uint64 // Memory for a larger bitmap.
	LogExtents uint32   // How many extents the activity log should have. The log on disk may have room for fewer.
}

// Counts are the statistics of a volume's meta data.
type Counts struct{ Transactions, BitmapPages uint64 }

// None returns the Store of a volume that has never had a disk. It is closed.
func None() *Store { return &Store{} }

// Open returns the Store of a disk that is being attached. Its log has no extents. The statistics go on from counts.
func Open(d *Disk, counts Counts) *Store {
	s := &Store{bm: d.Bitmap, super: d.Super, layout: d.Layout, spare: d.Spare, counts: counts}
	s.stored = snapshotOf(&s.super)
	s.alSeq = alSeq{stored: d.ALSeq, latest: d.ALSeq, found: d.ALSeq.Count}
	s.findings = findings.Load(d.Super.Findings[:])
	s.findings.Truncate(d.Super.EffectiveSize)
	s.queue.init()
	s.ReplacePages(d.Pages)
	s.newLog(d.LogExtents)
	return s
}

// Close ends the Store, and fails the jobs that have not begun.
func (s *Store) Close() {
	if s.IsWriting() {
		panic("store: closed while its I/O is in flight")
	}
	s.bm, s.log = nil, nil
	s.FailJobs()
}

// IsOpen reports whether the disk is still attached.
func (s *Store) IsOpen() bool { return s.bm != nil }

func (s *Store) mustBeOpen() {
	if s.bm == nil {
		panic("store: changed after the disk has gone")
	}
}

// Counts returns how much has been written.
func (s *Store) Counts() Counts { return s.counts }

// Findings returns what verifies have found on the disk. Each superblock stores the list as it is then.
func (s *Store) Findings() *findings.List { return &s.findings }

// Layout returns where the meta data lie.
func (s *Store) Layout() md.Layout { return s.layout }

// IsExternal reports whether the meta data are on a device of their own. Making them stable then does not flush the
// cache of the data device. So the data must be flushed before their extents leave the activity log. Otherwise this
// disk could lose cached writes that the peer has reported stable, and the replicas would differ in extents that no
// node remembers.
func (s *Store) IsExternal() bool { return s.layout.AL > s.layout.Superblock }

// BlockResynced notes that a resync has written a block, or has found it equal. Its bit is about to be cleared.
func (s *Store) BlockResynced() { s.resyncCached = true }
