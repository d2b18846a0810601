package record

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// voteWithStandIn returns a vote whose record has two voters, and a stand-in for the second of them.
func voteWithStandIn(stays, other, standIn int) Vote {
	r := Record{Incarnation: 3, Position: Position{0x1_0000_0004, 5}, Primary: uint8(stays), Gen: 6, Voters: nodes.Of(stays) | nodes.Of(other),
		StandIn: StandIn{Node: uint8(standIn), For: uint8(other), Identity: 0xFFFF_000D}}
	r.Identities[stays], r.Identities[other] = 9, 11
	return Vote{Identity: 9, Promised: r.Term, Record: r}
}

// fieldsOf returns the fields of a stored vote, without an eye for the stand-in among them.
func fieldsOf(t *testing.T, stored []byte) (v releasedVote) {
	t.Helper()
	if n, err := binary.Decode(stored, binary.BigEndian, &v); err != nil || n != len(stored) {
		t.Fatalf("the fields have %d of the vote's %d bytes: %v", n, len(stored), err)
	}
	return v
}

func TestStandIn_StoredForm(t *testing.T) {
	vote := voteWithStandIn(0, 2, 1)
	r := &vote.Record
	words := [maxNodes]Identity{0: 9, 1: 0xFFFF_000D, 2: 11, 3: 1<<8 | 2, 4: 1, 5: 4, 6: 5}
	want := bytesOf(t, releasedVote{9, r.Term, 0, releasedRecord{r.Incarnation, r.Position, r.Primary, r.Gen, r.Next, r.Voters, words}})
	if got := vote.Encode(); !bytes.Equal(got, want) {
		t.Errorf("the vote is stored as\n%x, want\n%x", got, want)
	}
}

// Wherever the voters lie, they keep their places, and the stand-in is stored and sent beside them.
func TestStandIn_AnyNodeIDs(t *testing.T) {
	for stays := range maxNodes {
		for other := range maxNodes {
			for _, standIn := range []int{0, 1, 2, 7, maxNodes - 1} {
				if stays == other || standIn == stays || standIn == other {
					continue
				}
				vote := voteWithStandIn(stays, other, standIn)
				old := fieldsOf(t, vote.Encode())
				if r := &old.Record; r.Voters != vote.Record.Voters || r.Identities[stays] != 9 || r.Identities[other] != 11 {
					t.Fatalf("%v is stored as %+v", &vote.Record, r)
				}
				if got, err := DecodeVote(bytesOf(t, old)); got != vote || err != nil {
					t.Fatalf("%v is read as %v: %v", &vote.Record, &got.Record, err)
				}
				report := Report{Identity: 9, Newest: vote.Record}
				if got, _, err := DecodeReport(report.Encode(1)); got != report || err != nil {
					t.Fatalf("%v arrives as %v: %v", &vote.Record, &got.Newest, err)
				}
			}
		}
	}
}

// A vote that 0.3 has stored may have the words of a stand-in in a later record. They must not count there.
func TestStandIn_EndsWithLaterRecordOfOlderRelease(t *testing.T) {
	for name, change := range map[string]func(*releasedRecord){
		"the next number":        func(r *releasedRecord) { r.Position.Number++ },
		"another owner":          func(r *releasedRecord) { r.Position.Term++ },
		"a much later term":      func(r *releasedRecord) { r.Position.Term += 1 << 32 },
		"the stand-in is added":  func(r *releasedRecord) { r.Position.Number, r.Voters, r.Identities[1] = 6, three, 13 },
		"the voter is taken out": func(r *releasedRecord) { r.Position.Number, r.Voters, r.Identities[2] = 6, nodes.Of(0), 0 },
	} {
		vote := voteWithStandIn(0, 2, 1)
		old := fieldsOf(t, vote.Encode())
		change(&old.Record)
		old.Promised = old.Record.Position.Term
		want := Record{Incarnation: 3, Position: old.Record.Position, Gen: 6, Voters: old.Record.Voters}
		for node := range maxNodes {
			if want.Voters.Has(node) {
				want.Identities[node] = old.Record.Identities[node]
			}
		}
		if got, err := DecodeVote(bytesOf(t, old)); got.Record != want || err != nil {
			t.Errorf("%s: the record is %+v, want %+v: %v", name, got.Record, want, err)
		}
	}
}

func TestStandIn_ImpossibleOnesAreRefused(t *testing.T) {
	for name, spoil := range map[string]func(*Record){
		"it is a voter":         func(r *Record) { r.StandIn.Node = 0 },
		"it stands for nobody":  func(r *Record) { r.StandIn.For = 3 },
		"it has no node-id":     func(r *Record) { r.StandIn.Node = maxNodes },
		"there is a third vote": func(r *Record) { r.Voters |= nodes.Of(3) },
	} {
		vote := voteWithStandIn(0, 2, 1)
		spoil(&vote.Record)
		if _, err := DecodeVote(vote.Encode()); err == nil || !strings.Contains(err.Error(), "stands in") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
