package node

import (
	"context"
	"net/netip"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport"
	"github.com/urbd/urbd/transport/ktls"
	"github.com/urbd/urbd/transport/lanes"
	"github.com/urbd/urbd/transport/route"
	"github.com/urbd/urbd/transport/tcp"
	"github.com/urbd/urbd/transport/wire"
)

// A peer may be away for weeks, and paths and options can change meanwhile. A connection must use the
// paths and options that hold when it comes up. So an attempt to connect is cancelled and started
// again whenever they change.

// dialPlan is all the configuration that an attempt to connect depends on.
type dialPlan struct {
	paths       []route.Path
	net         control.NetConf
	anySecret   bool  // See connection.anySecret.
	roams       bool  // See resource.mayRoam.
	node        uint8 // This node's node-id.
	connections int   // How many connections the resource has.
}

func (p *dialPlan) equal(o *dialPlan) bool {
	return slices.Equal(p.paths, o.paths) && p.net == o.net && p.connections == o.connections && p.roams == o.roams
}

// dialing is the latest attempt to reach a peer. The resource's mu guards it.
type dialing struct {
	plan        *dialPlan
	cancel      context.CancelFunc
	takenPath   route.Path    // The path that was taken; zero until the attempt has succeeded.
	lanes       *lanes.Bundle // It is nil unless the connection uses several paths at once.
	keys        *keyRenewer   // It is nil unless the connection is encrypted, and uses one path.
	witness     *link.Link    // It is nil unless the peer is a witness.
	isEncrypted bool
}

func (d *dialing) succeeded() bool { return d != nil && d.takenPath != route.Path{} }

// paths returns the paths that carry the connection.
func (d *dialing) paths() []route.Path {
	switch {
	case !d.succeeded():
		return nil
	case d.lanes != nil:
		return d.lanes.Paths()
	}
	return []route.Path{d.takenPath}
}

// dependsOn reports whether p is the only path that carries the connection.
func (d *dialing) dependsOn(p control.Path) bool { return d.runsOver(p) && len(d.paths()) == 1 }

// runsOver reports whether p is one of the paths that carry the connection.
func (d *dialing) runsOver(p control.Path) bool {
	return slices.ContainsFunc(d.paths(), func(o route.Path) bool { return o.Local == p.MyAddr.AddrPort && o.Remote == p.PeerAddr.AddrPort })
}

// planFor returns how a peer is to be reached now; r.mu is held.
func (r *resource) planFor(peer uint8) *dialPlan {
	p := &dialPlan{node: uint8(r.opts.NodeID), connections: len(r.conns)}
	var others []route.Path
	for _, c := range r.conns {
		list := &others
		if c.peer == uint32(peer) {
			list, p.net, p.anySecret = &p.paths, c.net, c.anySecret
			p.roams = r.mayRoam(c)
		}
		for _, path := range c.paths {
			*list = append(*list, route.Path{Local: path.MyAddr.AddrPort, Remote: path.PeerAddr.AddrPort,
				Namespace: r.n.namespaces.Lookup(path.MyAddr.AddrPort)})
		}
	}
	for i, path := range p.paths {
		p.paths[i].Shared = slices.ContainsFunc(others, path.Alike)
	}
	return p
}

// redial cancels the attempts whose plan has changed, so that they start again. A connection over
// several paths is told the new paths instead. r.mu is held.
func (r *resource) redial() {
	r.removal.wake()
	for peer, d := range r.dialings {
		switch {
		case d == nil:
		case d.lanes != nil:
			d.lanes.Want(r.planFor(uint8(peer)).paths)
		case !d.plan.equal(r.planFor(uint8(peer))):
			d.cancel()
		}
	}
}

// dial connects to a peer.
func (r *resource) dial(ctx context.Context, peer uint8) (*engine.Streams, error) {
	r.publish() // The events of the last connection name its path, which is about to be forgotten.
	r.awaitKeyRenewer(peer)
	r.pauseBeforeDial(ctx, peer)
	for r.awaitMembership(ctx, peer); ctx.Err() == nil; r.awaitMembership(ctx, peer) {
		if s, stale, err := r.dialOnce(ctx, peer); !stale {
			if err == nil {
				r.changeRemovedBy(r.peerName(uint32(peer)), "")
			}
			return s, err
		}
	}
	return nil, ctx.Err()
}

