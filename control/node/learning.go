package node

import (
	"context"
	"syscall"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/scrub"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/unit"
)

// This file lets the keeper of the scrubs learn the checksums that a disk lacks, and tells how far a disk is protected.

// noteSums tells the keeper that the engine has begun the checksums of a volume for so many bytes, or with 0 has ended them.
func (r *resource) noteSums(v *volume, bytes uint64) {
	r.mu.Lock()
	v.sums = scrub.Sums{Life: v.sums.Life + 1, Bytes: bytes}
	r.mu.Unlock()
	r.scrubs.Wake()
}

func (x scrubbedResource) AskSums(ctx context.Context, volume uint32, kind checksum.Kind, offset uint64) (lacks bool, _ error) {
	result, err := x.r.currentEngine().AskSums(ctx, uint16(volume), checksum.Request{Kind: kind, Off: offset})
	if err == nil && result.Errno != 0 {
		err = syscall.Errno(result.Errno)
	}
	return result.Lacks, err
}

func (r *resource) addSumsFacts(out *control.Resource, v *engine.ExaminedVolume) {
	d := out.Device(uint32(v.Vol))
	if d == nil || v.Sums == nil {
		return
	}
	f := &d.Facts
	unlearnt, isSurveyed := r.scrubs.Unlearnt(d.Volume)
	f.HasSums, f.SumsAreCounted = true, isSurveyed && v.Sums.Surveyed == v.Sums.Bytes
	f.SumsKnown, f.SumsUnlearnt = v.Sums.Known*unit.SectorsPerBit, uint64(unit.SectorsOf(unlearnt))
	f.Mismatches = v.Sums.Mismatches
}
