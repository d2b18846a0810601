package control

import (
	"time"

	"github.com/urbd/urbd/internal/jsonform"
)

// This file has what is known of the scrubs of a resource. The same JSON is in the facts, in the notes between daemons and
// in a file on each node, so fields may be added, and none may change its meaning. Dates are seconds since 1970, and a set of
// nodes has a bit for each node-id.

// Scrubs is what a node knows of the scrubs of a resource. Connected nodes know the same.
type Scrubs struct {
	// Since is when the first node began to keep this record. A resource without a complete scrub is due from then on.
	// It is 0 if the daemon has neither a disk nor a peer that could tell it.
	Since int64 `json:"since,omitempty"`
	// Latest is the scrub that was begun last, in any state.
	Latest *Scrub `json:"latest,omitempty"`
	// Complete is the last scrub that has compared every block on all configured disks.
	Complete *Scrub `json:"complete,omitempty"`
	// OneOff is the last one-off job: an --undo, --bring-back, --give-up, or --keep of a range.
	OneOff *Scrub `json:"errand,omitempty"`
}

// LastSaved returns where the blocks are saved that the last repair has overwritten. That repair may have been a
// one-off job.
func (all Scrubs) LastSaved() (last ScrubSaved) {
	for _, s := range []*Scrub{all.OneOff, all.Latest} {
		if s == nil || s.Saved.ID < last.ID {
			continue
		}
		saved := s.Saved
		if saved.ID == s.ID {
			saved.Blocks = s.Repaired
		}
		if saved.ID == last.ID {
			saved.Nodes, saved.Blocks = saved.Nodes|last.Nodes, max(saved.Blocks, last.Blocks)
		}
		last = saved
	}
	return last
}

// ScrubInterval is for how long after a complete scrub "urbdadm scrub --if-due" does nothing.
const ScrubInterval = 14 * 24 * time.Hour

// ScrubState says whether a scrub is running.
type ScrubState string

// These are the states of a scrub.
const (
	ScrubRunning  ScrubState = "running"
	ScrubWaiting  ScrubState = "waiting"  // It goes on by itself when what Why names is over.
	ScrubStopped  ScrubState = "stopped"  // An administrator or an error has stopped it. The next command goes on with it.
	ScrubAsking   ScrubState = "asking"   // It has stopped before a repair, because very many blocks differ.
	ScrubFinished ScrubState = "finished" // It has reached the end.
)

// ScrubOptions say what an administrator has asked for. The zero value compares the replicas, and rewrites unreadable
// sectors.
type ScrubOptions struct {
	Repair bool   `json:"repair,omitempty"` // A majority of all configured disks wins.
	Keep   *uint8 `json:"keep,omitempty"`   // The copy of this node wins. With Undo it is the copy that comes back.
	Many   bool   `json:"many,omitempty"`   // The repair goes on however many blocks differ.

	Undo   uint64         `json:"undo,omitempty"`    // The ID of the scrub whose repairs are taken back.
	GiveUp *ScrubPosition `json:"give-up,omitempty"` // The block that is written with zeroes if no good disk can read it.

	// KeepPart is Keep for a range. It has a key of its own, so that no program takes it for a Keep of the whole resource.
	KeepPart *ScrubKeepPart `json:"keep-part,omitempty"`

	// BringBack is a block that a resync has saved. Undo is the ID of that resync then.
	BringBack *ScrubBringBack `json:"bring-back,omitempty"`
}

// ScrubKeepPart names a range in which the copy of a node wins. Where no good disk can read a block, that node's disk may be
// Inconsistent.
type ScrubKeepPart struct {
	ScrubPosition
	Bytes uint64 `json:"bytes"`
	Node  uint8  `json:"node"`
}

// IsOneOff reports whether the options ask for work on some blocks, and not for a pass over all.
func (o ScrubOptions) IsOneOff() bool {
	return o.Undo != 0 || o.GiveUp != nil || o.BringBack != nil || o.KeepPart != nil
}

// ScrubBringBack names a block that the resync after a crash has saved.
type ScrubBringBack struct {
	ScrubPosition
	Node       uint8 `json:"node"`                  // The node that has saved its own copy.
	IsReversed bool  `json:"is-reversed,omitempty"` // The copy of the resync's source comes back.
}

// ScrubPosition is a byte offset in one volume of a resource.
type ScrubPosition struct {
	Volume uint32 `json:"volume"`
	Offset uint64 `json:"offset"`
}

