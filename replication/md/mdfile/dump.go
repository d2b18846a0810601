package mdfile

import (
	"bufio"
	"fmt"
	"io"
	"strings"

	"github.com/urbd/urbd/replication/md"
)

// uncleanToken stands in the dump of unclean meta data so that it cannot be
// restored by mistake.
const uncleanToken = "This_is_an_unclean_meta_data_dump._Don't_trust_the_bitmap."

// Dump writes the meta data as text, as drbdmeta dump-md prints it. header are
// the lines of the leading comment.
//
// Dump does not refuse unclean meta data; that decision is left to the caller. It marks their dump with a token that
// no parser accepts. Mirrors meta_dump_md.
func (f *File) Dump(w io.Writer, header ...string) error {
	img, err := f.Image()
	if err != nil {
		return err
	}
	return (&dumper{img: img, layout: &f.Layout}).dump(w, header)
}

// Dump is File.Dump without the comments that only a device can answer.
func (img *Image) Dump(w io.Writer, header ...string) error {
	return (&dumper{img: img}).dump(w, header)
}

// dumper prints to a buffer, which keeps the first error until Flush.
type dumper struct {
	*bufio.Writer
	img    *Image
	layout *md.Layout // It is nil if the image is on no device.
}

func (d *dumper) dump(w io.Writer, header []string) error {
	d.Writer = bufio.NewWriterSize(w, 1<<16)
	sb := &d.img.Super
	d.printf("# DRBD meta data dump\n")
	for _, h := range header {
		d.printf("# %s\n", h)
	}
	d.printf("#\n\nversion \"%v\";\n\n", sb.Version)
	if sb.Unclean() && d.layout != nil {
		d.printf("%s\n# You should \"apply-al\" first, if you plan to restore this.\n\n", uncleanToken)
	}
	if sb.Version == md.V08 {
		d.super08()
	} else {
		d.super09()
	}
	d.bitmaps()
	return d.Flush()
}

func (d *dumper) printf(format string, args ...any) { fmt.Fprintf(d.Writer, format, args...) }

func (d *dumper) place() {
	l, sb := d.layout, &d.img.Super
	if l == nil {
		d.printf("\n")
		return
	}
	d.printf("# md_size_sect %d\n", sb.MDSize)
	d.printf("# md_offset %d\n# al_offset %d\n# bm_offset %d\n\n", l.Superblock, l.AL, l.Bitmap)
}

func (d *dumper) super09() {
	sb := &d.img.Super
	d.printf("max-peers %d;\n", sb.MaxPeers)
	d.place()
	d.printf("node-id %d;\ncurrent-uuid 0x%016X;\nflags 0x%08X;\n", sb.NodeID, sb.CurrentUUID, uint32(sb.Flags))
	if sb.Members != 0 { // Tools before DRBD 9.2 do not know this keyword.
		d.printf("members 0x%016X;\n", sb.Members)
	}
	if features := d.img.Provenance.Features; features != 0 { // Only tools that write the field know this keyword.
		d.printf("features 0x%016X;\n", features)
	}
	for n, p := range sb.Peers {
		p.Flags |= d.img.Provenance.Peers[n]
		d.printf("peer[%d] {\n    bitmap-index %d;\n    bitmap-uuid 0x%016X;\n    bitmap-dagtag 0x%016X;\n    flags 0x%08X;%s\n}\n",
			n, p.BitmapIndex, p.BitmapUUID, p.BitmapDagtag, uint32(p.Flags), peerFlagNames(p.Flags))
	}
	d.printf("history-uuids {")
	for i, u := range sb.History {
		d.printf("%s0x%016X;", separator(i, "\n        "), u)
	}
	d.printf("\n}\n")
	d.tail()
}

// separator returns the text to print before value i, so that each line has four values.
func separator(i int, line string) string {
	if i%4 == 0 {
		return line
	}
	return " "
}

var peerFlagTexts = []struct {
	flag md.PeerFlags
	name string
}{
	{md.PeerConnected, "connected"},
	{md.PeerOutdated, "<=outdated"},
	{md.PeerFencing, "fencing"},
	{md.PeerFullSync, "full-sync"},
	{md.PeerDeviceSeen, "seen"},
	{md.PeerDivergenceBitmap, "divergence"},
	{md.PeerBitmapAuthoritative, "authoritative"},
	{md.NodeExists, "exists"},
}

