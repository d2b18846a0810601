package node

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/control/node/internal/netns"
	"github.com/urbd/urbd/replication"
)

// This file tracks the network namespaces of the paths. As in DRBD, the sockets of a path are made in the namespace of
// the tool that has added the path. A local address belongs to one resource, so the node keeps the namespaces by that
// address. A namespace is abandoned when it has no process and no name any more, and its paths are then removed.

// noteNamespace gives a new path of a connection the network namespace of the request that ctx belongs to.
func (n *Node) noteNamespace(ctx context.Context, others []control.Path, local netip.AddrPort) error {
	id, err := senderNamespace(ctx)
	if err != nil {
		return err
	}
	for _, other := range others {
		if theirs := n.namespaces.Of(other.MyAddr.AddrPort); theirs != id && (theirs == netns.ID{} || !theirs.IsAbandoned()) {
			return fmt.Errorf("the connection has the path from %v in another one: add all its paths from one namespace, or remove that path first", other.MyAddr.AddrPort)
		}
	}
	if err := n.namespaces.Set(local, id); err != nil {
		return err
	}
	n.watchNamespaces()
	return nil
}

// senderNamespace returns the network namespace of a request. That is the zero ID for the daemon's own.
func senderNamespace(ctx context.Context) (netns.ID, error) {
	ns, err := netlink.SenderNetwork(ctx)
	if ns == nil {
		return netns.ID{}, err
	}
	defer ns.Close()
	id, err := netns.Of(ns)
	if err != nil {
		return netns.ID{}, err
	}
	// The daemon has to enter the namespace for each socket. If it cannot, the path would never connect, so it tries
	// now.
	leave, err := id.Enter()
	if err != nil {
		return netns.ID{}, errors.Join(err, errors.New("run the daemon in the machine's pid namespace (hostPID)"))
	}
	leave()
	return id, nil
}

// namespaceInterval is the time between two checks of the namespaces that have paths. The daemon has to poll,
// because the kernel sends no event when only sockets keep a namespace alive.
const namespaceInterval = time.Second

// watchNamespaces starts the goroutine that removes the paths of abandoned namespaces, unless it runs or there
// is nothing to watch. Our sockets would otherwise keep such a namespace, and its interfaces, for good.
func (n *Node) watchNamespaces() {
	if len(n.namespaces.IDs()) == 0 || !n.watchesNamespaces.CompareAndSwap(false, true) {
		return
	}
	go func() {
		suspects := map[netns.ID]bool{}
		for all := n.namespaces.IDs(); len(all) > 0; all = n.namespaces.IDs() {
			for _, id := range all {
				// The search through /proc may miss a process that replaces another one meanwhile. So the paths are
				// removed only when two checks in a row have found the namespace abandoned.
				abandoned := id.IsAbandoned()
				if abandoned && suspects[id] {
					n.leaveNamespace(id)
				}
				suspects[id] = abandoned
			}
			select {
			case <-n.publisher.quit:
				return
			case <-time.After(namespaceInterval):
			}
		}
		n.watchesNamespaces.Store(false)
		n.watchNamespaces() // A path may have been added since the last check.
	}()
}

// leaveNamespace ends the connections that have paths in an abandoned namespace, and removes those paths. If a step
// fails, the next check of watchNamespaces tries it again.
func (n *Node) leaveNamespace(id netns.ID) {
	inIt := func(p control.Path) bool { return n.namespaces.Of(p.MyAddr.AddrPort) == id }
	left := true // It stays true if all resources have removed their paths.
	for _, r := range n.resourceList() {
		left = n.change(r.lifetime, r.name(), func(r *resource) control.Result { return r.removePaths(inIt) }).Succeeded() && left
	}
	if left {
		if err := n.namespaces.Forget(id); err != nil {
			n.cfg.Log.Warn().Err(err).Msg("an abandoned network namespace could not be taken out of the run directory: trying again")
		}
	}
}

// removePaths removes the paths for which ended is true, and disconnects a connection that has no others. The
// caller holds the admin lock.
func (r *resource) removePaths(ended func(control.Path) bool) control.Result {
	r.mu.Lock()
	conns := slices.Clone(r.conns)
	r.mu.Unlock()
	for _, c := range conns {
		rest := slices.DeleteFunc(slices.Clone(c.paths), ended)
		if len(rest) == len(c.paths) {
			continue
		}
		r.log.Warn().EmbedObject(r.peerFields(c.peer)).Msg("the network namespace of a path has been deleted, so the path is removed: run urbdadm adjust in the new one")
		if len(rest) == 0 {
			res := r.command(r.lifetime, &replication.Command{Kind: replication.CmdDisconnect, Peer: uint8(c.peer), Force: true})
			if !res.Succeeded() && res.Code != genl.SSAlreadyStandalone {
				return res
			}
		}
		r.mu.Lock()
		c.paths, c.wanted = rest, c.wanted && len(rest) > 0 // A connection without paths is not dialled any more.
		r.redial()
		r.mu.Unlock()
		r.keepPorts() // It frees the ports of the removed paths.
		if res := r.commitChange(); !res.Succeeded() {
			return res
		}
	}
	return control.OK()
}
