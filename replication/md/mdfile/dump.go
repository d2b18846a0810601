package mdfile

import (
	"bufio"
	"fmt"
	"io"
	"math/bits"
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
	d := dumper{Writer: bufio.NewWriterSize(w, 1<<16), f: f}
	d.printf("# DRBD meta data dump\n")
	for _, h := range header {
		d.printf("# %s\n", h)
	}
	d.printf("#\n\nversion \"%v\";\n\n", f.Super.Version)
	if f.Super.Unclean() {
		d.printf("%s\n# You should \"apply-al\" first, if you plan to restore this.\n\n", uncleanToken)
	}
	if f.Super.Version == md.V08 {
		d.super08()
	} else {
		d.super09()
	}
	if err := d.bitmaps(); err != nil {
		return err
	}
	return d.Flush()
}

// dumper prints to a buffer, which keeps the first error until Flush.
type dumper struct {
	*bufio.Writer
	f       *File
	bitsSet uint64 // The number of set bits in the slot that was printed last.
}

func (d *dumper) printf(format string, args ...any) { fmt.Fprintf(d.Writer, format, args...) }

func (d *dumper) place() {
	l, sb := d.f.Layout, &d.f.Super
	d.printf("# md_size_sect %d\n", sb.MDSize)
	d.printf("# md_offset %d\n# al_offset %d\n# bm_offset %d\n\n", l.Superblock, l.AL, l.Bitmap)
}

func (d *dumper) super09() {
	sb := &d.f.Super
	d.printf("max-peers %d;\n", sb.MaxPeers)
	d.place()
	d.printf("node-id %d;\ncurrent-uuid 0x%016X;\nflags 0x%08X;\n", sb.NodeID, sb.CurrentUUID, uint32(sb.Flags))
	if sb.Members != 0 { // Tools before DRBD 9.2 do not know this keyword.
		d.printf("members 0x%016X;\n", sb.Members)
	}
	for n, p := range sb.Peers {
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
	sb := &d.f.Super
	d.place()
	g := sb.GenOf08()
	d.printf("uuid {\n    0x%016X; 0x%016X; 0x%016X; 0x%016X;\n    flags 0x%08X;\n}\n",
		g.Current, g.Bitmap, g.History[0], g.History[1], uint32(g.Flags))
	d.tail()
}

func (d *dumper) tail() {
	sb := &d.f.Super
	d.printf("# al-extents %d;\nla-size-sect %d;\nbm-byte-per-bit %d;\n", sb.ALExtents, sb.EffectiveSize, sb.BytesPerBit)
	d.printf("device-uuid 0x%016X;\nla-peer-max-bio-size %d;\n", sb.DeviceUUID, sb.PeerMaxBioSize)
	d.printf("al-stripes %d;\nal-stripe-size-4k %d;\n", sb.Ring.Stripes, sb.Ring.StripeBlocks)
	d.printf("# bm-bytes %d;\n", d.f.bitmapBytes())
}

// bitmaps prints all slots. As in drbdmeta, the line "bits-set" counts only the last slot.
func (d *dumper) bitmaps() error {
	for slot := range int(d.f.Super.MaxPeers) {
		if d.f.Super.Version == md.V08 {
			d.printf("bm {\n")
		} else {
			d.printf("bitmap[%d] {\n", slot)
		}
		if err := d.bitmap(d.f.words(slot)); err != nil {
			return err
		}
		d.printf("}\n")
	}
	d.printf("# bits-set %d;\n", d.bitsSet)
	return nil
}

// bitmap prints the words of a slot, four to a line. Two or more consecutive lines of only zeroes, or of only ones,
// are printed as one word with a repeat count.
func (d *dumper) bitmap(w *words) error {
	p := wordPrinter{d: d, w: w}
	d.bitsSet = 0
	for i := uint64(0); i < w.n; i++ {
		v, err := w.at(i)
		if err != nil {
			return err
		}
		d.bitsSet += uint64(bits.OnesCount64(v))
		p.add(v)
	}
	p.flushRun()
	p.flushLine()
	return nil
}

// wordPrinter turns words into lines.
type wordPrinter struct {
	d    *dumper
	w    *words
	next uint64 // number of the first word that is not printed yet
	fill uint64 // value of the run
	run  uint64 // number of words in the run, always a multiple of four
	line [4]uint64
	n    int // words in line
}

func (p *wordPrinter) add(v uint64) {
	p.line[p.n] = v
	if p.n++; p.n < len(p.line) {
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
	if at := p.next * p.w.slots; at%32 == 0 {
		p.d.printf("   # at %dkB\n", at*64*uint64(p.d.f.Super.BytesPerBit)/1024)
	}
}
