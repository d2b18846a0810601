package tcp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/transport/wire"
)

// These are the feature flags of programs that exist.
const (
	flagsOfDRBD935    = 0x17ff
	flagsOfDRBDMaster = 0x97ff
	flagsOf02         = 0x4000002f
	flagsOf04         = 0x4798002f
	flagsOf05         = 0x479e382f
	flagsOf04At101    = 0x0010000f // After it has fallen back to level 101.
	flagsOf05At101    = 0x0010380f

	flagsOfAllOptions05 = 0x38604000
)

// A stranger is a peer of another program, which sends its feature packet without waiting for ours.
type stranger struct {
	t      *testing.T
	p      Params
	says   wire.Features
	ctx    context.Context
	result chan node
	why    chan error
}

// meetStranger has a node dial until it is connected, or the test ends.
func meetStranger(t *testing.T, says wire.Features) *stranger {
	ours, theirs := quick(t)
	ours.MinVersion, ours.MaxVersion, ours.Features = 100, 124, wire.FeaturesOfUrbd
	ours.PeerNodeID, says.Sender = 1, 1
	ours.PingTimeo, theirs.PingTimeo = unhurried, unhurried
	ctx, cancel := context.WithCancel(testContext(t))
	s := &stranger{t: t, p: theirs.withDefaults(), says: says, ctx: ctx, result: make(chan node, 1), why: make(chan error, 1)}
	ours.Trouble = func(err error) {
		if _, ok := errors.AsType[*release.Refusal](err); ok && len(s.why) == 0 {
			s.why <- err
		}
	}
	var dial sync.WaitGroup
	dial.Go(func() {
		res, err := new(Connector).Dial(ctx, ours)
		s.result <- node{res, err}
	})
	t.Cleanup(func() { cancel(); dial.Wait() })
	return s
}

func (s *stranger) sockets() *attempt {
	a := &attempt{p: &s.p, path: s.p.Paths[0], w: new(Connector).listeners.join(&s.p, nil)}
	s.t.Cleanup(a.close)
	s.must(a.sockets(s.ctx))
	return a
}

func (s *stranger) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// takesBlindOffer waits for the node's feature packet, and only then sends its own.
func (s *stranger) takesBlindOffer() (*attempt, *wire.Features) {
	a := s.sockets()
	got, err := a.receiveFeatures(s.ctx)
	s.must(err)
	s.must(a.sendFeatures(s.ctx, &s.says))
	return a, got
}

func (s *stranger) speaksFirst() (*attempt, *wire.Features, error) {
	a := s.sockets()
	s.must(a.sendFeatures(s.ctx, &s.says))
	got, err := a.receiveFeatures(s.ctx)
	return a, got, err
}

// getsNothingMore checks that the node has closed the data stream without another byte.
func (s *stranger) getsNothingMore(a *attempt) {
	s.t.Helper()
	if _, err := a.read(s.ctx, 1); err != io.EOF {
		s.t.Fatalf("behind the feature packet: %v, want the end of the stream", err)
	}
}

// isTakenFor checks what the node has agreed on.
func (s *stranger) isTakenFor(a *attempt, level release.Level, version, features uint32) {
	s.t.Helper()
	n := <-s.result
	s.must(n.err)
	n.res.close()
	if r := n.res; r.Release != level || r.Version != version || r.Features != features || r.Encrypted || r.Renewable {
		s.t.Errorf("agreed: %+v", r)
	}
	s.getsNothingMore(a)
}

// The DRBD of today shares only DRBD's own features with a blind offer, so the first attempt succeeds.
func TestDRBDOfToday(t *testing.T) {
	for _, flags := range []uint32{0x3ff, flagsOfDRBD935, flagsOfDRBDMaster, ^uint32(wire.FFOldUrbd)} {
		t.Run(fmt.Sprintf("%#x", flags), func(t *testing.T) {
			s := meetStranger(t, wire.Features{ProtocolMin: 118, ProtocolMax: 125, Flags: flags})
			a, got := s.takesBlindOffer()
			if got.Flags != wire.FeaturesOfUrbd|wire.FFOldUrbd {
				t.Errorf("it is offered %#x", got.Flags)
			}
			s.isTakenFor(a, 0, 124, wire.FeaturesOfUrbd)
		})
	}
}

// A DRBD that gives a meaning to something in a blind offer gets no packet under that offer, and a plain one next.
func TestDRBDOfTomorrow(t *testing.T) {
	for name, says := range map[string]wire.Features{
		"all bits":             {ProtocolMax: 140, Flags: 0xffffffff},
		"all bits, backported": {ProtocolMax: 124, Flags: 0xffffffff},
		"up to bit 30":         {ProtocolMax: 140, Flags: 0x7fffffff},
		"bit 30 alone":         {ProtocolMax: 124, Flags: flagsOfDRBDMaster | 1<<30},
		"the flags of 0.5":     {ProtocolMax: 140, Flags: flagsOf05},
		"the last word":        {ProtocolMax: 140, Flags: flagsOfDRBDMaster, Mark: 1},
	} {
		t.Run(name, func(t *testing.T) {
			says.ProtocolMin = 118
			s := meetStranger(t, says)
			a, _ := s.takesBlindOffer()
			s.getsNothingMore(a)
			a, got, err := s.speaksFirst()
			s.must(err)
			if got.Flags != wire.FeaturesOfUrbd || got.Mark != 0 {
				t.Errorf("it is offered %+v", got)
			}
			s.isTakenFor(a, 0, 124, wire.FeaturesOfUrbd)
		})
	}
}

