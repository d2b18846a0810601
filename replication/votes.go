package replication

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/quorum"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
)

// This file is what the nodes of a volume count for, when it is about quorum.

// failsWithoutQuorum tells whether requests fail since too few nodes are there.
func (c *Core) failsWithoutQuorum() bool {
	return c.noQuorum && !c.cfg.Options.Quorum.Suspend && c.susp&SuspQuorum == 0
}

func (d *Device) votes() []quorum.Vote {
	mine := quorum.Present
	switch {
	case d.disk == state.UpToDate:
		mine = quorum.UpToDate
	case d.disk == state.Diskless && d.client:
		mine = quorum.Diskless
	case d.disk == state.Diskless:
		mine = quorum.Unknown
	}
	all := []quorum.Vote{mine}
	for _, p := range d.pds() {
		if p == nil {
			continue
		}
		all = append(all, p.vote())
		if d.disk == state.Diskless && p.established() && p.disk == state.UpToDate && p.words().quorate && d.c.cfg.Options.Quorum.Redundancy == 0 {
			all = append(all, quorum.Quorate)
		}
	}
	for _, node := range d.unconfigured() {
		vote := quorum.Unknown
		if d.super.Peers[node].Flags&md.PeerOutdated != 0 {
			vote = quorum.Outdated
		}
		all = append(all, vote)
	}
	return all
}

func (p *PeerDevice) vote() quorum.Vote {
	switch there := p.established(); {
	case p.client() && p.conf.NoTiebreaker, p.conn.net.NoRemoteRead:
		return quorum.None
	case p.client() && there:
		return quorum.Diskless
	case p.client():
		return quorum.MissingDiskless
	case there && p.disk == state.UpToDate:
		return quorum.UpToDate
	case there:
		return quorum.Present
	case p.excused:
		return quorum.Outdated
	case p.quorumless && p.dev.c.cfg.Options.Quorum.Redundancy == 0: // else fewer copies would do
		return quorum.Quorumless
	}
	return quorum.Unknown
}

// noteQuorumless notes who had no part in a change that was made while we have quorum: those have none.
// reached is 0 if that is not known.
func (d *Device) noteQuorumless(reached nodes.Set) {
	for _, p := range d.pds() {
		if p != nil {
			p.quorumless = d.quorate && reached != 0 && !reached.Has(int(p.conn.peer)) && !p.conn.usable()
		}
	}
}

// client tells whether the peer is meant to have no disk.
func (p *PeerDevice) client() bool {
	return p.conf.Client && !(p.established() && p.disk > state.Diskless)
}

// unconfigured are the nodes that have a disk by our meta data, and no connection.
func (d *Device) unconfigured() (ids []int) {
	for i := range d.super.Peers {
		if r := &d.super.Peers[i]; d.bm != nil && r.BitmapIndex >= 0 && r.Flags&md.PeerDeviceSeen != 0 && i != int(d.c.cfg.NodeID) && d.c.connOf(uint8(i)) == nil {
			ids = append(ids, i)
		}
	}
	return ids
}
