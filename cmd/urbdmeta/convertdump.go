package main

import (
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// convertDump prints a dump as version 8, or with bits of another size. Unlike a conversion on the device, it keeps
// which blocks are marked.
func (c *call) convertDump() error {
	if len(c.args) == 0 {
		return fail(exitUsage, refusal.Because("convert-dump needs the dump to convert as an argument").Then("Name the file, or write - for standard input."))
	}
	resamples := c.opt.given["bitmap-block-size"]
	if resamples && c.version == md.V08 {
		return fail(exitBadInput, refusal.Because("bitmap-block-size not supported with 'v08'").Then("Leave --bitmap-block-size out."))
	}
	img, err := c.readDump()
	if err != nil {
		return err
	}
	switch from := img.Super.Version; {
	case from == md.V08 && c.version == md.V09:
		return fail(exitBadInput, refusal.Because("Refusing to convert a 'v08' dump to 'v09'.").
			Then("Restore the dump as v08, and let create-md convert the meta data. That keeps the bitmap."))
	case from != c.version:
		err = c.convertImageToV08(img)
	case c.namesSlots():
		err = refuseNeedlessChoice()
	case resamples || from == md.V08:
		img.Resample(uint32(c.opt.bitmapBlock))
	}
	if err != nil {
		return err
	}
	return img.Dump(c.stdout, c.dumpHeader()...)
}

func (c *call) convertImageToV08(img *mdfile.Image) error {
	if err := img.Super.CheckFields(); err != nil {
		return refuseInvalidDump(err)
	}
	slot, err := c.slotForV08(&img.Super, "dump")
	if err != nil {
		return err
	}
	if isMarked := c.describeKeptSlot(img, slot); isMarked && slot < 0 {
		return fail(exitBadInput, refusal.Because("Blocks are marked, and no peer owns a bitmap slot, so --bitmap-slots has to say which slot counts.\nConversion refused.").
			Then("The lines 'bits-set' of the dump show which slots mark blocks."))
	}
	return adviseOnLoss(img.ToV08(max(slot, 0), c.opt.force))
}
