package node

import (
	"context"
	"errors"
	"slices"
	"syscall"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/internal/scrub"
	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/unit"
)

// This file lets the scrub manager backfill the checksums that a disk lacks, and reports how much of a disk has
// checksums.

// noteChecksums tells the scrub manager that the engine now keeps checksums for that many bytes of a volume. With 0 the
// engine has stopped keeping them.
func (r *resource) noteChecksums(v *volume, bytes uint64) {
	r.mu.Lock()
	v.checksums = scrub.Checksums{Incarnation: v.checksums.Incarnation + 1, Bytes: bytes}
	r.mu.Unlock()
	r.scrubs.Wake()
}

func (x scrubbedResource) AskChecksums(ctx context.Context, volume uint32, kind checksum.Kind, offset uint64) (checksum.Result, error) {
	result, err := x.r.currentEngine().AskChecksums(ctx, uint16(volume), checksum.Request{Kind: kind, Off: offset})
	if err == nil && result.Errno != 0 && (kind == checksum.Survey || result.Errno == checksum.ErrnoStopped) {
		return checksum.Result{}, syscall.Errno(result.Errno)
	}
	return result, err
}

func (x scrubbedResource) Repair(ctx context.Context, volume uint32, page repair.Range) error {
	r, view := x.r, x.View()
	bad, self := volumeRange{int(volume), page.Offset, page.Bytes}, uint32(1)<<view.Self
	err := r.repairRange(ctx, bad, view.Primaries == self)
	if view.Primaries != self {
		r.requestRepair(bad) // While there is a Primary, only that node can store a finding.
	}
	return err
}

// countedDamage is the number of damaged checksum blocks of an attached disk that the scrub manager has counted
// already.
type countedDamage struct {
	backing *bind.Backing
	blocks  uint64
}

func (x scrubbedResource) NoteChecksumsFaults(ctx context.Context, number uint32) error {
	r, v := x.r, x.r.volumeByNumber(int(number))
	if v == nil {
		return nil
	}
	b := r.backingOf(v)
	examined, err := r.currentEngine().Examine(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(examined.Volumes, func(e engine.ExaminedVolume) bool { return uint32(e.Vol) == number })
	if b == nil || i < 0 || examined.Volumes[i].Checksums == nil {
		return errors.New("the disk is being attached or detached")
	}
	now := countedDamage{b, examined.Volumes[i].Checksums.Damaged + uint64(bit(b.HasLostLabel))}
	r.mu.Lock()
	before := v.counted
	v.counted = now
	r.mu.Unlock()
	if before.backing != b {
		before.blocks = 0
	}
	if now.blocks > before.blocks {
		r.scrubs.CountFaults(number, scrub.Faults{DamagedChecksums: now.blocks - before.blocks})
	}
	return nil
}

func addChecksumsFacts(out *control.Resource, v *engine.ExaminedVolume) {
	d := out.Device(uint32(v.Vol))
	if d == nil || v.Checksums == nil {
		return
	}
	f, s := &d.Facts, v.Checksums
	f.HasChecksums, f.ChecksumsAreCounted, f.Mismatches = true, s.Surveyed >= s.Bytes, s.Mismatches
	f.ChecksumsKnown, f.ChecksumsMissing = s.Known*unit.SectorsPerBit, s.Lacking*unit.SectorsPerBit+uint64(unit.SectorsOf(s.Hinted*checksum.PageBytes))
}
