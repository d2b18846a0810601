package apply

import (
	"bytes"
	"fmt"

	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/protocol"
)

// This file makes nodes accept a peer that stays in the resource, but that they would refuse because its key has
// changed. ssh has authenticated the machine. A stored key that is still right is never reset, because another machine
// at the peer's address could then get in.

// A keyReset is a node that is to forget the key that it expects of a peer.
type keyReset struct {
	node   *nodeset.Node
	peer   string
	peerID int
}

// keyResets returns the keys to forget. It leaves out joining machines, which are introduced in their own stage.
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
