package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/ondisk/removed"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/transport/ktls"
	"github.com/urbd/urbd/transport/route"
	"github.com/urbd/urbd/transport/tcp"
)

// Nodes that were removed in their absence may have a majority of the configuration that they know. This file keeps
// them from going on as a second cluster, by three rules:
//
//  1. A remaining node answers each removed node at its port, and says that it has been removed.
//  2. A node that has got this notice connects to no other peer, so it has no vote. It opens no view, is promoted only
//     by force, and its promoter runs no service. That outlasts a reboot.
//  3. The removed node goes on dialing the peer that sent the notice. It is a member again when that peer lets it in, or
//     is itself removed from the local configuration. So a node that is merely configured before its peers needs no command.

// callLifetime is how long a removed node counts as running after its last attempt to connect. It tries once in each
// connect-int.
const callLifetime = time.Minute

// removal has the state of both sides: whether this node has been removed, and which removed nodes try to connect to
// it.
type removal struct {
	changed chan struct{} // It wakes notifyRemovedLoop.
	storing sync.Mutex    // It is held while by changes and is stored.

	mu     sync.Mutex
	by     string               // The peer that has told this node of its removal, or "".
	lifted chan struct{}        // It is closed and replaced when by changes.
	called map[string]time.Time // When each removed node has last called.
}

func (r *resource) loadRemoval() {
	m := &r.removal
	m.changed, m.lifted, m.called = make(chan struct{}, 1), make(chan struct{}), map[string]time.Time{}
	var err error
	if m.by, err = removed.By(r.home); err != nil {
		r.log.Warn().EmbedObject(markOfDamage(err)).Err(err).Msg("it is not known whether this node has been removed")
	}
}

// wake has notifyRemovedLoop plan its notices again. It never waits.
func (m *removal) wake() {
	select {
	case m.changed <- struct{}{}:
	default:
	}
}

func (m *removal) addFacts(f *genl.ResourceFacts) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.called, func(_ string, at time.Time) bool { return time.Since(at) > callLifetime })
	f.RemovedBy = m.by
	if len(m.called) > 0 {
		f.RemovedCallers = fitNetlink(prose.List(slices.Sorted(maps.Keys(m.called)), "and"))
	}
}

// A removalNotice says how one removed node is answered.
type removalNotice struct {
	peer uint8
	plan *dialPlan
}

// notifyRemovedLoop implements rule 1. It restarts its listeners when the connections have changed.
func (r *resource) notifyRemovedLoop() {
	var current []removalNotice
	var answering sync.WaitGroup
	defer answering.Wait()
	for stop := func() {}; ; {
		select {
		case <-r.removal.changed:
		case <-r.lifetime.Done():
			return
		}
		nodes, err := removed.Nodes(r.home)
		if err != nil {
			r.log.Warn().EmbedObject(markOfDamage(err)).Err(err).Msg("removed nodes that come back are not told of their removal")
		}
		wanted := r.planRemovalNotices(nodes)
		if slices.EqualFunc(wanted, current, func(a, b removalNotice) bool { return a.peer == b.peer && a.plan.equal(b.plan) }) {
			continue
		}
		stop()
		answering.Wait()
		ctx, cancel := context.WithCancel(r.lifetime)
		current, stop = wanted, cancel
		for _, d := range current {
			answering.Go(func() { r.notifyRemoved(ctx, d) })
		}
	}
}

// planRemovalNotices returns a notice for each removed node, with the options of a current connection. It uses only the
// ports of current connections, and leaves out every address from which a current peer may connect.
func (r *resource) planRemovalNotices(nodes []removed.Node) (all []removalNotice) {
	r.mu.Lock()
	defer r.mu.Unlock()
	model := slices.IndexFunc(r.conns, func(c *connection) bool { return c.wanted && c.net.Witness == "" })
	if model < 0 || len(nodes) == 0 {
		return nil
	}
	var present []route.Path
	for _, c := range r.conns {
		present = append(present, r.planFor(uint8(c.peer)).paths...)
	}
	for _, n := range nodes {
		plan := &dialPlan{net: r.conns[model].net, node: uint8(r.opts.NodeID), connections: len(r.conns)}
		plan.net.Name = n.Name
		for _, p := range n.Paths {
			path := route.Path{Local: p.Local, Remote: p.Remote, Namespace: r.n.namespaces.Lookup(p.Local)}
			if slices.ContainsFunc(present, func(o route.Path) bool { return o.Local == p.Local }) && !slices.ContainsFunc(present, path.Alike) {
				plan.paths = append(plan.paths, path)
			}
		}
		if len(plan.paths) > 0 && r.connectionNamed(n.Name) == nil {
			all = append(all, removalNotice{uint8(n.NodeID % maxNodes), plan})
		}
	}
	return all
}

// connectionNamed returns the connection to the peer of that name, or nil. r.mu is held.
func (r *resource) connectionNamed(name string) *connection {
	if i := slices.IndexFunc(r.conns, func(c *connection) bool { return c.net.Name == name }); i >= 0 {
		return r.conns[i]
	}
	return nil
}

