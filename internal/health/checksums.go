package health

import (
	"fmt"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
)

// This file reports how much of this node's disk is covered by checksums. Gaps are a note and never a finding: a block
// without a checksum is checked against another disk, and usually gets one soon.

// Checksums are the figures of a disk that keeps checksums.
type Checksums struct {
	// IsCounting says that the daemon is still reading what the disk has. The next three fields are too low until then.
	IsCounting bool   `json:"counting,omitempty"`
	KnownBytes uint64 `json:"known-bytes"` // The blocks with data that have a checksum.
	// PendingBytes is how much was written and has no checksum yet. After a crash or a reset of the checksums it is an
	// upper bound.
	PendingBytes uint64 `json:"unlearnt-bytes"`
	// Share is KnownBytes out of the sum of both. Empty blocks need no checksum, so it is 1 for an empty volume.
	Share      float64 `json:"share"`
	Mismatches uint64  `json:"mismatches"` // How often a read has met a block that fails its checksum.
	Repaired   uint64  `json:"mended"`     // How many such blocks were rewritten from another copy.
	Damaged    uint64  `json:"damaged"`    // How many blocks of the checksums themselves were found damaged.
}

// ChecksumsOf returns the figures of a volume's disk, or nil if it keeps no checksums.
func ChecksumsOf(d *control.Device) *Checksums {
	f := &d.Facts
	if !f.HasChecksums {
		return nil
	}
	known := min(f.ChecksumsKnown, d.Stats.Size)
	c := &Checksums{IsCounting: !f.ChecksumsAreCounted, KnownBytes: known << 9, PendingBytes: min(f.ChecksumsMissing, d.Stats.Size-known) << 9,
		Share: 1, Mismatches: f.Mismatches, Repaired: f.RepairedCorrupt, Damaged: f.DamagedChecksums}
	if c.PendingBytes > 0 {
		c.Share = float64(c.KnownBytes) / float64(c.KnownBytes+c.PendingBytes)
	}
	return c
}

func (j *checker) checksums(v *volume) {
	c := ChecksumsOf(v.Device)
	text := "This node's disk of " + v.target()
	switch {
	case c == nil && (v.Info.DiskState < genl.Inconsistent || lacksFacts(j)):
		return
	case c == nil && v.Disk != nil && v.Disk.MetaDev != v.Disk.BackingDev:
		j.note("%s keeps no checksums, so only a scrub finds corruption. It cannot have them with a separate meta disk, but dm-integrity below it can stand in.", text)
		return
	case c == nil:
		j.note("%s keeps no checksums, so only a scrub finds corruption. 'urbdadm checksums %s --add' adds them, or says what is in the way.", text, v.target())
		return
	case c.IsCounting:
		text += " keeps checksums, which the daemon is counting."
	case c.PendingBytes == 0:
		text += fmt.Sprintf(" keeps checksums, and has lost none (100 %%). All %s with data have one.", prose.Size(c.KnownBytes))
	default:
		text += fmt.Sprintf(" keeps checksums for %s of the blocks that may have data, and has yet to compute those of up to %s. %s",
			prose.Share(c.KnownBytes, c.KnownBytes+c.PendingBytes), prose.Size(c.PendingBytes), j.backfillNote(v))
	}
	if c.Mismatches > 0 {
		text += fmt.Sprintf(" Reads that have met a block which fails its checksum: %d.", c.Mismatches)
	}
	j.note("%s", text)
}

func (j *checker) backfillNote(v *volume) string {
	switch {
	case v.copies() == 1: // There is no other disk to compare with.
	case !j.canScrub(v):
		return "Beside kernel DRBD a block gets its checksum only when it is written or resynced."
	case v.Info.DiskState != genl.UpToDate || len(v.goodPeers()) == 0:
		return "The daemon does so when this disk and another one are UpToDate and connected."
	}
	return "The daemon is doing so, and gives way to applications."
}

// stepsForUnrepairableBlock returns the advice for a corrupt block that has no good copy, with a trailing space.
func (j *checker) stepsForUnrepairableBlock(v *volume, offset uint64) string {
	return fmt.Sprintf("'urbdadm checksums %s --copy-out %d --to FOLDER' gives you its bytes as they are, and 'urbdadm checksums %[1]s --accept %[2]d' "+
		"has the copy of one node served again. ", v.target(), offset)
}
