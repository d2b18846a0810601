package main

import (
	"cmp"
	"fmt"
	"math/rand/v2"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/ondisk/signature"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// This file decides whether create-md gives a disk stored checksums. They take room in front of internal meta data, so
// a disk gets them only if none of its existing data can lie in that room.

func (c *call) canHaveChecksums() bool {
	return c.isInternal() && c.version == md.V09
}

// checkChecksumsPossible refuses --checksums where it cannot be obeyed.
func (c *call) checkChecksumsPossible() error {
	switch {
	case c.opt.checksums && c.opt.noChecksums:
		return fail(exitBadInput, refusal.Because("--checksums does not go with --no-checksums").Then("Leave one of them out."))
	case c.opt.checksums && !c.canHaveChecksums():
		return fail(exitBadInput, refusal.Because("only a disk with internal meta data of the format v09 can have checksums").
			Then("Leave --checksums out, or write 'meta-disk internal;' in the configuration."))
	}
	return nil
}

// formerUse is what a disk's old meta data say of the volume that it had.
type formerUse struct {
	size            unit.Sector // The size of that volume, or 0 if it is not known.
	limit           unit.Sector // If size is 0: where the checksums began, which no data exceed. It may be 0 too.
	wantedChecksums bool
	hasDeclined     bool // The disk was made with --no-checksums.
}

// formerUseOf reads the former use from the old meta data. If old is nil, it looks for a header of checksums that has
// outlasted them.
func formerUseOf(old *mdfile.File, place mdfile.Location, fresh md.Superblock) (formerUse, error) {
	if old == nil {
		l, err := fresh.CheckPlace(place.Placement, place.Capacity)
		if err != nil {
			return formerUse{}, err
		}
		old = &mdfile.File{Location: place, Super: fresh, Layout: l}
	}
	size := old.Super.EffectiveSize
	was := formerUse{size: size, wantedChecksums: old.WantsChecksums(size), hasDeclined: size != 0 && old.Super.ChecksumEpoch == md.ChecksumsDeclined}
	if area, ok := mdfile.ChecksumsArea(md.V09, old.Layout, mdfile.Needs{}); ok && size == 0 && was.wantedChecksums && old.Super.ChecksumEpoch != md.ChecksumsWanted {
		was.limit = unit.SectorsOf(area.Start)
	}
	return was, nil
}

// createWithChecksumsIfDue writes fresh meta data in place of old, which may be nil. Data that the disk seems to have
// keep all their room, so the disk may get no checksums. Old checksums are always discarded, because create-md is also
// the remedy for a disk that was written without urbd.
func (c *call) createWithChecksumsIfDue(place mdfile.Location, sb md.Superblock, old *mdfile.File) (*mdfile.File, error) {
	if !c.canHaveChecksums() {
		return mdfile.Create(place, sb)
	}
	was, err := formerUseOf(old, place, sb)
	switch {
	case err != nil:
		return nil, err
	case c.opt.checksums:
	case c.opt.noChecksums, was.hasDeclined:
		sb.ChecksumEpoch = md.ChecksumsDeclined
		return mdfile.Create(place, sb)
	case !was.wantedChecksums && c.actsAsDRBDMeta():
		return mdfile.Create(place, sb)
	}
	found, hasData, err := signature.Read(c.dev, c.dev.size)
	if err != nil {
		return nil, err
	}
	var needs uint64
	switch {
	case found.Bytes != 0:
		needs = found.Bytes
	case found.Known, hasData && !c.opt.checksums:
		needs = cmp.Or(was.size.Bytes(), was.limit.Bytes(), c.dev.size)
	}
	if !c.opt.checksums {
		needs = max(needs, was.size.Bytes())
	}
	isBlank := !hasData && was.size == 0 && sb.Flags&md.Consistent == 0
	f, err := mdfile.CreateWithChecksums(place, sb, unit.SectorsOf(needs), isBlank, rand.Uint64())
	if err == nil && f.Super.ChecksumEpoch == md.ChecksumsWanted {
		fmt.Fprintf(c.stderr, "%s may have data in the room that checksums need. It gets them when it has grown, or when its volume turns out to be smaller.\n", c.device)
	}
	return f, err
}
