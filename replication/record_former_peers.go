package replication

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/record"
)

// This file is about the nodes that have been removed from the configuration, and still have a vote in the volume's
// record, the value by which the nodes agree on their Primary (record_step.go). A node is forgotten when forget-peer
// has removed it from the meta data too.

// FormerPeers are the nodes that have a disk according to a volume's meta data, but are not configured. They count as
// missing until they are forgotten.
type FormerPeers struct {
	Nodes uint32 // Bit n stands for the node-id n.

	// Dispensable says that the volume has a record, and keeps the record if all former peers are forgotten. The record
	// then prevents those nodes from having a quorum of their own beside ours.
	Dispensable bool
}

func (d *Device) formerPeers() FormerPeers {
	return FormerPeers{Nodes: uint32(nodes.Of(d.unconfigured()...)),
		Dispensable: d.recorded() && d.record.rules.CouldCount(d.configuredNodes(), d.memberSet())}
}

// dismissedVoters returns the voters that neither we nor any connected peer have in the configuration. A node
// without meta data cannot be told to forget a voter, so it treats these voters as forgotten. The result is empty
// on a node with an attached disk.
func (d *Device) dismissedVoters(f *record.Facts) nodes.Set {
	if d.attached() {
		return 0
	}
	return d.record.rules.Newest().Voters &^ (f.Mesh | d.record.rules.ConfiguredOn(f.Members))
}
