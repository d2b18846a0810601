package apply

import (
	"bytes"
	"fmt"

	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/protocol"
)

// This file has nodes accept a peer that stays in the resource, and that they would refuse by its key. ssh vouches for
// the machine. A key that is still right is never given up, because a stranger at the peer's address would be let in then.

// An keyReset is a node that is to give up what it demands of a peer.
type keyReset struct {
	node   *nodeset.Node
	peer   string
	peerID int
}

// keyResets leaves out the machines that join, which are introduced in their own stage.
func (c *change) keyResets() (all []keyReset) {
	stays := func(p *nodeset.Node) bool { return c.targets[p.NodeName].wanted != nil && !c.joins(p) }
	for _, node := range c.Reached() {
		for _, peer := range c.Reached() {
			h := node.Definition.Host(peer.NodeName)
			if node == peer || h == nil || node.Keys == nil || !stays(node) || !stays(peer) || protocol.HasName(node.PeerNames(nodeset.IsConnected), peer.NodeName) {
				continue
			}
			key, isExpected := node.Keys.Expected[h.ID]
			if isExpected && (len(key) == 0 || peer.Keys == nil || !bytes.Equal(key, peer.Keys.Own)) {
				all = append(all, keyReset{node, peer.NodeName, h.ID})
			}
		}
	}
	return all
}

func (c *change) showKeyResets() {
	for _, a := range c.keyResets() {
		fmt.Fprintf(c.out, "%s will accept %s, whose present key it does not know.\n", a.node.NodeName, a.peer)
	}
}

func (c *change) acceptPeers() error {
	for _, a := range c.keyResets() {
		if _, err := a.node.Do(protocol.StepAccept, protocol.ChangeRequest{JoiningNodeID: uint32(a.peerID)}); err != nil {
			return err
		}
	}
	return nil
}
