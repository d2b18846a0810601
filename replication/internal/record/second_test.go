package record

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// These cases show which of two Primaries goes on.
func TestProgressOfTwoPrimaries(t *testing.T) {
	const restartA = "; the daemon of a is replaced; b notices that a has gone; c notices that a has gone"
	for _, c := range []struct {
		name, steps       string
		elected, replaced nodes.Set
		pairing           Pairing
	}{
		{"both work", "", nodes.Of(0, 1), 0, Together},
		{"the owner is demoted", "; a is demoted", nodes.Of(1), 0, Alone},
		{"the second is demoted", "; b is demoted", nodes.Of(0), 0, Alone},
		{"they part", "; " + cutAB, nodes.Of(0), nodes.Of(1), Apart},
		{"the owner is cut off", "; c loses a; b loses a", nodes.Of(0, 1), 0, Apart},
		{"they meet again", "; " + cutAC + "; " + cutBC + "; " + cutAB + "; a and b connect", nodes.Of(0, 1), 0, Together},
		{"a restarted owner leaves the term to its partner", restartA + "; a and c connect", nodes.Of(1), 0, Apart},
		{"it is admitted again", restartA + "; settle bc; a and c connect; a and b connect; a lease goes by", nodes.Of(0, 1), 0, Together},
		{"it is replaced if its partner is demoted first", restartA + "; settle bc; b is demoted; a and b connect", 0, nodes.Of(0), Apart},
	} {
		w := played(twoAndOne, bothAB+c.steps+"; settle abc")
		var elected, replaced nodes.Set
		for i := range w.nodes {
			m := &w.nodes[i]
			elected, replaced = with(elected, i, m.rules.Elected()), with(replaced, i, m.wish == StayPrimary && m.rules.Replaced())
		}
		if r := w.nodes[1].rules.Newest(); elected != c.elected || replaced != c.replaced || r.Pairing != c.pairing {
			t.Errorf("%s: %b are elected and %b replaced, and b has %v", c.name, elected, replaced, r)
		}
	}
}

// Rule SecondPrimary: neither of two Primaries acts while the other has reported, but does not replicate with it yet.
func TestPartnerInTheHandshake(t *testing.T) {
	for self, partner := range []int{1, 0} {
		w := played(twoAndOne, bothAB+"; settle abc")
		rules, facts := &w.nodes[self].rules, w.facts(self)
		members := facts.Members
		facts.Members &^= nodes.Of(partner)
		rules.Step(&facts)
		if rules.Elected() {
			t.Errorf("node %d may write without its partner", self)
		}
		facts.Members = members
		rules.Step(&facts)
		if !rules.Elected() {
			t.Errorf("node %d may not write beside its partner", self)
		}
	}
}

// The record that admits b has counted without the owner's own vote. The owner's next daemon must not leave b behind.
func TestRestartedOwnerLearnsOfItsPartner(t *testing.T) {
	w := played(three, "b is to be promoted beside a Primary; b reports to a; a reports to b; a reports to c; settle bc; "+
		"b reports to a; c reports to a; a reports to b; settle bc; b becomes Primary beside a; the daemon of a is replaced; "+
		"c notices that a has gone; c loses b; a and c connect; settle ac")
	if a := &w.nodes[0].rules; a.Newest().Pairing != Together || a.NextTimer() != yieldAfterRestart {
		t.Errorf("a says %v, and has a timer at %d", a.ReportTo(2), a.NextTimer())
	}
}

// Rule Consent: a disk comes back, and meets the owner first. It becomes a voter only when the second Primary reaches
// it too.
func TestVotersLeaveTheSecondPrimaryItsMajority(t *testing.T) {
	w := played(twoAndOne, bothAC+"; "+cutAB+"; "+cutBC+"; a wants to drop the voter b; settle abc")
	w.nodes[0].spare = 0
	for _, c := range []struct {
		step   string
		voters nodes.Set
	}{{"a and b connect", nodes.Of(0)}, {"b and c connect", three}} {
		w.play(c.step)
		w.quiesce(three)
		if r := w.nodes[2].rules.Newest(); r.Voters != c.voters {
			t.Errorf("after %q the second Primary has %v", c.step, r)
		}
	}
}

// Rule Consent: node 0 owns the term and reaches all five nodes. Node 1 is the second Primary, and misses some of them.
func TestChoiceOfAVoterBesideASecondPrimary(t *testing.T) {
	const all nodes.Set = 0b11111
	for _, c := range []struct {
		name                   string
		misses, lost, unstored nodes.Set
		want                   int
	}{
		{name: "the first new disk is added", misses: 0b00100, want: 3},
		{name: "a new disk that the second needs and misses is passed over", misses: 0b01100, want: 4},
		{name: "no disk is added while the second misses both", misses: 0b11100, want: Nobody},
		{name: "the second may miss a disk that it does not need", misses: 0b01000, want: 3},
		{name: "a lost vote does not count for the second", misses: 0b01000, lost: 0b00100, want: 4},
		{name: "a vote that cannot be stored does not count either", misses: 0b01000, unstored: 0b00100, want: 4},
	} {
		n := Node{vote: Vote{Identity: 1}, newest: Record{Voters: three, Identities: [maxNodes]Identity{1, 2, 3}}}
		n.peers = peers{heard: all &^ nodes.Of(0), broken: c.unstored, identities: [maxNodes]Identity{0, 2, 3, 4, 5}}
		c.lost.Each(func(node int) { n.peers.identities[node] = 99 })
		n.pair.theirs.Misses = uint32(c.misses)
		got, due := n.voterToChange(&Facts{Wish: StayPrimary, Members: n.peers.heard, Disks: all})
		if !due {
			got = Nobody
		}
		if got != c.want {
			t.Errorf("%s: the owner chooses node %d, want %d", c.name, got, c.want)
		}
	}
}

