package node

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/health/machine"
	"github.com/urbd/urbd/internal/ondisk/knownpeers"
	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/tcp"
)

// This file has a resource remember the keys of its peers, and forget them. Package knownpeers has the rules.

func (n *Node) newOwnKey() *knownpeers.OwnKey {
	var last string // Each attempt to connect meets the same error.
	return &knownpeers.OwnKey{Roots: n.roots(), WhyVolatile: machine.WhyVolatile, OnError: func(err error) {
		if err.Error() != last {
			last = err.Error()
			n.cfg.Log.Warn().EmbedObject(markOfKeyError(err)).Err(err).Msg("the key of this node cannot be read or stored")
		}
	}}
}

// markOfKeyError makes a damaged key file a finding. A folder that cannot be written needs none, because health checks
// that itself.
func markOfKeyError(err error) logbook.Mark {
	if stored.IsRefused(err) {
		return markOfDamage(err)
	}
	return logbook.Shown
}

func (r *resource) openKnownPeers() {
	var err error
	if r.knownPeers, err = knownpeers.Open(r.home); err != nil {
		r.log.Warn().EmbedObject(markOfDamage(err)).Err(err).Msg("the keys of the peers are not known, so each peer is refused until 'urbdadm accept-peer' is run for it")
	}
}

func (r *resource) storeKnownPeers() error {
	err := r.knownPeers.Store()
	if err != nil {
		r.log.Warn().EmbedObject(logbook.Shown).Err(err).Msg("the keys of the peers cannot be stored")
	}
	return err
}

// storeKnownPeersSoon is storeKnownPeers for a caller that must not wait.
func (r *resource) storeKnownPeersSoon() {
	r.spawn(func() { _ = r.storeKnownPeers() }) // The error is logged, and the next connection tries again.
}

// writeBackKeys restores the files of the keys from memory. It returns why that has failed, by the name of the resource.
func (n *Node) writeBackKeys() map[string]error {
	failed, ofOwnKey := map[string]error{}, n.ownKey.WriteBack()
	for _, r := range n.resourceList() {
		err := ofOwnKey
		if r.knownPeers.NodeIDs() != 0 && r.lifetime.Err() == nil {
			err = cmp.Or(r.knownPeers.Store(), err)
		}
		if err != nil {
			failed[r.name()] = err
		}
	}
	return failed
}

// keepKeysStored writes lost files back until ctx ends, since a power cut comes without a warning.
func (n *Node) keepKeysStored(ctx context.Context) {
	for {
		select {
		case <-time.After(10 * time.Second):
			n.writeBackKeys() // health tries again, and shows what fails.
		case <-ctx.Done():
			return
		}
	}
}

// peerMemory implements tcp.Memory.
type peerMemory struct {
	r      *resource
	nodeID uint32
	host   string
}

// Known implements tcp.Memory.
func (m peerMemory) Known() ed25519.PublicKey {
	if m.r.knownPeers.IsLost(m.nodeID) {
		return tcp.LostKey
	}
	return m.r.knownPeers.Known(m.nodeID, m.host)
}

// Remember implements tcp.Memory.
func (m peerMemory) Remember(key ed25519.PublicKey) bool {
	defer m.r.storeKnownPeersSoon()
	return m.r.knownPeers.Remember(m.nodeID, m.host, key)
}

// ForgetKey has a resource accept the next machine that connects as a peer. A peer that is connected with its key keeps
// that key, because it would not present the key again before the next connection.
func (n *Node) ForgetKey(ctx context.Context, p control.Peer) control.Result {
	return n.change(ctx, p.Resource, func(r *resource) control.Result {
		if r.isConnectedWithKey(p.NodeID) {
			res := control.OK()
			res.Info = []string{r.peerName(p.NodeID) + " is connected with the key that this node remembers, so that key is kept."}
			return res
		}
		return r.dropKeys(1<<p.NodeID, r.knownPeers.Accept)
	})
}

func (r *resource) isConnectedWithKey(nodeID uint32) bool {
	isConnected := slices.ContainsFunc(r.status().Conns, func(c replication.ConnStatus) bool {
		return uint32(c.Peer) == nodeID && c.State == state.Connected
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	d := r.dialings[nodeID%maxNodes]
	return isConnected && d.succeeded() && r.remembers(nodeID, &d.plan.net)
}

// remembers reports whether a connection with these options demands a key of the peer.
func (r *resource) remembers(nodeID uint32, net *control.NetConf) bool {
	return (net.TLS || net.TLSIsUnset()) && peerMemory{r, nodeID, net.Name}.Known() != nil
}

// forgetKeys forgets the keys of the peers whose bits are set in nodeIDs. It succeeds even if the folder cannot be
// written, because the peers can then connect all the same.
func (r *resource) forgetKeys(nodeIDs uint32) control.Result {
	return r.dropKeys(nodeIDs, r.knownPeers.Forget)
}

func (r *resource) dropKeys(nodeIDs uint32, drop func(nodeIDs uint32)) control.Result {
	res := control.OK()
	if r.knownPeers.NodeIDs()&nodeIDs == 0 {
		return res
	}
	drop(nodeIDs)
	r.log.Info().Uint32("node_id_bits", nodeIDs).Msg("keys of peers are forgotten: the next machine that connects as such a peer is accepted")
	if err := r.storeKnownPeers(); err != nil {
		res.Info = []string{"This holds only until the daemon ends: " + err.Error() + ". Make " + r.n.cfg.VarLib + " writable, with room to spare."}
	}
	return res
}
