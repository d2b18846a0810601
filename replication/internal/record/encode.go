package record

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// This file encodes and decodes the two things that leave memory: a Report, which is sent to a peer as the packet
// P_VOTE, and a Vote, which is stored in a file. All numbers are big-endian. In both, the fields about two Primaries
// come after the others.

// ReportSize is the size of a P_VOTE.
const ReportSize = 312

// coder encodes or decodes fields, one after the other, so that one list of fields serves both directions.
// left is the part of the buffer that it has not used yet, and reads is true if it decodes.
type coder struct {
	left  []byte
	reads bool
}

func (c *coder) u64(v *uint64) {
	if c.reads {
		*v = binary.BigEndian.Uint64(c.left)
	} else {
		binary.BigEndian.PutUint64(c.left, *v)
	}
	c.left = c.left[8:]
}

func (c *coder) u32(v *uint32) {
	if c.reads {
		*v = binary.BigEndian.Uint32(c.left)
	} else {
		binary.BigEndian.PutUint32(c.left, *v)
	}
	c.left = c.left[4:]
}

func (c *coder) u8(v *uint8) {
	if c.reads {
		*v = c.left[0]
	} else {
		c.left[0] = *v
	}
	c.left = c.left[1:]
}

// flag takes a whole byte. The bytes that it writes to must be zeroes.
func (c *coder) flag(v *bool) {
	if c.reads {
		*v = c.left[0] != 0
	} else if *v {
		c.left[0] = 1
	}
	c.left = c.left[1:]
}

// code encodes or decodes the fields of a record, except for those about two Primaries.
func (r *Record) code(c *coder) {
	c.u64(&r.Incarnation)
	r.Position.code(c)
	c.u8(&r.Primary)
	c.u64(&r.Gen)
	c.u64(&r.Next)
	c.u64((*uint64)(&r.Voters))
	r.codeIdentities(c)
}

func (p *Position) code(c *coder) {
	c.u64((*uint64)(&p.Term))
	c.u32(&p.Number)
}

func (r *Record) codePair(c *coder) {
	c.u8((*uint8)(&r.Pairing))
	c.u8(&r.Second)
}

// packet is what a P_VOTE has beside the report.
type packet struct {
	serial   uint64
	reserved uint64 // It is sent as zero, and ignored.
	flags    uint8  // It has alwaysSet, and Report.flags in the bits above that.
}

// alwaysSet is the lowest bit of packet.flags. Every release that sends a P_VOTE sets it.
const alwaysSet = 1

func (r *Report) flags() [7]*bool {
	return [...]*bool{&r.Stays, &r.Joins, &r.IsSecond, &r.Counts, &r.Consent.Stable, &r.Consent.NoData, &r.StartsOver}
}

func (r *Report) code(c *coder, p *packet) {
	c.u64(&p.serial)
	c.u32((*uint32)(&r.Identity))
	c.u64((*uint64)(&r.Promised))
	c.u64((*uint64)(&r.StoredPromise))
	r.StoredRecord.code(c)
	c.u64(&p.reserved)
	r.Newest.code(c)
	c.u64((*uint64)(&r.Claims))
	c.flag(&r.Serves)
	c.flag(&r.Loyal)
	c.flag(&r.Free)
	c.flag(&r.Broken)
	c.u32(&r.Ask)
	c.u32(&r.Grant)
	c.u64((*uint64)(&r.Mesh))

	r.Newest.codePair(c)
	c.u8(&p.flags)
	c.u64(&r.Ended)
	c.u64(&r.Consent.Fresh)
	c.u32(&r.Consent.Misses)

	c.u64(&r.VoteCounts.Latest)
	c.u64(&r.VoteCounts.LeapFrom)
	c.u64(&r.VoteCounts.LeapTo)
	c.u32((*uint32)(&r.Seen.Identity))
	c.u64(&r.Seen.Count)
	c.u32(&r.Ticks)
}

