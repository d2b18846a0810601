package node

import (
	"context"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// NewPeer implements control.Backend.
func (n *Node) NewPeer(ctx context.Context, p control.Peer, c control.NetConf) control.Result {
	return n.change(ctx, p.Resource, func(r *resource) control.Result {
		if res := checkTLS(&c); !res.Succeeded() {
			return res
		}
		if res := r.checkWitness(&c); !res.Succeeded() {
			return res
		}
		res := r.command(ctx, &replication.Command{Kind: replication.CmdNewPeer, Peer: uint8(p.NodeID), Net: netConf(&c)})
		if !res.Succeeded() {
			return res
		}
		r.notePeerName(p.NodeID, c.Name)
		r.mu.Lock()
		r.conns = append(r.conns, &connection{peer: p.NodeID, net: c, peerDeviceConfs: map[uint32]control.PeerDeviceConf{}})
		r.redial()
		r.mu.Unlock()
		return r.commitChange()
	})
}

// DelPeer implements control.Backend.
func (n *Node) DelPeer(ctx context.Context, p control.Peer) control.Result {
	return n.changePeer(ctx, p, func(r *resource, c *connection) control.Result {
		res := r.command(ctx, &replication.Command{Kind: replication.CmdDelPeer, Peer: uint8(p.NodeID)})
		if !res.Succeeded() {
			return res
		}
		r.mu.Lock()
		r.conns = slices.DeleteFunc(r.conns, func(o *connection) bool { return o == c })
		r.tls[c.peer%maxNodes] = tlsState{}
		r.redial()
		r.mu.Unlock()
		r.keepPorts()
		if !control.IsDown(ctx) {
			r.dropRemovalByFormerPeer()
		}
		return r.commitChange()
	})
}

// ForgetPeer implements control.Backend.
func (n *Node) ForgetPeer(ctx context.Context, p control.Peer) control.Result {
	return n.forgetPeer(ctx, p, false)
}

// ForgetPeerKeepingRecord is ForgetPeer, but never ends a record.
func (n *Node) ForgetPeerKeepingRecord(ctx context.Context, p control.Peer) control.Result {
	return n.forgetPeer(ctx, p, true)
}

func (n *Node) forgetPeer(ctx context.Context, p control.Peer, keepRecord bool) control.Result {
	return n.change(ctx, p.Resource, func(r *resource) control.Result {
		res := r.command(ctx, &replication.Command{Kind: replication.CmdForgetPeer, Peer: uint8(p.NodeID), KeepRecord: keepRecord})
		if res.Succeeded() {
			r.forgetKeys(1 << p.NodeID)
		}
		return res
	})
}

// NewPath implements control.Backend.
func (n *Node) NewPath(ctx context.Context, p control.Peer, path control.Path) control.Result {
	return n.changePeer(ctx, p, func(r *resource, c *connection) control.Result {
		if err := n.noteNamespace(ctx, c.paths, path.MyAddr.AddrPort); err != nil {
			return control.Fail(genl.ErrInvalidRequest, "the network namespace of the path: %v", err)
		}
		r.readmit(c, path)
		r.mu.Lock()
		c.paths = append(c.paths, path)
		r.redial()
		r.mu.Unlock()
		r.keepPorts()
		return r.commitChange()
	})
}

// DelPath implements control.Backend.
func (n *Node) DelPath(ctx context.Context, p control.Peer, path control.Path) control.Result {
	return n.changePeer(ctx, p, func(r *resource, c *connection) control.Result {
		alone := r.standsAlone(uint8(c.peer))
		r.mu.Lock()
		// Package control has checked this too. But the path may have come into use since then, or may
		// carry a connection that is not Connected yet.
		inUse := !alone && r.dialings[c.peer].dependsOn(path)
		if i := slices.Index(c.paths, path); i >= 0 && !inUse {
			c.paths = slices.Concat(c.paths[:i], c.paths[i+1:]) // The journal may be reading the old slice.
			r.redial()
		}
		r.mu.Unlock()
		if inUse {
			return control.Fail(genl.ErrInvalidRequest, "cannot remove the path that is in use, disconnect first")
		}
		r.keepPorts()
		return r.commitChange()
	})
}

// Connect implements control.Backend.
func (n *Node) Connect(ctx context.Context, p control.Peer, parms genl.ConnectParms) control.Result {
	return n.changePeer(ctx, p, func(r *resource, c *connection) control.Result {
		r.measureGrownDisks(ctx)
		r.dropRemovalByFormerPeer()
		return r.commitIfSucceeded(r.connect(ctx, c, parms))
	})
}

func (r *resource) connect(ctx context.Context, c *connection, p genl.ConnectParms) control.Result {
	if r.standsAlone(uint8(c.peer)) {
		r.mu.Lock()
		r.dialings[c.peer] = nil
		r.handlerRetries[c.peer].due = nil
		r.mu.Unlock()
	}
	net := netConf(&c.net)
	net.DiscardMyData, net.Tentative = p.DiscardMyData, p.Tentative
	res := r.command(ctx, &replication.Command{Kind: replication.CmdConnect, Peer: uint8(c.peer), Net: net})
	if res.Succeeded() {
		r.mu.Lock()
		c.wanted = !p.Tentative
		r.mu.Unlock()
		r.keepPorts()
	}
	return res
}

// Disconnect implements control.Backend.
func (n *Node) Disconnect(ctx context.Context, p control.Peer, force bool) control.Result {
	return n.changePeer(ctx, p, func(r *resource, c *connection) control.Result {
		if !force {
			r.catchUpWithLastClose(ctx)
		}
		res := r.command(ctx, &replication.Command{Kind: replication.CmdDisconnect, Peer: uint8(p.NodeID), Force: force, Stays: !control.IsDown(ctx)})
		if res.Succeeded() || res.Code == genl.SSAlreadyStandalone {
			r.mu.Lock()
			c.wanted = false
			r.mu.Unlock()
			r.keepPorts()
			r.commitChange()
		}
		return res
	})
}

// NetOpts implements control.Backend.
func (n *Node) NetOpts(ctx context.Context, p control.Peer, o control.NetConf) control.Result {
	return n.changePeer(ctx, p, func(r *resource, c *connection) control.Result {
		if res := r.switchWitness(c, &o); !res.Succeeded() {
			return res
		}
		if res := r.switchTLS(c, &o); !res.Succeeded() {
			return res
		}
		if res := r.checkDemand(c, &o); !res.Succeeded() {
			return res
		}
		res := r.command(ctx, &replication.Command{Kind: replication.CmdNetOpts, Peer: uint8(p.NodeID), Net: netConf(&o)})
		if res.Succeeded() {
			r.notePeerName(p.NodeID, o.Name)
			r.mu.Lock()
			c.anySecret = c.anySecret && hasUncheckedSecret(&o) && o.SharedSecret == c.net.SharedSecret
			c.net = o
			r.redial()
			r.mu.Unlock()
		}
		return r.commitIfSucceeded(res)
	})
}

// PeerDeviceOpts implements control.Backend.
func (n *Node) PeerDeviceOpts(ctx context.Context, p control.PeerVolume, o control.PeerDeviceConf) control.Result {
	return n.changePeer(ctx, p.Peer, func(r *resource, c *connection) control.Result {
		res := r.command(ctx, &replication.Command{Kind: replication.CmdPeerDeviceOpts, Peer: uint8(p.NodeID), Vol: int(p.Volume), PeerDev: peerDeviceConf(&o)})
		if res.Succeeded() {
			r.mu.Lock()
			c.peerDeviceConfs[p.Volume] = o
			r.redial()
			r.mu.Unlock()
		}
		return r.commitIfSucceeded(res)
	})
}

func (n *Node) peerCommand(ctx context.Context, p control.PeerVolume, kind replication.CmdKind) control.Result {
	return n.changePeer(ctx, p.Peer, func(r *resource, _ *connection) control.Result {
		return r.command(ctx, &replication.Command{Kind: kind, Peer: uint8(p.NodeID), Vol: int(p.Volume)})
	})
}

// InvalidatePeer implements control.Backend.
func (n *Node) InvalidatePeer(ctx context.Context, p control.PeerVolume, o genl.InvalPeerParms) control.Result {
	return n.changePeer(ctx, p.Peer, func(r *resource, _ *connection) control.Result {
		return r.command(ctx, &replication.Command{Kind: replication.CmdInvalidatePeer, Peer: uint8(p.NodeID), Vol: int(p.Volume), KeepBitmap: !o.ResetBitmap})
	})
}

// PauseSync implements control.Backend.
func (n *Node) PauseSync(ctx context.Context, p control.PeerVolume) control.Result {
	return n.peerCommand(ctx, p, replication.CmdPauseSync)
}

// ResumeSync implements control.Backend.
func (n *Node) ResumeSync(ctx context.Context, p control.PeerVolume) control.Result {
	return n.peerCommand(ctx, p, replication.CmdResumeSync)
}

// StartOV implements control.Backend.
func (n *Node) StartOV(ctx context.Context, p control.PeerVolume, v genl.StartOVParms) control.Result {
	return n.changePeer(ctx, p.Peer, func(r *resource, _ *connection) control.Result {
		return r.command(ctx, &replication.Command{Kind: replication.CmdVerify, Peer: uint8(p.NodeID), Vol: int(p.Volume),
			Start: unit.Sector(v.Start), Stop: unit.Sector(v.Stop)})
	})
}

// standsAlone reports whether the connection to a peer is StandAlone.
func (r *resource) standsAlone(peer uint8) bool {
	for _, c := range r.status().Conns {
		if c.Peer == peer {
			return c.State == state.StandAlone
		}
	}
	return false
}

// connectedTo reports whether both streams to a peer are up.
func (r *resource) connectedTo(peer uint32) bool {
	for _, c := range r.status().Conns {
		if uint32(c.Peer) == peer {
			return c.State == state.Connected || c.Version != 0
		}
	}
	return false
}