func peerFlagNames(f md.PeerFlags) string {
	var names []string
	for _, t := range peerFlagTexts {
		if f&t.flag != 0 {
			names = append(names, t.name)
		}
	}
	if names == nil {
		return ""
	}
	return " # " + strings.Join(names, " | ")
}

func (d *dumper) super08() {
	sb := &d.img.Super
	d.place()
	g := sb.GenOf08()
	d.printf("uuid {\n    0x%016X; 0x%016X; 0x%016X; 0x%016X;\n    flags 0x%08X;\n}\n",
		g.Current, g.Bitmap, g.History[0], g.History[1], uint32(g.Flags))
	d.tail()
}

func (d *dumper) tail() {
	sb := &d.img.Super
	if d.layout != nil {
		d.printf("# al-extents %d;\n", sb.ALExtents)
	}
	d.printf("la-size-sect %d;\nbm-byte-per-bit %d;\n", sb.EffectiveSize, sb.BytesPerBit)
	d.printf("device-uuid 0x%016X;\nla-peer-max-bio-size %d;\n", sb.DeviceUUID, sb.PeerMaxBioSize)
	d.printf("al-stripes %d;\nal-stripe-size-4k %d;\n", sb.Ring.Stripes, sb.Ring.StripeBlocks)
	d.printf("# bm-bytes %d;\n", bitmapBytesOf(sb))
}

// bitmaps prints all slots. As in drbdmeta, version 8 is printed and counted with the padding of its last page.
func (d *dumper) bitmaps() {
	sb := &d.img.Super
	if sb.Version == md.V08 {
		words := bitmapBytesOf(sb) / 8
		d.printf("bm {\n")
		d.bitmap(d.img.Bitmaps[0], words)
		d.printf("}\n# bits-set %d;\n", d.img.Bitmaps[0].count(words*64))
		return
	}
	for s, slot := range d.img.Bitmaps {
		d.printf("bitmap[%d] {\n", s)
		d.bitmap(slot, wordsFor(uint64(sb.Bits())))
		d.printf("}\n# bits-set[%d] %d;\n", s, d.img.Marked(s))
	}
}

// bitmap prints the first words of a slot, four to a line. Two or more consecutive lines of only zeroes, or of only ones,
// are printed as one word with a repeat count.
func (d *dumper) bitmap(slot Slot, words uint64) {
	p := wordPrinter{d: d}
	for _, run := range slot.first(words) {
		for range run.Count {
			p.add(run.Word)
		}
	}
	p.flushRun()
	p.flushLine()
}

// wordPrinter turns words into lines.
type wordPrinter struct {
	d    *dumper
	next uint64 // number of the first word that is not printed yet
	fill uint64 // value of the run
	run  uint64 // number of words in the run, always a multiple of four
	line [4]uint64
	n    int // words in line
}

func (p *wordPrinter) add(v uint64) {
	p.line[p.n] = v
	p.n++
	if p.n < len(p.line) {
		return
	}
	if l := p.line; l[0] == l[1] && l[1] == l[2] && l[2] == l[3] && (v == 0 || v == ^uint64(0)) {
		if p.run > 0 && v != p.fill {
			p.flushRun()
		}
		p.fill, p.run, p.n = v, p.run+4, 0
		return
	}
	p.flushRun()
	p.flushLine()
}

func (p *wordPrinter) flushRun() {
	switch {
	case p.run == 0:
		return
	case p.run == 4: // a single line is printed as it is
		p.comment()
		p.d.printf("    0x%016X; 0x%016X; 0x%016X; 0x%016X;\n", p.fill, p.fill, p.fill, p.fill)
	default:
		p.comment()
		p.d.printf("    %d times 0x%016X;\n", p.run, p.fill)
	}
	p.next += p.run
	p.run = 0
}

func (p *wordPrinter) flushLine() {
	if p.n == 0 {
		return
	}
	p.comment()
	p.d.printf("   ")
	for _, v := range p.line[:p.n] {
		p.d.printf(" 0x%016X;", v)
	}
	p.d.printf("\n")
	p.next += uint64(p.n)
	p.n = 0
}

// comment prints the position on the device before some of the lines. drbdmeta wrongly multiplies that position by
// the number of slots. We do the same, so that the dumps of both tools can be compared.
func (p *wordPrinter) comment() {
	if at := p.next * uint64(p.d.img.Super.MaxPeers); at%32 == 0 {
		p.d.printf("   # at %dkB\n", at*64*uint64(p.d.img.Super.BytesPerBit)/1024)
	}
}
