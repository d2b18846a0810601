package tcp

import (
	"testing"

	"github.com/urbd/urbd/transport/wire"
)

// DRBD 9 in its mode for the tools of 8.4 may have derived the node-ids of a pair the other way round.
func TestDRBD9WithToolsOf84(t *testing.T) {
	s := meetStranger(t, wire.Features{ProtocolMin: 86, ProtocolMax: 125, Flags: flagsOfDRBD935})
	s.says.Sender, s.says.Receiver = 0, 1
	a, _ := s.takesBlindOffer()
	s.getsNothingMore(a)
	a, got, err := s.speaksFirst()
	s.must(err)
	if got.ProtocolMax != 101 {
		t.Fatalf("it is offered %+v", got)
	}
	s.isTakenFor(a, 0, 101, wire.Features84)
}

// Other wrong ids are a mistake in a configuration, which level 101 must not hide.
func TestDRBD9WithWrongNodeIDs(t *testing.T) {
	s := meetStranger(t, wire.Features{ProtocolMin: 86, ProtocolMax: 125, Flags: flagsOfDRBD935})
	s.says.Sender = 2
	a, _ := s.takesBlindOffer()
	s.getsNothingMore(a)
	a, got, err := s.speaksFirst()
	s.must(err)
	if got.ProtocolMax != 124 {
		t.Fatalf("it is offered %+v", got)
	}
	s.getsNothingMore(a)
}
