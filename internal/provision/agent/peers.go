package agent

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/ondisk/knownpeers"
	"github.com/urbd/urbd/internal/ondisk/removed"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/statefile"
)

// This file has the agent's steps that add and forget peers, their pinned keys and the witness, for "urbdadm apply".
// The record is the value, agreed by a majority, that names the Primary and the voters. A client is a node without a
// disk.

// addClient adds a diskless peer to a daemon that has no record. A new peer counts as a lost disk until a second
// command has marked it as diskless. So it is added with an option that excludes it from quorum, which adjust later
// removes.
func (a *agent) addClient(name string) error {
	r, err := a.state()
	if err != nil || r == nil || slices.ContainsFunc(r.Devices, func(d control.Device) bool { return d.Stats.Guarantee == protocol.RecordPromise }) ||
		slices.ContainsFunc(r.Connections, func(k control.Connection) bool { return protocol.SameName(k.Net.Name, name) }) {
		return err
	}
	peer := a.job.Resource + ":" + name
	if err := run(a.self, "new-peer", peer, "--allow-remote-read=no"); err != nil {
		return err
	}
	return run(a.self, "peer-device-options", peer)
}

// forgetFormerPeers runs forget-peer for the nodes that have left the file. adjust leaves that to the administrator
// where there is no record, or where it ran too early.
func (a *agent) forgetFormerPeers() error {
	d, err := a.definition()
	if err != nil || d == nil {
		return err
	}
	for deadline := time.Now().Add(protocol.ConnectTimeout); ; time.Sleep(100 * time.Millisecond) {
		r, err := a.state()
		if err != nil || r == nil {
			return err
		}
		ids, isSafe := formerPeers(r, d)
		if isSafe {
			return a.forget(ids)
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the nodes that have left cannot be forgotten without ending the record. 'urbdadm health %s' there says more", r.Name)
		}
	}
}

// formerPeers returns the node-ids that the meta data know and d lacks. isSafe is false while some volume's record
// still needs one of those nodes.
func formerPeers(r *control.Resource, d *protocol.Definition) (ids []int, isSafe bool) {
	var former, needed uint32
	for _, dev := range r.Devices {
		former |= dev.Facts.FormerPeers
		if dev.Stats.Guarantee == protocol.RecordPromise && !dev.Facts.FormerPeersDispensable {
			needed |= dev.Facts.FormerPeers
		}
	}
	for _, h := range d.Hosts {
		former &^= 1 << h.ID
	}
	for id := range 32 {
		if former&(1<<id) != 0 {
			ids = append(ids, id)
		}
	}
	return ids, former&needed == 0
}

func (a *agent) forget(ids []int) error {
	for _, id := range ids {
		if err := run(a.program("urbdsetup"), "forget-peer", a.job.Resource, strconv.Itoa(id), "--keep-record"); err != nil {
			return err
		}
	}
	return nil
}

// acceptPeer forgets the stored key of a peer. While the resource is up, it asks the daemon to do so.
func (a *agent) acceptPeer(nodeID uint32) error {
	switch r, err := a.state(); {
	case err != nil:
		return err
	case r == nil:
		book, _ := knownpeers.Open(statefile.NewHome(statefile.Usual(), a.job.Resource)) // A file that cannot be read counts as a key of every peer.
		if book.NodeIDs()&(1<<nodeID) != 0 {
			book.Forget(1 << nodeID)
			return book.Store()
		}
	case r.Facts.KnownPeers&(1<<nodeID) != 0:
		return run(a.program("urbdsetup"), "forget-peer", a.job.Resource, strconv.Itoa(int(nodeID)), "--only-key")
	}
	return nil
}

// disconnectWitness does StepDisconnectWitness. An orderly disconnect lets a Primary first arrange to do without the
// witness's vote.
func (a *agent) disconnectWitness() error {
	r, err := a.state()
	k := protocol.WitnessConnection(r)
	if err != nil || k == nil {
		return err
	}
	disconnect := []string{"disconnect", a.job.Resource, fmt.Sprint(k.PeerNodeID)}
	if run(a.program("urbdsetup"), disconnect...) == nil {
		return nil
	}
	return run(a.program("urbdsetup"), append(disconnect, "--force")...)
}

func (a *agent) readKeys(d *protocol.Definition) *protocol.Keyring {
	if d == nil {
		return nil
	}
	keys := &protocol.Keyring{Own: knownpeers.PublicKey(statefile.Usual()), Expected: map[int][]byte{}}
	book, _ := knownpeers.Open(statefile.NewHome(statefile.Usual(), a.job.Resource)) // A file that cannot be read has lost all keys.
	for _, h := range d.Hosts {
		if key := book.Known(uint32(h.ID), h.Name); key != nil || book.IsLost(uint32(h.ID)) {
			keys.Expected[h.ID] = key
		}
	}
	return keys
}

// noteRemoved makes the daemon remember peers that are about to leave the file, so that it can tell them of their
// removal. It takes their addresses from the daemon, so a repeated run finds nothing to do.
func (a *agent) noteRemoved(names []string) error {
	if len(names) == 0 {
		return nil
	}
	r, err := a.state()
	if err != nil || r == nil {
		return err
	}
	for _, k := range r.Connections {
		if !protocol.HasName(names, k.Net.Name) {
			continue
		}
		n := removed.Node{Name: k.Net.Name, NodeID: k.PeerNodeID}
		for _, p := range k.Paths {
			n.Paths = append(n.Paths, removed.Path{Local: p.MyAddr.AddrPort, Remote: p.PeerAddr.AddrPort})
		}
		if err := removed.Add(statefile.NewHome(statefile.Usual(), r.Name), n); err != nil {
			return fmt.Errorf("%s could not be told of its removal later: %w", n.Name, err)
		}
	}
	return nil
}
