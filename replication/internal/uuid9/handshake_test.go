package uuid9

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// What generations leave open disks and roles decide, on both nodes alike.
func TestHandshake(t *testing.T) {
	const (
		in, out, up = state.Inconsistent, state.Outdated, state.UpToDate
	)
	for _, c := range []struct {
		what              string
		version           uint32
		self, peer        *Ancestry
		disk, peerDisk    state.Disk
		primary, primary2 bool
		want              uuid.Action
		full              bool
	}{
		{"both are new", 118, said(4, 0, 0), said(4, 0, 0), in, in, false, false, uuid.Stay, false},
		{"the peer is new", 118, said(genA, 0, 0), said(4, 0, 0), up, in, false, false, uuid.BecomeSource, true},
		{"the peer missed writes", 118, said(genB, genA, 0), said(genA, 0, 0), up, up, true, false, uuid.BecomeSource, false},
		{"a resync broke off", 118, said(genA, 0, 0), said(genA, 0, 0), up, in, false, false, uuid.BecomeSource, false},
		{"a resync broke off, 122", 122, said(genA, 0, 0), said(genA, 0, 0), up, in, false, false, uuid.BecomeSource, false},
		{"outdated without a write since", 118, said(genA, 0, Reconnect), said(genA, 0, Reconnect), up, out, false, false, uuid.Stay, false},
		{"a crashed Primary", 118, said(genA, 0, CrashedPrimary), said(genA, 0, 0), up, up, false, false, uuid.BecomeSource, false},
		{"a crashed Primary beside one that is", 118, said(genA, 0, CrashedPrimary), said(genA, 0, 0), up, up, false, true, uuid.BecomeTarget, false},
		{"a crashed Primary that is outdated", 122, said(genA, 0, CrashedPrimary), said(genA, 0, 0), out, up, false, false, uuid.BecomeTarget, false},
		{"reconnected to one whose resync broke off", 121, said(genA, 0, Reconnect|CrashedPrimary), said(genA, 0, 0), in, up, false, false, uuid.BecomeTarget, false},
		{"a discarded newer generation", 121, said(genB, genA, 1), said(genA, 0, 0), up, up, false, false, uuid.BecomeTarget, false},
		{"discarded for a disk without data", 121, said(genB, genA, 1), said(genA, 0, 0), up, in, false, false, uuid.BecomeSource, false},
		{"split brain", 118, said(genB, genA, 0), said(genC, genA, 0), up, up, false, false, uuid.Disconnect, false},
		{"unrelated data", 118, said(genB, 0, 0), said(genC, 0, 0), up, up, false, false, uuid.Disconnect, false},
	} {
		mirror := map[uuid.Action]uuid.Action{uuid.BecomeSource: uuid.BecomeTarget, uuid.BecomeTarget: uuid.BecomeSource}
		got, _ := Handshake(&Link{Peer: 1, Version: c.version}, c.self, c.peer,
			&uuid.Input{Self: side(c.self, c.primary, c.disk), Peer: side(c.peer, c.primary2, c.peerDisk)})
		if got.Action != c.want || got.SetAllBits != c.full {
			t.Errorf("%s: %v, all bits %v", c.what, got.Action, got.SetAllBits)
		}
		want, ok := mirror[c.want]
		if !ok {
			want = c.want
		}
		back, _ := Handshake(&Link{Self: 1, Version: c.version, ResolveConflicts: true}, c.peer, c.self,
			&uuid.Input{Self: side(c.peer, c.primary2, c.peerDisk), Peer: side(c.self, c.primary, c.disk)})
		if back.Action != want || back.SetAllBits != c.full {
			t.Errorf("%s: the peer comes to %v, all bits %v", c.what, back.Action, back.SetAllBits)
		}
	}
}

// Who still counts for an equal has missed the end of a resync.
func TestMissedEnd(t *testing.T) {
	for _, c := range []struct {
		mine, theirs uint64
		source, peer bool
	}{{0, 0, false, false}, {genB, 0, true, false}, {0, genB, false, true}, {genB, genB, false, false}, {genA, 0, false, false}} {
		l := Link{Peer: 1}
		l.Missed(said(genA, c.mine, 0), said(genA, c.theirs, 0))
		if l.SourceMissedEnd != c.source || l.PeerMissedEnd != c.peer {
			t.Errorf("%x and %x: %+v", c.mine, c.theirs, l)
		}
	}
}

func side(s *Ancestry, primary bool, disk state.Disk) uuid.Side {
	return uuid.Side{Flags: uuid.Flags(s.Flags) & uuid.FlagsWire84, Primary: primary, Disk: disk}
}
