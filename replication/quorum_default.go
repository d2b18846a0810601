package replication

import "math/bits"

// This file has the quorum of a resource whose options name none. It depends on the record, the value by which the
// nodes agree by Paxos on their Primary and their generation (record_step.go).
//
// Such a resource has quorum majority for as long as it has a record. A first record needs three or more nodes that are
// all connected to each other, and all able to keep one. So the default never begins at a moment at which it would stop
// a Primary. Without a record the pair's rule applies (quorum_pair_rule.go).

// wantsRecord reports whether the options ask for a record.
func (c *Core) wantsRecord() bool {
	opts := c.cfg.Options.Quorum
	return opts.Nodes == QuorumMajority || opts.IsDefault && c.cluster.active
}

// hasDefaultQuorum reports whether votes are counted although no option says so.
func (c *Core) hasDefaultQuorum() bool {
	return c.cfg.Options.Quorum.IsDefault && (c.cluster.awaitsQuorum || c.hasRecord())
}

// keepDefaultQuorum keeps the end of a record from releasing a Primary that has no quorum. The record may have ended
// because an administrator has forced another node to be Primary.
func (c *Core) keepDefaultQuorum() {
	c.cluster.awaitsQuorum = c.cfg.Options.Quorum.IsDefault && c.noQuorum && c.inUse()
}

// hasTooFewVoters reports whether the default quorum would be that of a pair, whose Primary stops when it loses its peer.
// A record ends for that reason only when the remaining nodes agree, because each node passes through such a
// configuration while it is brought up or taken down.
func (d *Device) hasTooFewVoters() bool {
	voters := 1
	for _, p := range d.peerDevices() {
		if p != nil && !p.hasNoVote() {
			voters++
		}
	}
	if voters >= 3 || !d.c.cfg.Options.Quorum.IsDefault {
		return false
	}
	if !d.record.rules.InForce() {
		return true
	}
	members, configured := d.memberSet(), d.configuredNodes()
	isLast := members == 0 && d.record.rules.Newest().Voters != d.c.self()
	return members|d.c.self() == configured && d.record.rules.ConfiguredOn(members)&^configured == 0 && !isLast
}

// awaitsFirstRecord reports whether we have promised a term for a first record, and have not heard whether that record
// was made. We must not become Primary then: we would go on alone by the pair's rule, while the others had quorum.
func (d *Device) awaitsFirstRecord() bool {
	return d.c.cfg.Options.Quorum.IsDefault && d.record.rules.IsBeingFounded()
}

// expectsRecord reports whether the resource has the default quorum and enough nodes for a record, so that an
// administrator may expect one.
func (d *Device) expectsRecord() bool {
	return d.c.cfg.Options.Quorum.IsDefault && bits.OnesCount64(uint64(d.configuredNodes()|d.c.unknownNodes())) >= 3
}