// Scrub is one pass over all volumes of a resource. Its counts are blocks of 4 KiB.
type Scrub struct {
	ScrubVersion
	Options ScrubOptions `json:"options"`
	State   ScrubState   `json:"state"`
	Why     string       `json:"why,omitempty"` // Why it is waiting or stopped.
	Begun   int64        `json:"begun"`
	Ended   int64        `json:"ended,omitempty"` // When it finished or stopped.

	// HadPrimary says that the scrub has run on the only Primary. Without one it can only report.
	HadPrimary bool `json:"had-primary,omitempty"`
	// IsRepairing says that all blocks have been compared, and that a second pass repairs those that differ.
	IsRepairing bool          `json:"is-repairing,omitempty"`
	Position    ScrubPosition `json:"position"` // The present pass has done all that comes before.
	Done        uint64        `json:"done"`     // The bytes before Position.
	Total       uint64        `json:"total"`    // The bytes of all volumes.

	Differing uint64 `json:"differing,omitempty"` // The readable copies were found to differ.
	Rewritten uint64 `json:"mended,omitempty"`    // A copy was unreadable, and was written again from the others.
	Repaired  uint64 `json:"repaired,omitempty"`  // A readable copy was saved and overwritten, or has come back by an undo.
	Left      uint64 `json:"left,omitempty"`      // The copies still differ, or one is still unreadable.
	// Blocks are the first of those that are left. Neighbours with the same fault are joined.
	Blocks []ScrubBlocks `json:"blocks,omitempty"`
	// Outvoted has the nodes that differ from a majority in any block that is left, listed or not.
	Outvoted uint32 `json:"outvoted,omitempty"`

	// Checksums is what the stored checksums have added. It is zero if no disk with data keeps any.
	Checksums ScrubChecksums `json:"checksums,omitzero"`

	// Saved is the last scrub that has overwritten readable copies. That may be an earlier one than this.
	Saved ScrubSaved `json:"saved,omitzero"`
}

// ScrubChecksums is the part of the stored checksums in a scrub.
type ScrubChecksums struct {
	Nodes      uint32 `json:"nodes"`             // The nodes whose disks keep checksums.
	Backfilled uint64 `json:"learnt,omitempty"`  // The bytes of the ranges for which a disk has stored checksums that it lacked.
	Lacking    uint64 `json:"lacking,omitempty"` // The bytes of the ranges in which the copies are equal, and a disk still lacks some.

	Rewritten   uint64 `json:"mended,omitempty"`    // How many blocks of Scrub.Rewritten had a copy that failed its checksum.
	RewrittenOn uint32 `json:"mended-on,omitempty"` // The nodes that had those copies.
}

// ScrubVersion says which of two records of a scrub is the newer one. The fields are compared in their order.
type ScrubVersion struct {
	ID        uint64 `json:"id"`    // It names the scrub. A later scrub has a higher one.
	Order     uint32 `json:"order"` // It counts the commands that have stopped the scrub or gone on with it.
	Takeovers uint32 `json:"turn"`  // It counts how often a daemon has taken the scrub up.
	Node      uint8  `json:"node"`  // The node that runs the scrub, or has run it last.
	Step      uint64 `json:"step"`  // It counts the reports of progress.
}

// ScrubBlocks are neighbouring blocks that a scrub has left as they were.
type ScrubBlocks struct {
	ScrubPosition
	Bytes      uint64 `json:"bytes"`
	Differs    bool   `json:"differs,omitempty"`    // The readable copies differ.
	Outvoted   uint32 `json:"outvoted,omitempty"`   // The nodes that differ from a majority. There are none without a majority.
	Unreadable uint32 `json:"unreadable,omitempty"` // The nodes whose disks cannot read the blocks.
	IsLost     bool   `json:"is-lost,omitempty"`    // No good disk can read the blocks.

	Corrupt    uint32 `json:"rotten,omitempty"`      // Those of Unreadable whose copies fail their checksums.
	ByChecksum bool   `json:"by-checksum,omitempty"` // There is no majority. Outvoted differs from a copy that fits its checksum.
}

// ScrubSaved says where the blocks are that a repair has overwritten.
type ScrubSaved struct {
	ID    uint64 `json:"id"`    // The scrub that has saved them.
	Nodes uint32 `json:"nodes"` // The nodes that have files of them.
	// Blocks is the Repaired of that scrub, in the scrubs that follow it. A record that 0.4 has stored lacks it.
	Blocks uint64 `json:"blocks,omitempty"`
}

// ListsAllLeft reports whether Blocks has every block that is left.
func (s *Scrub) ListsAllLeft() bool {
	var listed uint64
	for _, b := range s.Blocks {
		listed += (b.Bytes + 4095) / 4096
	}
	return listed >= s.Left
}

// IsActive reports whether the scrub goes on without a further command. s may be nil.
func (s *Scrub) IsActive() bool {
	return s != nil && (s.State == ScrubRunning || s.State == ScrubWaiting)
}

// Scrubs returns what the facts say of the resource's scrubs.
func (r *Resource) Scrubs() Scrubs {
	var all Scrubs
	if jsonform.Unmarshal([]byte(r.Facts.Scrubs), &all) != nil {
		return Scrubs{}
	}
	return all
}

// ByteRange is a part of a volume.
type ByteRange struct{ Offset, Bytes uint64 }

// Unreadable returns the first ranges that this node's disk has failed to read, and has not read since.
// Facts.UnreadableCount says how many there are in all.
func (d *Device) Unreadable() (all []ByteRange) {
	for pairs := d.Facts.Unreadable[:]; len(pairs) > 0 && pairs[1] > 0; pairs = pairs[2:] {
		all = append(all, ByteRange{pairs[0] * 512, pairs[1] * 512})
	}
	return all
}
