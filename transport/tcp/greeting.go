package tcp

import (
	"context"
	"errors"
	"fmt"

	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/transport/wire"
)

// This file finds out which program the peer runs, and tells it only what that program understands.
//
// DRBD sends its feature packet without waiting for ours, and takes the flags that both have for agreed. If
// we have heard the peer, we answer with just the flags that are right for it. Otherwise we send a blind offer. That is
// right for today's DRBD, and for an urbd with wire.MarkOfUrbd, which goes by P_HELLO. If the peer's packet shows that
// the blind offer was wrong for it, the attempt ends before any other packet, and the next one lets the peer speak first.

// errMisread ends an attempt in which the peer has got flags that are wrong for it. Nothing has failed.
var errMisread = errors.New("the peer needs other feature flags than it was offered")

// greeting is what the peer has said of itself.
type greeting struct {
	*wire.Features
	wire.Hello // It is zero for DRBD.

	isMisread bool // The peer takes our feature packet for something that we did not mean.
}

// greet exchanges P_CONNECTION_FEATURES, and then P_HELLO with a peer that knows it. heard is the peer's feature packet
// from an earlier exchange of this attempt, or nil. Mirrors drbd_do_features.
func (a *attempt) greet(ctx context.Context, heard *wire.Features) (*greeting, error) {
	listensFirst := heard == nil && (a.p.listensFirst || a.peerHasSpoken || a.peerIsUnverified)
	a.p.listensFirst = false
	ours := a.offer(heard)
	if !listensFirst {
		if err := a.sendFeatures(ctx, ours); err != nil {
			return nil, err
		}
	}
	theirs, err := a.receiveFeatures(ctx)
	if err != nil {
		return nil, err
	}
	a.p.listensFirst = theirs.Mark != wire.MarkOfUrbd
	if theirs.IsOfOldUrbd() {
		return nil, acceptRelease(release.TooOld)
	}
	g := &greeting{Features: theirs}
	right := a.offer(theirs)
	if listensFirst {
		ours = right
		if err := a.sendFeatures(ctx, ours); err != nil {
			return nil, err
		}
	}
	if theirs.Mark == wire.MarkOfUrbd {
		g.Hello, err = a.exchangeHellos(ctx)
	} else {
		g.isMisread = (ours.Flags^right.Flags)&theirs.Flags != 0 || ours.Mark != 0 && theirs.Mark != 0
	}
	if err == nil && (a.options()^g.Options)&wire.Renewal != 0 {
		err = errors.New("one node renews the keys of a connection that the other one has lost")
	}
	return g, err
}

// acceptRelease returns no Refused, so that the nodes connect by themselves once one of them is upgraded.
func acceptRelease(l release.Level) error { return release.Accept("the peer", l) }

// offer returns our feature packet for a peer that has sent theirs, which is nil if we have not heard the peer yet.
func (a *attempt) offer(theirs *wire.Features) *wire.Features {
	p := a.p
	f := &wire.Features{ProtocolMin: p.MinVersion, ProtocolMax: p.MaxVersion, Flags: p.Features,
		Sender: uint32(p.NodeID), Receiver: uint32(p.PeerNodeID)}
	switch {
	case theirs == nil:
		f.Flags |= wire.FFOldUrbd
		f.Mark = wire.MarkOfUrbd
	case theirs.Mark == wire.MarkOfUrbd:
		f.Mark = wire.MarkOfUrbd
	}
	return f
}

// options returns what an urbd is told of our configuration and of this attempt.
func (a *attempt) options() (o wire.Options) {
	p := a.p
	for option, applies := range map[wire.Options]bool{
		wire.UnverifiedCaller: a.peerIsUnverified,
		wire.BareSecret:       p.Secret != "" && p.CramAlg == "" && !p.AnySecret,
		wire.Encrypts:         p.Encryption != nil,
		wire.Renewal:          p.Renewal,
		wire.Renewable:        p.Encryption != nil || p.TLS != nil,
		wire.Pair:             p.PrefersLevel101,
	} {
		if applies {
			o |= option
		}
	}
	return o
}

func (a *attempt) sendFeatures(ctx context.Context, f *wire.Features) error {
	return a.send(ctx, wire.Level{}, &wire.Packet{Code: wire.PConnectionFeatures, Features: f})
}

func (a *attempt) receiveFeatures(ctx context.Context) (*wire.Features, error) {
	h, err := a.header(ctx, wire.Level{})
	if err != nil {
		return nil, err
	}
	if h.Code != wire.PConnectionFeatures {
		return nil, refuse(ErrWrongPacket, "expected ConnectionFeatures packet, received: %v (0x%04x)", h.Code, uint16(h.Code))
	}
	var got wire.Packet
	err = a.body(ctx, h, wire.Level{}, &got)
	if _, ok := errors.AsType[*wire.Error](err); ok {
		return nil, refuse(ErrWrongPacket, "expected ConnectionFeatures length: 72, received: %d", h.Length)
	}
	return got.Features, err
}

// exchangeHellos returns the peer's P_HELLO, unless its release does not work beside ours.
func (a *attempt) exchangeHellos(ctx context.Context) (wire.Hello, error) {
	ours := wire.Hello{Release: release.Current, Options: a.options(), Proof: a.proof()}
	if a.p.dismisses {
		ours.Options |= wire.Dismisses
	}
	if err := a.send(ctx, wire.Level{}, ours.Packet()); err != nil {
		return wire.Hello{}, err
	}
	h, err := a.header(ctx, wire.Level{})
	if err != nil {
		return wire.Hello{}, err
	}
	if h.Code != wire.PHello {
		return wire.Hello{}, fmt.Errorf("expected %v, received: %v", wire.PHello, h.Code)
	}
	var got wire.Packet
	if err := a.body(ctx, h, wire.Level{}, &got); err != nil {
		return wire.Hello{}, err
	}
	hello := wire.HelloIn(&got)
	return hello, acceptRelease(hello.Release)
}
