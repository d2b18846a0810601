package replication

import (
	"strconv"
	"strings"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// This file names nodes in the texts that people read. No rule depends on it.

// nameOf returns the name of a node for a message. It gives the node-id only if the name is not known, as for a former
// peer.
func (c *Core) nameOf(node uint8) string {
	switch n := c.connOf(node); {
	case node == c.cfg.NodeID:
		return "this node"
	case n != nil && n.net.Witness:
		return "the witness"
	case n != nil && n.net.PeerName != "":
		return n.net.PeerName
	}
	return "node-id " + strconv.Itoa(int(node))
}

// name returns the peer's name for a message.
func (n *Connection) name() string { return n.c.nameOf(n.peer) }

// namesOf returns a list such as "this node, beta and the witness".
func (c *Core) namesOf(set nodes.Set) string {
	var names []string
	set.Each(func(node int) { names = append(names, c.nameOf(uint8(node))) })
	switch last := len(names) - 1; last {
	case -1:
		return "no node"
	case 0:
		return names[0]
	default:
		return strings.Join(names[:last], ", ") + " and " + names[last]
	}
}

// nameOfFirst names one node of a set that is not empty.
func (c *Core) nameOfFirst(set nodes.Set) string { return c.namesOf(set & -set) }

// voteFolders describes for a message where the given nodes store their votes.
func (c *Core) voteFolders(set nodes.Set) string {
	var folders []string
	for _, n := range c.connections() {
		if n != nil && n.net.Witness && set&n.node() != 0 {
			folders, set = append(folders, "the folder of the witness"), set&^n.node()
		}
	}
	if set != 0 {
		folders = append(folders, "/var/lib/urbd on "+c.namesOf(set))
	}
	return strings.Join(folders, " and ")
}