// dialOnce makes one attempt to connect, with the current dialPlan. stale is true if the attempt was cancelled, as
// it is when the plan changes.
func (r *resource) dialOnce(ctx context.Context, peer uint8) (s *engine.Streams, stale bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.mu.Lock()
	d := &dialing{plan: r.planFor(peer), cancel: cancel}
	r.dialings[peer] = d
	r.mu.Unlock()
	if len(d.plan.paths) == 0 {
		return nil, false, &engine.Refused{Cause: state.CauseConfiguration, Why: "the connection to " + r.peerName(uint32(peer)) + " has no path"}
	}

	r.storeKnownPeersSoon()
	var took route.Path
	params := r.dialParams(ctx, peer, d.plan)
	params.Took = func(p route.Path) { took = p }
	if net := &d.plan.net; net.LoadBalancePaths && net.TransportName != "tcp" {
		params.Balance = &lanes.Options{PingInt: time.Duration(net.PingInt) * time.Second, KeyBytes: keyBytes(), Changed: func() { r.n.publisher.changed(r.name()) }}
	}
	dialer := bind.TCP{Connector: &r.n.connector, Params: func(uint8) (tcp.Params, error) { return params, nil }}
	var keys *keyRenewer
	dialer.Encrypted = func(res *tcp.Result) *transport.Renewal {
		keys = r.newKeyRenewer(peer, took, res)
		return keys.renewal
	}
	if d.plan.net.Witness != "" {
		if s, err = r.dialWitness(ctx, peer, d); err == nil {
			took = d.plan.paths[0]
		}
	} else {
		s, err = dialer.Dial(ctx, peer)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if ctx.Err() == nil {
		d.takenPath = took
		if s != nil {
			d.lanes, _ = s.Owner.(*lanes.Bundle)
		}
		d.isEncrypted = keys != nil || d.witness != nil || d.lanes != nil && d.lanes.KeyBytes != 0
		if keys != nil && !r.stopping {
			d.keys = keys
			r.tasks.Go(keys.run)
		}
		return s, false, err
	}
	if s != nil && s.Owner != nil {
		_ = s.Owner.Close()
	} else if s != nil {
		_, _ = unix.Close(s.Data), unix.Close(s.Control) // Nothing was written that a failed close could lose.
	}
	return nil, true, nil
}

// peers returns the dialer with which the resource's engine connects to its peers. When a connection is stopped,
// its queued packets get 500 ms to go out, which is the default of ping-timeout.
func (r *resource) peers() engine.Peers {
	return &peerDialer{&bind.TCP{Options: transport.Options{Lock: true}}, r}
}

// prefersLevel101 reports whether the resource is a plain pair that URBD_PAIR_LEVEL keeps at DRBD 8.4's protocol.
func (r *resource) prefersLevel101(p *dialPlan) bool {
	return p.connections <= 1 && os.Getenv("URBD_PAIR_LEVEL") == "101" && !r.status().Cluster
}

// dialParams translates a plan into the parameters of the transport.
func (r *resource) dialParams(ctx context.Context, peer uint8, p *dialPlan) tcp.Params {
	tenth := func(n uint32) time.Duration { return time.Duration(n) * 100 * time.Millisecond }
	net := &p.net
	var tls *ktls.Options
	if net.TLS {
		tls = &ktls.Options{Keys: tlsKeys(net), Files: ktls.ConfigFiles, Peer: net.Name, Timeout: tenth(net.Timeout),
			OnHandshake: func(m *ktls.HandshakeInfo) { r.noteHandshake(peer, m) }}
	}
	r.n.ownKey.Await(ctx)
	return tcp.Params{
		Paths:      p.paths,
		ConnectInt: time.Duration(net.ConnectInt) * time.Second, PingTimeo: tenth(net.PingTimeo), SockCheckTimeo: tenth(net.SockCheckTimeo),
		CramAlg: net.CRAMHMACAlg, Secret: net.SharedSecret, AnySecret: p.anySecret, Roams: p.roams, TLS: tls, Encryption: p.encryption(),
		WaivesSecret: r.knownPeers.WaivesSecret(), Key: r.n.ownKey.Latest, KeyStore: peerMemory{r, uint32(peer), net.Name}, Resource: r.name(),
		NodeID: p.node, PeerNodeID: peer, Connections: p.connections,
		MinVersion: 100, MaxVersion: 124, Features: wire.FeaturesOfUrbd, PrefersLevel101: r.prefersLevel101(p),
		Sndbuf: int(net.SndbufSize), Rcvbuf: int(net.RcvbufSize),
		Trouble: func(err error) {
			r.noteWhyNotConnected(peer, bind.CauseOf(err), err.Error())
			r.onRemovalNotice(r.peerName(uint32(peer)), err)
		},
		Log: r.log.With().EmbedObject(r.peerFields(uint32(peer))).Logger(),
	}
}

// keepPorts reserves the ports of the resource's connections that are to be up, so that no other program
// takes a port between one connection and the next. A daemon that is ending frees them for the next daemon.
func (r *resource) keepPorts() {
	n := r.n
	n.portsMu.Lock()
	defer n.portsMu.Unlock()
	n.mu.Lock()
	closed := n.closed
	n.mu.Unlock()
	var ports []netip.AddrPort
	if !closed && r.lifetime.Err() == nil {
		ports = r.wantedPorts()
	}
	n.connector.KeepFor(r, ports)
	r.removal.wake()
}

func (r *resource) wantedPorts() (ports []netip.AddrPort) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		if !c.wanted {
			continue
		}
		for _, p := range c.paths {
			ports = append(ports, p.MyAddr.AddrPort)
		}
	}
	return ports
}
