package provision

import (
	"bytes"
	"fmt"

	"github.com/urbd/urbd/internal/kept"
	"github.com/urbd/urbd/internal/ondisk/knownpeers"
)

// This file has nodes accept a peer that stays in the resource, and that they would refuse by its key. ssh vouches for
// the machine. A key that is still right is never given up, because a stranger at the peer's address would be let in then.

// keyring has the public keys that a node has stored.
type keyring struct {
	Own []byte `json:"Own"` // It is nil if the node has none yet.
	// Demanded has what the node demands of its peers, by node-id. A key is empty if it is lost, and no machine passes then.
	Demanded map[int][]byte `json:"Demanded"`
}

func (a *agent) readKeys(d *definition) *keyring {
	if d == nil {
		return nil
	}
	keys := &keyring{Own: knownpeers.PublicKey(kept.Usual()), Demanded: map[int][]byte{}}
	book, _ := knownpeers.Open(kept.NewHome(kept.Usual(), a.job.Resource)) // A file that cannot be read has lost all keys.
	for _, h := range d.Hosts {
		if key := book.Known(uint32(h.ID), h.Name); key != nil || book.IsLost(uint32(h.ID)) {
			keys.Demanded[h.ID] = key
		}
	}
	return keys
}

// An acceptance is a node that is to give up what it demands of a peer.
type acceptance struct {
	node   *participant
	peer   string
	peerID int
}

// acceptances leaves out the machines that join, which are introduced in their own stage.
func (c *change) acceptances() (all []acceptance) {
	stays := func(p *participant) bool { return c.targets[p.name].wanted != nil && !c.joins(p) }
	for _, node := range c.reached() {
		for _, peer := range c.reached() {
			h := node.Definition.host(peer.name)
			if node == peer || h == nil || node.Keys == nil || !stays(node) || !stays(peer) || hasName(node.peerNames(isConnected), peer.name) {
				continue
			}
			key, isDemanded := node.Keys.Demanded[h.ID]
			if isDemanded && (len(key) == 0 || peer.Keys == nil || !bytes.Equal(key, peer.Keys.Own)) {
				all = append(all, acceptance{node, peer.name, h.ID})
			}
		}
	}
	return all
}

func (c *change) showAcceptances() {
	for _, a := range c.acceptances() {
		fmt.Fprintf(c.out, "%s will accept %s, whose present key it does not know.\n", a.node.name, a.peer)
	}
}

func (c *change) acceptPeers() error {
	for _, a := range c.acceptances() {
		if _, err := a.node.do(stepAccept, changeRequest{Newcomer: uint32(a.peerID)}); err != nil {
			return err
		}
	}
	return nil
}
