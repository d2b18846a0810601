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

// checkSumsPossible refuses --checksums for meta data that cannot have any.
func (c *call) checkSumsPossible() error {
	if isInternal := c.placement == md.Internal || c.placement == md.FlexInternal; !c.opt.checksums || isInternal && c.version == md.V09 {
		return nil
	}
	return fail(exitBadInput, refusal.Because("only a disk with internal meta data of the format v09 can have checksums").
		Then("Leave --checksums out, or write 'meta-disk internal;' in the configuration."))
}

// createWithSumsIfAsked writes fresh meta data. Data that the disk seems to hold keep all their room, so it may have to go
// without checksums.
func (c *call) createWithSumsIfAsked(place mdfile.Place, sb md.Superblock) (*mdfile.File, error) {
	if !c.opt.checksums {
		return mdfile.Create(place, sb)
	}
	found, hasData, err := signature.Read(c.dev, c.dev.size)
	if err != nil {
		return nil, err
	}
	var needs uint64
	if hasData && found.Known {
		needs = cmp.Or(found.Bytes, c.dev.size)
	}
	isBlank := !hasData && sb.Flags&md.Consistent == 0
	f, err := mdfile.CreateWithSums(place, sb, unit.SectorsOf(needs), isBlank, rand.Uint64())
	if err == nil && !f.Super.Seal.IsDrawn() {
		fmt.Fprintf(c.stderr, "%s has no room for checksums beside its data. It gets them when it has grown.\n", c.device)
	}
	return f, err
}