// The node goes on trying, so that it connects once the peer is upgraded.
func TestPeerBefore06IsRefusedByName(t *testing.T) {
	for _, flags := range []uint32{flagsOf02, flagsOf04, flagsOf04At101, flagsOf05, flagsOf05At101, flagsOf05 | flagsOfAllOptions05} {
		s := meetStranger(t, wire.Features{ProtocolMin: 100, ProtocolMax: 124, Flags: flags})
		a, got := s.takesBlindOffer()
		if got.Flags&(1<<30|1<<20) != 1<<30 {
			t.Errorf("0.5 would connect under the blind offer %#x", got.Flags)
		}
		s.getsNothingMore(a)
		if why := <-s.why; !strings.Contains(why.Error(), "the peer runs urbd 0.5 or older") {
			t.Errorf("flags %#x: %v", flags, why)
		}
		if _, got, err := s.speaksFirst(); err == nil {
			t.Errorf("flags %#x: the next attempt offers %+v", flags, got)
		}
		s.says.Flags, s.says.Mark = wire.FeaturesOfUrbd|1<<30, wire.MarkOfUrbd // This is the blind offer of 0.6.
		a, _, err := s.speaksFirst()
		s.must(err)
		s.must(a.send(s.ctx, wire.Level{}, wire.Hello{Release: release.Level06}.Packet()))
		_, err = a.read(s.ctx, 16) // The node's P_HELLO.
		s.must(err)
		s.isTakenFor(a, release.Level06, 124, wire.FeaturesOfUrbd)
	}
}

// A later release need not offer wire.FFOldUrbd, and may send a longer P_HELLO.
func TestLaterReleases(t *testing.T) {
	for _, level := range []release.Level{release.Newest, release.Newest + 1} {
		s := meetStranger(t, wire.Features{ProtocolMin: 100, ProtocolMax: 124, Flags: wire.FeaturesOfUrbd, Mark: wire.MarkOfUrbd})
		a, _ := s.takesBlindOffer()
		hello := wire.Hello{Release: level}.Packet()
		hello.Bytes = append(hello.Bytes, "more"...)
		s.must(a.send(s.ctx, wire.Level{}, hello))
		got, err := a.read(s.ctx, 16)
		s.must(err)
		if string(got) != "\x83\x74\x02\x67\x75\x00\x00\x08\x00\x00\x00\x07\x00\x00\x00\x00" {
			t.Errorf("P_HELLO is % x", got)
		}
		if level == release.Newest {
			s.isTakenFor(a, level, 124, wire.FeaturesOfUrbd)
		} else if why := <-s.why; !strings.Contains(why.Error(), "the peer runs urbd "+level.String()) {
			t.Error(why)
		}
	}
}

// A DRBD whose highest level lies between the two dialects is offered 8.4's in the next attempt.
func TestDRBD90(t *testing.T) {
	s := meetStranger(t, wire.Features{ProtocolMin: 86, ProtocolMax: 117, Flags: wire.Features84})
	a, _ := s.takesBlindOffer()
	s.getsNothingMore(a)
	a, _, err := s.speaksFirst()
	s.must(err)
	s.isTakenFor(a, 0, 101, wire.Features84)
}

// What two nodes of this release speak.
func TestLevelOfPair(t *testing.T) {
	for name, c := range map[string]struct {
		change            func(a, b *Params)
		version, features uint32
	}{
		"plain":          {func(a, b *Params) {}, 124, wire.FeaturesOfUrbd},
		"one holds back": {func(a, b *Params) { a.PrefersLevel101 = true }, 124, wire.FeaturesOfUrbd},
		"both hold back": {func(a, b *Params) { a.PrefersLevel101, b.PrefersLevel101 = true, true }, 101, wire.Features84},
		"other node-ids": {func(a, b *Params) { b.NodeID, b.PeerNodeID = 0, 1 }, 101, wire.Features84},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := quick(t)
			a.NodeID, a.PeerNodeID, b.NodeID, b.PeerNodeID = 0, 1, 1, 0
			for _, p := range []*Params{&a, &b} {
				p.MinVersion, p.MaxVersion, p.Features, p.PingTimeo = 100, 124, wire.FeaturesOfUrbd, unhurried
			}
			c.change(&a, &b)
			na, nb := pair(testContext(t), a, b, 0)
			for _, n := range []node{na, nb} {
				if n.err != nil {
					t.Fatal(n.err)
				}
				n.res.close()
				if n.res.Version != c.version || n.res.Features != c.features || n.res.Release != release.Current {
					t.Errorf("agreed: %+v", n.res)
				}
			}
		})
	}
}
