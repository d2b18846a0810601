package record

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// This file has the bytes of reports and votes. All numbers are big-endian, in the order of the fields.

// ReportSize is the size of a P_VOTE: a serial number of 8 bytes, a Report, and zeroes that a receiver ignores.
const ReportSize = 272

// Encode returns the body of a P_VOTE. Of two reports the one with the higher serial number is the later one.
func (r *Report) Encode(serial uint64) []byte {
	b := make([]byte, ReportSize)
	binary.BigEndian.PutUint64(b, serial)
	if _, err := binary.Encode(b[8:], binary.BigEndian, r); err != nil {
		panic("record: " + err.Error())
	}
	return b
}

// DecodeReport reads the body of a P_VOTE.
func DecodeReport(b []byte) (r Report, serial uint64, err error) {
	if len(b) < ReportSize {
		return r, 0, fmt.Errorf("it has %d bytes, and needs %d", len(b), ReportSize)
	}
	if _, err := binary.Decode(b[8:], binary.BigEndian, &r); err != nil {
		return r, 0, err
	}
	return r, binary.BigEndian.Uint64(b), r.Newest.check()
}

// Encode returns the bytes that stand for the vote on stable storage.
func (v *Vote) Encode() []byte {
	b, err := binary.Append(nil, binary.BigEndian, v)
	if err != nil {
		panic("record: " + err.Error())
	}
	return b
}

// DecodeVote reads them. It returns the zero Vote with any error.
func DecodeVote(b []byte) (Vote, error) {
	var v Vote
	if _, err := binary.Decode(b, binary.BigEndian, &v); err != nil || len(b) != binary.Size(&v) {
		return Vote{}, fmt.Errorf("it has %d bytes, and needs %d", len(b), binary.Size(&v))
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
	}
	return nil
}
