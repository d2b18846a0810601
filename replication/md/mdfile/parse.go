package mdfile

import (
	"fmt"
	"io"
	"math"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

// Parse reads a dump that Dump or drbdmeta dump-md has written. It returns a *ParseError if the text is malformed, and an
// *md.Error if it has a feature that urbd does not know.
func Parse(r io.Reader) (img *Image, err error) {
	p := &parser{s: newScanner(r)}
	defer func() {
		switch e := recover().(type) {
		case nil:
		case failure:
			img, err = nil, e.error
		default:
			panic(e)
		}
	}()
	p.advance()
	p.image()
	if p.img.Provenance, err = p.img.Super.AdmitDumped(p.features, p.bookmarkFlags); err != nil {
		return nil, err
	}
	return &p.img, nil
}

// failure carries an error out of the recursive descent.
type failure struct{ error }

// parser parses a dump with one token of lookahead.
type parser struct {
	s    *scanner
	tok  token
	line int // The line number of tok.
	img  Image

	// Later versions of drbdmeta print these two.
	features      uint64
	bookmarkFlags md.BookmarkFlags
}

func (p *parser) advance() {
	t, err := p.s.next()
	if err != nil {
		panic(failure{fmt.Errorf("reading the dump: %w", err)})
	}
	p.tok, p.line = t, p.s.line
}

func (p *parser) fail(format string, args ...any) {
	panic(failure{&ParseError{Line: p.line, Reason: fmt.Sprintf(format, args...)}})
}

// expected aborts the parse with an error that says what was expected and what was found instead.
func (p *parser) expected(what string) {
	e := &ParseError{Line: p.line, Reason: what + " expected"}
	switch t := p.tok; t.kind {
	case end:
		e.Reason += ", but end of file encountered"
	case badChar:
		e.Reason += fmt.Sprintf("; got invalid input character '\\x%02x' [%s]", t.value, t.text)
	case badHex:
		e.Note = "invalid hex number (only 8 or 16 hex digits accepted): " + t.text
	case number, hex32, hex64:
		e.Reason += ", not some number"
	case word:
		if !keywords[t.text] {
			e.Note = "unknown token: " + t.text
			break
		}
		e.Reason += ", not '" + t.text + "'"
	default:
		e.Reason += ", not '" + t.text + "'"
	}
	panic(failure{e})
}

var keywords = map[string]bool{
	"version": true, "max-peers": true, "node-id": true, "current-uuid": true, "flags": true, "members": true,
	"peer": true, "bitmap-index": true, "bitmap-uuid": true, "bitmap-dagtag": true, "history-uuids": true,
	"uuid": true, "la-size-sect": true, "bm-byte-per-bit": true, "device-uuid": true, "la-peer-max-bio-size": true,
	"al-stripes": true, "al-stripe-size-4k": true, "bitmap": true, "bm": true, "times": true,
	"features": true, "cbt-bookmark": true, "id": true, "since": true,
}

func (p *parser) keyword(w string) {
	if p.tok.kind != word || p.tok.text != w {
		p.expected("keyword '" + w + "'")
	}
	p.advance()
}

// isKeyword reports whether the current token is the keyword w, and consumes the token if so.
func (p *parser) isKeyword(w string) bool {
	if p.tok.kind != word || p.tok.text != w {
		return false
	}
	p.advance()
	return true
}

var punctNames = map[string]string{
	"{": "opening brace ({)", "}": "closing brace (})", "[": "opening bracket ([)", "]": "closing bracket (])", ";": "semicolon (;)",
}

func (p *parser) punct(c string) {
	if !p.is(c) {
		p.expected(punctNames[c])
	}
	p.advance()
}

func (p *parser) is(c string) bool { return p.tok.kind == punct && p.tok.text == c }

func (p *parser) take(k kind, what string) uint64 {
	if p.tok.kind != k {
		p.expected(what)
	}
	v := p.tok.value
	p.advance()
	return v
}

func (p *parser) number() uint64 { return p.take(number, "number ([0-9], up to 20 digits)") }
func (p *parser) hex64() uint64  { return p.take(hex64, "a 16-digit hex number") }
func (p *parser) hex32() uint32  { return uint32(p.take(hex32, "an 8-digit hex number")) }

// within reads a number that has to lie in lo..hi.
func (p *parser) within(what string, lo, hi int64) int64 {
	line := p.line
	v := int64(p.number())
	if v < lo || v > hi {
		panic(failure{&ParseError{Line: line, Reason: fmt.Sprintf("%s %d out of range", what, v)}})
	}
	return v
}

// The next three functions read statements of the form "name VALUE;".

func (p *parser) stmtNumber(name string, lo, hi int64) int64 {
	p.keyword(name)
	v := p.within(name, lo, hi)
	p.punct(";")
	return v
}

func (p *parser) stmt64(name string) uint64 {
	p.keyword(name)
	v := p.hex64()
	p.punct(";")
	return v
}

func (p *parser) stmtFlags() uint32 {
	p.keyword("flags")
	v := p.hex32()
	p.punct(";")
	return v
}

func (p *parser) image() {
	p.keyword("version")
	version := p.tok.text
	p.take(text, `short quoted string ("..up to 20 characters, no newline..")`)
	p.punct(";")
	sb := &p.img.Super
	for n := range sb.Peers {
		sb.Peers[n].BitmapIndex = -1
	}
	switch version {
	case "v09":
		p.image09()
	case "v08":
		p.image08()
	default:
		p.fail("version \"%s\" is not supported", version)
	}
	if p.tok.kind != end {
		p.expected("end of file")
	}
}

func (p *parser) image09() {
	sb := &p.img.Super
	sb.Version = md.V09
	sb.MaxPeers = uint32(p.stmtNumber("max-peers", 1, md.MaxNodes-1))
	sb.NodeID = int32(p.stmtNumber("node-id", -1, md.MaxNodes-1))
	sb.CurrentUUID = p.stmt64("current-uuid")
	sb.Flags = md.Flags(p.stmtFlags())
	if p.isKeyword("members") {
		sb.Members = p.hex64()
		p.punct(";")
	}
	if p.isKeyword("features") {
		p.features = p.hex64()
		p.punct(";")
	}
	p.peers()
	p.keyword("history-uuids")
	p.punct("{")
	for n := range sb.History {
		sb.History[n] = p.hex64()
		p.punct(";")
	}
	p.punct("}")
	if p.isKeyword("cbt-bookmark") {
		p.bookmark()
	}
	p.common()
	for slot := range int(sb.MaxPeers) {
		p.keyword("bitmap")
		p.punct("[")
		if found := p.within("Slot", 0, md.MaxNodes-1); found != int64(slot) {
			p.fail("Expected peer slot %d but found %d", slot, found)
		}
		p.punct("]")
		p.bitmap()
	}
}

// bookmark reads the bookmark of changed block tracking, of which only the flags matter.
func (p *parser) bookmark() {
	p.punct("{")
	p.stmt64("id")
	p.stmt64("bitmap-uuid")
	p.stmt64("bitmap-dagtag")
	p.stmtNumber("since", math.MinInt64, math.MaxInt64)
	p.bookmarkFlags = md.BookmarkFlags(p.stmtFlags())
	p.stmtNumber("bitmap-index", -1, md.MaxNodes-1)
	p.punct("}")
}

// peers reads one record for each node id, in any order.
func (p *parser) peers() {
	var seen [md.MaxNodes]bool
	for range md.MaxNodes {
		p.keyword("peer")
		p.punct("[")
		n := p.within("Slot", 0, md.MaxNodes-1)
		if seen[n] {
			p.fail("Peer slot %d defined multiple times", n)
		}
		seen[n] = true
		p.punct("]")
		p.punct("{")
		p.img.Super.Peers[n] = md.Peer{
			BitmapIndex:  int32(p.stmtNumber("bitmap-index", -1, md.MaxNodes-1)),
			BitmapUUID:   p.stmt64("bitmap-uuid"),
			BitmapDagtag: p.stmt64("bitmap-dagtag"),
			Flags:        md.PeerFlags(p.stmtFlags()) &^ md.HaveBitmap,
		}
		p.punct("}")
	}
}

func (p *parser) image08() {
	sb := &p.img.Super
	sb.Version, sb.MaxPeers, sb.NodeID = md.V08, 1, -1
	sb.Peers[0].BitmapIndex = 0
	p.keyword("uuid")
	p.punct("{")
	var g md.Gen08
	for _, u := range []*uint64{&g.Current, &g.Bitmap, &g.History[0], &g.History[1]} {
		*u = p.hex64()
		p.punct(";")
	}
	g.Flags = md.Flags(p.stmtFlags())
	sb.SetGen08(g)
	p.punct("}")
	p.common()
	p.keyword("bm")
	p.bitmap()
}

func (p *parser) common() {
	sb := &p.img.Super
	sb.EffectiveSize = unit.Sector(p.stmtNumber("la-size-sect", 0, 1<<41))
	sb.BytesPerBit = uint32(p.stmtNumber("bm-byte-per-bit", 4096, 1<<20))
	if sb.BytesPerBit&(sb.BytesPerBit-1) != 0 {
		p.fail("Invalid value for bm-byte-per-bit: value must be a power-of-two multiple of 4096")
	}
	sb.DeviceUUID = p.stmt64("device-uuid")
	sb.PeerMaxBioSize = uint32(p.stmtNumber("la-peer-max-bio-size", 0, math.MaxUint32))
	sb.Ring.Stripes = uint32(p.stmtNumber("al-stripes", 1, MaxStripes))
	sb.Ring.StripeBlocks = uint32(p.stmtNumber("al-stripe-size-4k", 1, MaxStripeKB/4))
}

// bitmap reads the words of one slot.
func (p *parser) bitmap() {
	var runs Slot
	p.punct("{")
	for !p.is("}") {
		run := Run{Count: 1}
		switch p.tok.kind {
		case number:
			if p.tok.value == 0 || p.tok.text[0] == '-' {
				p.fail("repeat count %s is not positive", p.tok.text)
			}
			run.Count = p.number()
			p.keyword("times")
			run.Word = p.hex64()
		case hex64:
			run.Word = p.hex64()
		default:
			p.expected("repeat count, 16-digit hex number, or closing brace (})")
		}
		p.punct(";")
		runs = append(runs, run)
	}
	p.advance()
	p.img.Bitmaps = append(p.img.Bitmaps, runs)
}
