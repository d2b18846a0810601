package node

import (
	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/unit"
)

// This file translates DRBD's options into those of the core.

func resOpts(o *control.ResourceOpts) replication.ResOpts {
	return replication.ResOpts{OnNoData: replication.OnNoData(o.OnNoData), Quorum: quorumOpts(o),
		ForceSecondary: o.OnSuspPrimaryOutdated != 0, TwoPCTimeout: o.TwoPCTimeout, TwoPCRetry: o.TwoPCRetryTimeout,
		PeerAckDelay: o.PeerAckDelay, PeerAckWindow: o.PeerAckWindow}
}

// quorumOpts translates the options of quorum. As in DRBD, quorum-minimum-redundancy needs the option quorum.
func quorumOpts(o *control.ResourceOpts) replication.QuorumOpts {
	if o.QuorumIsUnset() {
		return replication.QuorumOpts{IsDefault: true, Suspend: o.OnNoQuorum != 0}
	}
	return replication.QuorumOpts{Nodes: quorumOf(o.Quorum), Redundancy: quorumOf(o.QuorumMinRedundancy), Suspend: o.OnNoQuorum != 0}
}

// quorumOf translates a quorum option, which is a number of nodes, majority or all.
func quorumOf(v int32) int {
	switch v {
	case genl.QuorumMajority:
		return replication.QuorumMajority
	case genl.QuorumAll:
		return replication.QuorumAll
	}
	return int(v)
}

func netConf(c *control.NetConf) *replication.NetConf {
	return &replication.NetConf{
		PeerName:  c.Name,
		Protocol:  replication.Protocol(c.WireProtocol),
		AfterSB0P: c.AfterSB0P, AfterSB1P: c.AfterSB1P, AfterSB2P: c.AfterSB2P,
		RRConflict: c.RRConflict, AlwaysASBP: c.AlwaysASBP, TwoPrimaries: c.TwoPrimaries,
		IntegrityAlg: c.IntegrityAlg, VerifyAlg: c.VerifyAlg, CsumsAlg: c.CSumsAlg,
		CsumsCrash: c.CSumsAfterCrashOnly, OnCongestion: replication.OnCongestion(c.OnCongestion),
		CongFill: unit.Sector(c.CongFill), CongExtents: c.CongExtents,
		Timeout: c.Timeout, PingInt: c.PingInt, PingTimeo: c.PingTimeo, KoCount: c.KOCount,
		MaxBuffers: c.MaxBuffers, MaxEpochSize: c.MaxEpochSize,
		Fencing: replication.Fencing(c.FencingPolicy), UseRLE: c.UseRLE, NoRemoteRead: !c.AllowRemoteRead, Witness: c.Witness != "",
	}
}

func (r *resource) diskConf(volume uint32, c *control.DiskConf) replication.DiskConf {
	return replication.DiskConf{
		OnIOError: replication.OnIOError(c.OnIOError), DiskSize: unit.Sector(c.DiskSize),
		ALExtents: c.ALExtents, ALGrowsTo: r.logGrowsTo(volume, c), ALUpdates: c.ALUpdates, MDFlushes: c.MDFlushes,
		DiskFlushes: c.DiskFlushes, DiskDrain: c.DiskDrain,
		DiscardZeroes: c.DiscardZeroesIfAligned,
		ReadBalancing: uint8(c.ReadBalancing), RSDiscardGran: c.RSDiscardGranularity,
		DiskTimeout: c.DiskTimeout,
	}
}

func peerDeviceConf(c *control.PeerDeviceConf) *replication.PeerDeviceConf {
	return &replication.PeerDeviceConf{
		ResyncRate: c.ResyncRate, CPlanAhead: c.CPlanAhead, CDelayTarget: c.CDelayTarget,
		CFillTarget: c.CFillTarget, CMaxRate: c.CMaxRate, CMinRate: c.CMinRate, Client: !c.Bitmap, NoTiebreaker: !c.PeerTiebreaker,
		ResyncWithoutReplication: c.ResyncWithoutReplication, CMaxRateSet: c.CMaxRateSet,
	}
}
