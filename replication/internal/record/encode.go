package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// This file has the bytes of reports and votes. All numbers are big-endian. Both begin with the fields that
// every version knows, and have those about two Primaries behind them.

// ReportSize is the size of a P_VOTE. A receiver ignores the zeroes at its end.
const ReportSize = 272

// ReportSizeWithoutPair is how much of that an older urbd knows. It sends zeroes in the rest.
const ReportSizeWithoutPair = 249

// fields returns the fields of a record that every version knows, in their order.
func (r *Record) fields() []any {
	return []any{&r.Lineage, (*uint64)(&r.Term), &r.Number, &r.Primary, &r.Gen, &r.Next, (*uint64)(&r.Voters), &r.Identities}
}

func (r *Record) pairFields() []any { return []any{(*uint8)(&r.Pairing), &r.Second} }

// packet is what a P_VOTE has beside the report.
type packet struct {
	serial uint64

	// endedForOlder stands where an older urbd reads Report.Ended. Such a node would take a record of two
	// Primaries for a record of one, so it is told that the lineage of that record has ended.
	endedForOlder uint64
	flags         uint8 // The lowest bit says that the sender knows of two Primaries, and Report.flags follow.
}

func (r *Report) flags() [6]*bool {
	return [...]*bool{&r.Stays, &r.Joins, &r.IsSecond, &r.Counts, &r.Consent.Stable, &r.Consent.NoData}
}

func (r *Report) fields(p *packet) []any {
	return slices.Concat(
		[]any{&p.serial, (*uint32)(&r.Identity), (*uint64)(&r.Promised), (*uint64)(&r.Kept), (*uint64)(&r.Has.Term), &r.Has.Number, &p.endedForOlder},
		r.Newest.fields(),
		[]any{(*uint64)(&r.Claims), &r.Serves, &r.Loyal, &r.Free, &r.Broken, &r.Ask, &r.Grant, (*uint64)(&r.Mesh)},
		r.Newest.pairFields(),
		[]any{&p.flags, &r.Ended, &r.Consent.Fresh})
}

func appendFields(b []byte, fields []any) []byte {
	for _, field := range fields {
		var err error
		if b, err = binary.Append(b, binary.BigEndian, field); err != nil {
			panic("record: " + err.Error())
		}
	}
	return b
}

// readFields fills the fields from b, which must be long enough, and returns the rest.
func readFields(b []byte, fields []any) []byte {
	for _, field := range fields {
		size, err := binary.Decode(b, binary.BigEndian, field)
		if err != nil {
			panic("record: " + err.Error())
		}
		b = b[size:]
	}
	return b
}

// Encode returns the body of a P_VOTE. Of two reports the one with the higher serial number is the later one.
func (r *Report) Encode(serial uint64) []byte {
	p := packet{serial: serial, endedForOlder: r.Ended, flags: 1}
	if r.Newest.Pairing == Together {
		p.endedForOlder = r.Newest.Lineage
	}
	for i, flag := range r.flags() {
		if *flag {
			p.flags |= 2 << i
		}
	}
	return appendFields(make([]byte, 0, ReportSize), r.fields(&p))[:ReportSize]
}

// DecodeReport reads the body of a P_VOTE.
func DecodeReport(b []byte) (r Report, serial uint64, err error) {
	if len(b) < ReportSize {
		return r, 0, fmt.Errorf("it has %d bytes, and needs %d", len(b), ReportSize)
	}
	var p packet
	readFields(b, r.fields(&p))
	for i, flag := range r.flags() {
		*flag = p.flags&(2<<i) != 0
	}
	if r.IsOlder = p.flags&1 == 0; r.IsOlder {
		r.Ended = p.endedForOlder
	}
	return r, p.serial, r.Newest.check()
}

// A vote has the first size while its record has one Primary, so an older urbd can read it. It has the
// second while the record names two, and an older urbd then counts it as lost.
const (
	voteSize         = 193
	voteSizeWithPair = voteSize + 2
)

func (v *Vote) fields() []any {
	return append([]any{(*uint32)(&v.Identity), (*uint64)(&v.Promised), &v.Ended}, v.Record.fields()...)
}

// Encode returns the bytes that stand for the vote on stable storage.
func (v *Vote) Encode() []byte {
	b := appendFields(nil, v.fields())
	if v.Record.Pairing != Alone {
		b = appendFields(b, v.Record.pairFields())
	}
	return b
}

// DecodeVote reads them. It returns the zero Vote with any error.
func DecodeVote(b []byte) (Vote, error) {
	var v Vote
	if len(b) != voteSize && len(b) != voteSizeWithPair {
		return Vote{}, fmt.Errorf("it has %d bytes, and needs %d or %d", len(b), voteSize, voteSizeWithPair)
	}
	if rest := readFields(b, v.fields()); len(rest) > 0 {
		readFields(rest, v.Record.pairFields())
	}
	if v.Identity == 0 || v.Record.Term > v.Promised {
		return Vote{}, errors.New("its identity is missing, or its record is of a term that it has not promised")
	}
	if err := v.Record.check(); err != nil {
		return Vote{}, err
	}
	return v, nil
}

// check finds what no owner ever proposes.
func (r *Record) check() error {
	switch {
	case *r == Record{}:
	case !r.Exists() || r.Term == 0 || r.Gen == 0:
		return errors.New("its record lacks a lineage, a term or a generation")
	case r.Voters == 0 || r.Voters>>maxNodes != 0 || r.Primary > Nobody:
		return fmt.Errorf("its record has the voters %b and the Primary %d", r.Voters, r.Primary)
	case r.Pairing > Apart || r.Second >= maxNodes || r.Pairing != Alone && (r.Second == r.Primary || r.Primary == Nobody):
		return fmt.Errorf("its record has the Primary %d, and the second Primary %d in the state %d", r.Primary, r.Second, r.Pairing)
	}
	return nil
}