// Both Primaries have lost power, and one of them its vote. The other repairs the voters as a Secondary.
func TestFormerPrimaryMaintainsTheVoters(t *testing.T) {
	w := played(twoAndOne, bothAB+"; a loses power; b loses its vote; c notices that a has gone; c notices that b has gone; "+
		"a and b connect; a and c connect; b and c connect; a lease goes by; a looks after the voters; settle abc")
	if a := &w.nodes[0].rules; a.Present(three) != three {
		t.Errorf("a says %v", a.ReportTo(1))
	}
}

// These are the released layouts, which binary.Append turns into the bytes that a release stores and sends.
type (
	releasedRecord struct {
		Incarnation uint64
		Position    Position
		Primary     uint8
		Gen, Next   uint64
		Voters      nodes.Set
		Identities  [maxNodes]Identity
	}
	releasedVote struct {
		Identity Identity
		Promised Term
		Ended    uint64
		Record   releasedRecord
	}
	releasedReport struct {
		Serial                      uint64
		Identity                    Identity
		Promised, StoredPromise     Term
		Has                         Position
		Reserved                    uint64
		Newest                      releasedRecord
		Claims                      Term
		Serves, Loyal, Free, Broken bool
		Ask, Grant                  uint32
		Mesh                        nodes.Set
		Pairing, Second, Flags      uint8
		Ended, Fresh                uint64
		Misses                      uint32
		Counters                    [40]byte
	}
)

func bytesOf(t *testing.T, v any) []byte {
	b, err := binary.Append(nil, binary.BigEndian, v)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestReleasedLayouts(t *testing.T) {
	r := Record{Incarnation: 3, Position: Position{4, 5}, Primary: 1, Gen: 6, Next: 8, Voters: three, Identities: [maxNodes]Identity{9, 11, 13}}
	old := releasedRecord{r.Incarnation, r.Position, r.Primary, r.Gen, r.Next, r.Voters, r.Identities}
	vote, stored := Vote{9, 14, 15, r, Disk{}}, bytesOf(t, releasedVote{9, 14, 15, old})
	if got, err := DecodeVote(stored); got != vote || err != nil || !bytes.Equal(vote.Encode(), stored) {
		t.Errorf("a released vote is read as %v, %v, and written as %x", got, err, vote.Encode())
	}

	report := Report{Identity: 9, Promised: 14, StoredPromise: 16, StoredRecord: Position{17, 18}, Ended: 15, Newest: r, Claims: 19, Serves: true, Free: true, Ask: 20, Grant: 21, Mesh: 22}
	sent := releasedReport{7, 9, 14, 16, Position{17, 18}, 0, old, 19, true, false, true, false, 20, 21, 22, 0, 0, 1, 15, 0, 0, [40]byte{}}
	if got, want := report.Encode(7), bytesOf(t, sent); !bytes.Equal(got, want) {
		t.Errorf("the report is sent as %x, want %x", got, want)
	}
	sent.Reserved = r.Incarnation
	if got, _, err := DecodeReport(bytesOf(t, sent)); got != report || err != nil {
		t.Errorf("a report whose reserved word is set is read as %v, %v", got, err)
	}
	sent.Flags = 0
	if got, _, err := DecodeReport(bytesOf(t, sent)); err == nil {
		t.Errorf("a report without the fields about two Primaries is read as %v", got)
	}
}

func TestEncodingOfTwoPrimaries(t *testing.T) {
	w := played(twoAndOne, bothAB)
	report, vote := w.nodes[1].rules.ReportTo(0), w.nodes[2].stored
	report.Ended, report.Counts, report.Consent = 5, true, Consent{Stable: true, NoData: true, Fresh: 6, Misses: 1 << 31}
	if got, _, err := DecodeReport(report.Encode(7)); got != report || err != nil {
		t.Errorf("the report came back as %+v, %v", got, err)
	}
	if got, err := DecodeVote(vote.Encode()); got != vote || vote.Record.Pairing != Together || err != nil {
		t.Errorf("the vote came back as %v, %v", got, err)
	}
	vote.Record.Second = vote.Record.Primary
	if _, err := DecodeVote(vote.Encode()); err == nil {
		t.Error("a vote is taken whose Primary is the second Primary too")
	}
}
