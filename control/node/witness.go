package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file connects to a peer that is a witness, and keeps that peer informed of the resource's configuration.

// linkTo returns the address and the key that the options of a connection to a witness give. r.mu is held.
func (r *resource) linkTo(o *control.NetConf) (address string, key link.Key, err error) {
	address, badAddress := link.ParseAddress(o.Witness)
	key, err = link.ParseKey(o.SharedSecret)
	if err == nil && uint32(key.Node) != r.opts.NodeID {
		err = fmt.Errorf("the shared-secret of the connection to the witness is the key of node-id %d, and this is node-id %d", key.Node, r.opts.NodeID)
	}
	return address, key, cmp.Or(badAddress, err)
}

// checkWitness refuses options with which no witness could be reached.
func (r *resource) checkWitness(o *control.NetConf) control.Result {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, _, err := r.linkTo(o); o.Witness != "" && err != nil {
		return control.Fail(genl.ErrInvalidRequest, "%v", err)
	}
	return control.OK()
}

// switchWitness checks new options of a connection. A peer becomes a witness, or ceases to be one, only while it is
// StandAlone, because the core restricts what it accepts from a witness.
func (r *resource) switchWitness(c *connection, o *control.NetConf) control.Result {
	if (c.net.Witness == "") != (o.Witness == "") && !r.standsAlone(uint8(c.peer)) {
		return control.Fail(genl.ErrInvalidRequest, "%s cannot begin or cease to be a witness while it is connected or looked for: disconnect first", c.net.Name)
	}
	return r.checkWitness(o)
}

// describeFor returns what a witness has to know of the resource. r.mu is held.
func (r *resource) describeFor(witness *connection) (*link.Resource, error) {
	o, self := &witness.net, uint32(1)<<r.opts.NodeID
	quorum := quorumOpts(&r.opts)
	said := &link.Resource{Name: r.name(), Witness: uint8(witness.peer), Servers: self,
		Options: link.Options{Quorum: quorum.Nodes, Redundancy: quorum.Redundancy, IsDefaultQuorum: quorum.IsDefault,
			TwoPCTimeout: r.opts.TwoPCTimeout, TwoPCRetry: r.opts.TwoPCRetryTimeout},
		Net: link.Net{Protocol: o.WireProtocol, AfterSB: [3]uint32{o.AfterSB0P, o.AfterSB1P, o.AfterSB2P}, TwoPrimaries: o.TwoPrimaries,
			IntegrityAlg: o.IntegrityAlg, VerifyAlg: o.VerifyAlg, CsumsAlg: o.CSumsAlg,
			Timeout: o.Timeout, PingInt: o.PingInt, PingTimeout: o.PingTimeo, KoCount: o.KOCount}}
	if len(witness.paths) > 0 {
		said.Address = witness.paths[0].MyAddr.AddrPort
	}
	others := slices.DeleteFunc(slices.Clone(r.conns), func(c *connection) bool { return c == witness })
	for _, c := range others {
		said.Servers |= 1 << c.peer
	}
	for _, v := range r.volumes {
		d := link.Volume{Number: uint16(v.number)}
		if v.conf.IntentionalDiskless {
			d.Clients = self
		}
		for _, c := range others {
			if conf, isSet := c.peerDeviceConfs[v.number]; isSet && !conf.Bitmap {
				d.Clients |= 1 << c.peer
				if !conf.PeerTiebreaker {
					d.BreakNoTies |= 1 << c.peer
				}
			}
		}
		said.Volumes = append(said.Volumes, d)
	}
	slices.SortFunc(said.Volumes, func(a, b link.Volume) int { return cmp.Compare(a.Number, b.Number) })
	if err := said.Check(uint8(r.opts.NodeID)); err != nil {
		return nil, fmt.Errorf("the resource cannot have a witness: %w", err)
	}
	return said, nil
}

// updateWitnesses sends the current configuration to each connected witness.
func (r *resource) updateWitnesses() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		d := r.dialings[c.peer]
		if d == nil || d.witness == nil {
			continue
		}
		if c.net.SharedSecret != d.plan.net.SharedSecret { // Another key stands for another witness.
			d.witness.Break()
		} else if said, err := r.describeFor(c); err == nil { // Otherwise the witness keeps the volumes that it has.
			d.witness.Describe(said)
		}
	}
}

// witnessParams returns how the witness of a plan is reached.
func (r *resource) witnessParams(peer uint8, plan *dialPlan) (p link.Params, err error) {
	p = link.Params{Path: plan.paths[0]}
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.conns, func(c *connection) bool { return c.peer == uint32(peer) })
	if i < 0 {
		return p, errors.New("the connection has been removed")
	}
	if p.Address, p.Key, err = r.linkTo(&plan.net); err == nil {
		p.Resource, err = r.describeFor(r.conns[i])
	}
	return p, err
}

// dialWitness is the part of dialOnce that connects to a witness.
func (r *resource) dialWitness(ctx context.Context, peer uint8, d *dialing) (*engine.Streams, error) {
	p, err := r.witnessParams(peer, d.plan)
	if err != nil {
		return nil, &engine.Refused{Cause: state.CauseConfiguration, Why: err.Error()}
	}
	listening := r.dialParams(ctx, peer, d.plan)
	var last atomic.Value
	p.OnError = func(err error) {
		cause := bind.CauseOf(err)
		if _, isRefusal := errors.AsType[link.Refusal](err); isRefusal {
			cause = state.CauseWitnessRefuses
		}
		r.noteWhyNotConnected(peer, cause, err.Error())
		if last.Swap(cause) != cause {
			listening.Log.Warn().EmbedObject(logbook.Shown).Err(err).Msg("connection attempt failed, trying again")
		}
	}
	if p.Address == link.Calls {
		r.noteWhyNotConnected(peer, state.CauseWitnessSilent, "the witness has not called")
	} else {
		listening.Trouble = nil // The error of dialing the witness is the more useful one.
	}
	calls := make(chan net.Conn)
	p.Calls = calls
	var listener sync.WaitGroup
	defer listener.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	listener.Go(func() { r.n.connector.Await(ctx, listening, [wire.FirstHeaderLen]byte([]byte(link.CallMagic)), calls) })

	l, err := link.Dial(ctx, p)
	if err != nil {
		return nil, err
	}
	listening.Log.Info().Str("witness", p.Address).Msg("the link to the witness is ready")
	r.mu.Lock()
	d.witness = l
	r.mu.Unlock()
	r.updateWitnesses() // The resource may have changed meanwhile.
	return &engine.Streams{Data: l.Data, Control: l.Control, Version: link.Version, Features: wire.FeaturesOfUrbd, Release: l.Release}, nil
}

// isWitness reports whether the peer with a node-id is a witness.
func (r *resource) isWitness(peer uint32) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.conns, func(c *connection) bool { return c.peer == peer && c.net.Witness != "" })
}