func (r *resource) notifyRemoved(ctx context.Context, d removalNotice) {
	name, p := d.plan.net.Name, r.dialParams(ctx, d.peer, d.plan)
	// The node-id may belong to a current peer by now, so nothing is recorded under it.
	p.KeyStore, p.Trouble, p.Log = nil, nil, r.log
	if p.TLS != nil {
		p.TLS.OnHandshake = func(*ktls.HandshakeInfo) {}
	}
	r.n.connector.Dismiss(ctx, p, func() {
		m := &r.removal
		m.mu.Lock()
		last := m.called[name]
		m.called[name] = time.Now()
		m.mu.Unlock()
		if time.Since(last) > callLifetime {
			r.log.Warn().EmbedObject(logbook.Shown).Str("node", name).Msg("a node that was removed has called, and is turned away")
		}
	})
}

// readmit takes a peer off the list of removed nodes when it gets a path.
func (r *resource) readmit(c *connection, path control.Path) {
	if err := removed.Readmit(r.home, c.net.Name, path.PeerAddr.Addr()); err != nil {
		r.log.Warn().EmbedObject(logbook.Shown).Err(err).Msg("the list of removed nodes cannot be brought up to date")
	}
	r.removal.mu.Lock()
	defer r.removal.mu.Unlock()
	delete(r.removal.called, c.net.Name)
}

func (r *resource) removedBy() string {
	r.removal.mu.Lock()
	defer r.removal.mu.Unlock()
	return r.removal.by
}

// refuseIfRemoved returns an error if this node has been removed from the resource.
func (r *resource) refuseIfRemoved() error {
	if by := r.removedBy(); by != "" {
		return fmt.Errorf("%s has gone on without this node, which has been removed from %s. 'urbdadm health %[2]s' says what to do", by, r.name())
	}
	return nil
}

// changeRemovedBy replaces the name of the peer that has removed this node, if that name is from. The new value applies
// at once, and is stored soon.
func (r *resource) changeRemovedBy(from, to string) (hasChanged bool) {
	m := &r.removal
	m.mu.Lock()
	if hasChanged = m.by == from && from != to; hasChanged {
		close(m.lifted)
		m.by, m.lifted = to, make(chan struct{})
	}
	m.mu.Unlock()
	if hasChanged {
		r.hint()
		r.spawn(r.storeRemovedBy)
	}
	return hasChanged
}

// storeRemovedBy tries until the file is written, or the resource ends.
func (r *resource) storeRemovedBy() {
	const retryPeriod = time.Second
	r.removal.storing.Lock()
	defer r.removal.storing.Unlock()
	err := removed.SetBy(r.home, r.removedBy())
	if err != nil {
		r.log.Warn().EmbedObject(logbook.Shown).Err(err).Msg("a reboot would forget whether this node has been removed")
	}
	for err != nil && r.sleep(r.lifetime, retryPeriod) {
		err = removed.SetBy(r.home, r.removedBy())
	}
}

// onRemovalNotice implements rule 2. err is the error of an attempt to connect to a peer, and may be any error.
func (r *resource) onRemovalNotice(peer string, err error) {
	if !errors.Is(err, tcp.ErrRemoved) || !r.changeRemovedBy("", peer) {
		return
	}
	r.log.Error().EmbedObject(logbook.Shown).Str("by", peer).Msg("this node has been removed from the resource, and leaves its other peers")
	r.spawn(func() {
		r.n.change(r.lifetime, r.name(), func(r *resource) control.Result { return r.leaveOtherPeers(peer) })
	})
}

// leaveOtherPeers restarts all connections but one, so that they wait in awaitMembership. The caller holds the admin
// lock.
func (r *resource) leaveOtherPeers(except string) control.Result {
	r.mu.Lock()
	others := slices.DeleteFunc(slices.Clone(r.conns), func(c *connection) bool { return c.net.Name == except || !c.wanted })
	r.mu.Unlock()
	for _, c := range others {
		if r.command(r.lifetime, &replication.Command{Kind: replication.CmdDisconnect, Peer: uint8(c.peer), Force: true, Stays: true}).Succeeded() {
			r.connect(r.lifetime, c, genl.ConnectParms{})
		}
	}
	return control.OK()
}

// awaitMembership returns when this node may dial a peer, or ctx has ended.
func (r *resource) awaitMembership(ctx context.Context, peer uint8) {
	for m := &r.removal; ctx.Err() == nil; {
		m.mu.Lock()
		by, lifted := m.by, m.lifted
		m.mu.Unlock()
		if by == "" || by == r.peerName(uint32(peer)) {
			return
		}
		select {
		case <-lifted:
		case <-ctx.Done():
		}
	}
}

// dropRemovalByFormerPeer implements the second half of rule 3. It is called when the connections match the
// configuration.
func (r *resource) dropRemovalByFormerPeer() {
	by := r.removedBy()
	r.mu.Lock()
	isPeer := r.connectionNamed(by) != nil
	r.mu.Unlock()
	if !isPeer {
		r.changeRemovedBy(by, "")
	}
}
