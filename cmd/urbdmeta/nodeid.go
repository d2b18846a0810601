package main

import (
	"strconv"

	"github.com/urbd/urbd/replication/md"
)

// setNodeID makes the meta data those of a node with another id. The records of the peers stay as they
// are. urbdadm adjust runs it when the configuration gives this host another node-id.
func (c *call) setNodeID() error {
	if len(c.args) != 1 {
		return fail(exitUsage, "Required Argument missing")
	}
	id, err := strconv.Atoi(c.args[0])
	if err != nil || id < 0 || id >= md.MaxNodes {
		return fail(exitBadInput, "'%s' is no node id from 0 to %d.", c.args[0], md.MaxNodes-1)
	}
	f, err := c.loadClean()
	if err != nil {
		return err
	}
	switch {
	case f.Super.Version != md.V09:
		return fail(exitFailed, "Meta data of version 8 have no node id: there is nothing to change.")
	case f.Super.Peers[id].BitmapIndex >= 0:
		return fail(exitFailed, "Node %d is a peer in these meta data. Choose another id, or run forget-peer --node-id=%[1]d first.", id)
	}
	if old := f.Super.NodeID; old >= 0 && f.Super.Members>>old&1 != 0 {
		f.Super.Members = f.Super.Members&^(1<<old) | 1<<id
	}
	f.Super.NodeID, f.Super.Peers[id] = int32(id), md.Peer{BitmapIndex: -1}
	return f.Store()
}