// Encode returns the body of a P_VOTE. Of two reports the one with the higher serial number is the later one.
func (r *Report) Encode(serial uint64) []byte {
	p := packet{serial: serial, flags: alwaysSet}
	for i, flag := range r.flags() {
		if *flag {
			p.flags |= 2 << i
		}
	}
	b := make([]byte, ReportSize)
	r.code(&coder{left: b}, &p)
	return b
}

// DecodeReport reads the body of a P_VOTE.
func DecodeReport(b []byte) (r Report, serial uint64, err error) {
	if len(b) < ReportSize {
		return r, 0, fmt.Errorf("it has %d bytes, and needs %d", len(b), ReportSize)
	}
	var p packet
	r.code(&coder{left: b, reads: true}, &p)
	for i, flag := range r.flags() {
		*flag = p.flags&(2<<i) != 0
	}
	if p.flags&alwaysSet == 0 {
		return r, p.serial, errors.New("it lacks the fields about two Primaries")
	}
	return r, p.serial, r.Newest.check()
}

// A vote has the first size while its record has one Primary, and the second while the record names two. Vote.Disk
// follows unless it is zero. The file of a vote has a place of its own for those bytes (internal/ondisk/votes).
const (
	voteSize         = 193
	voteSizeWithPair = voteSize + 2
	diskSize         = 16
)

func (d *Disk) code(c *coder) {
	c.u64(&d.Gen)
	for _, set := range [...]*nodes.Set{&d.Among, &d.Apart} {
		bits := uint32(*set)
		c.u32(&bits)
		*set = nodes.Set(bits)
	}
}

func (v *Vote) code(c *coder) {
	c.u32((*uint32)(&v.Identity))
	c.u64((*uint64)(&v.Promised))
	c.u64(&v.Ended)
	v.Record.code(c)
	if len(c.left) > 0 {
		v.Record.codePair(c)
	}
}

// Encode returns the bytes that stand for the vote on stable storage.
func (v *Vote) Encode() []byte {
	size := voteSize
	if v.Record.Pairing != Alone {
		size = voteSizeWithPair
	}
	b := make([]byte, size+diskSize)
	v.code(&coder{left: b[:size]})
	if v.Disk == (Disk{}) {
		return b[:size]
	}
	v.Disk.code(&coder{left: b[size:]})
	return b
}

// DecodeVote is the inverse of Vote.Encode. It returns the zero Vote with any error.
func DecodeVote(b []byte) (Vote, error) {
	var v Vote
	if size := len(b) - diskSize; size == voteSize || size == voteSizeWithPair {
		v.Disk.code(&coder{left: b[size:], reads: true})
		b = b[:size]
	}
	if len(b) != voteSize && len(b) != voteSizeWithPair {
		return Vote{}, fmt.Errorf("it has %d bytes, and needs %d or %d", len(b), voteSize, voteSizeWithPair)
	}
	v.code(&coder{left: b, reads: true})
	if v.Identity == 0 || v.Record.Term > v.Promised {
		return Vote{}, errors.New("its identity is missing, or its record is of a term that it has not promised")
	}
	if err := v.Record.check(); err != nil {
		return Vote{}, err
	}
	return v, nil
}

// check returns an error for a record that no owner would propose.
func (r *Record) check() error {
	switch s := &r.StandIn; {
	case *r == Record{}:
	case !r.Exists() || r.Term == 0 || r.Gen == 0:
		return errors.New("its record lacks an incarnation, a term or a generation")
	case r.Voters == 0 || r.Voters>>maxNodes != 0 || r.Primary > Nobody:
		return fmt.Errorf("its record has the voters %b and the Primary %d", r.Voters, r.Primary)
	case s.exists() && (count(r.Voters) != 2 || s.Node >= maxNodes || s.For >= maxNodes || r.Voters.Has(int(s.Node)) || !r.Voters.Has(int(s.For))):
		return fmt.Errorf("its record has the voters %b, and node %d stands in for node %d", r.Voters, s.Node, s.For)
	case r.Pairing > Apart || r.Second >= maxNodes || r.Pairing != Alone && (r.Second == r.Primary || r.Primary == Nobody):
		return fmt.Errorf("its record has the Primary %d, and the second Primary %d in the state %d", r.Primary, r.Second, r.Pairing)
	}
	return nil
}
