package tcp

import (
	"testing"

	"github.com/urbd/urbd/transport/wire"
)

// What a node of a pair speaks with each kind of peer.
func TestLevelOfPair(t *testing.T) {
	const ours = wire.Features84 | wire.FF2PCV2 | wire.FFStanding | wire.FFFindings
	for name, peer := range map[string]struct{ min, max, features, level, agreed uint32 }{
		"8.4":                  {86, 101, wire.Features84, 101, wire.Features84},
		"9.0":                  {86, 117, wire.Features84, 101, wire.Features84},
		"9.3":                  {118, 124, 0x3ff, 124, wire.Features84 | wire.FF2PCV2},
		"ours, of a pair":      {100, 124, ours | wire.FFPair, 101, wire.Features84 | wire.FFFindings},
		"urbd 0.1":             {100, 101, wire.Features84, 101, wire.Features84},
		"ours, other node-ids": {100, 124, ours, 101, wire.Features84 | wire.FFFindings},
		"ours":                 {100, 124, ours, 124, ours},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := quick(t)
			a.MinVersion, a.MaxVersion, a.Features = 100, 124, ours|wire.FFPair
			b.MinVersion, b.MaxVersion, b.Features = peer.min, peer.max, peer.features
			a.NodeID, a.PeerNodeID, b.NodeID, b.PeerNodeID = 0, 1, 1, 0
			if name == "ours, other node-ids" {
				b.NodeID, b.PeerNodeID = 0, 1
			}
			a.PingTimeo, b.PingTimeo = unhurried, unhurried
			ctx := testContext(t)
			var ca, cb Connector
			mine, theirs := make(chan node, 1), make(chan node, 1)
			go side(ctx, &ca, a, mine)
			side(ctx, &cb, b, theirs)
			if peer.max == 117 { // this package refuses that level; a kernel would try again
				refused(t, <-theirs, "incompatible DRBD dialects")
				side(ctx, &cb, b, theirs)
			}
			for _, n := range []node{<-mine, <-theirs} {
				if n.err != nil {
					t.Fatal(n.err)
				}
				if n.res.close(); n.res.Version != peer.level || n.res.Features != peer.agreed {
					t.Errorf("level %d, features %x", n.res.Version, n.res.Features)
				}
			}
		})
	}
}

// A peer of 0.2 or 0.3 is turned away in such a way that the next try follows. One of 0.4 is taken.
func TestPeerBefore04(t *testing.T) {
	const of02 = wire.Features84 | wire.FF2PCV2 | wire.FFStanding
	const of03 = of02 | wire.FFRecord | wire.FFSplit | wire.FFTally | wire.FFLeftBehind
	const of04 = of03 | wire.FFFindings | wire.FFLooks
	for flags, want := range map[uint32]error{of02: errPeerBefore04, of03: errPeerBefore04, of03 | wire.FFPair: errPeerBefore04, of04: nil} {
		p := Params{MinVersion: 100, MaxVersion: 124, Features: of04, NodeID: 1, PeerNodeID: 2}
		if _, err := p.agree(&wire.Features{ProtocolMin: 100, ProtocolMax: 124, Flags: flags, Sender: 2, Receiver: 1}); err != want {
			t.Errorf("flags %#x: %v, want %v", flags, err, want)
		}
	}
}

// DRBD 9.3.5 announces bit 12, which is FFGuesses to us, and its successors will announce more.
func TestPrivateBitsCountOnlyWithUrbd(t *testing.T) {
	const ofDRBD = wire.Features84 | wire.FF2PCV2
	for _, theirs := range []uint32{0x17ff, 0x97ff, ^uint32(wire.FFStanding)} {
		p := Params{MinVersion: 100, MaxVersion: 124, Features: ofDRBD | ^uint32(wire.FeaturesOfDRBD), NodeID: 1, PeerNodeID: 2}
		l, err := p.agree(&wire.Features{ProtocolMin: 118, ProtocolMax: 125, Flags: theirs, Sender: 2, Receiver: 1})
		if err != nil || l.Version != 124 || l.Features != ofDRBD {
			t.Errorf("a peer with the flags %#x: level %d, features %#x, %v", theirs, l.Version, l.Features, err)
		}
	}
}
