package promoter

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/replication/state"
)

// This file keeps a service on one node when the resource has no record. The record is the value, agreed by a majority,
// that names the Primary and so allows only one. There is none after 'primary --force' until all nodes are back, on a
// single node, and on the pair that a single node grows into.
//
//  1. Without a record, no promoter takes over from a lost node. It promotes its own node only if every other disk is
//     connected or is excluded from quorum: it has left as Outdated, or an administrator has declared it gone.
//  2. So only an administrator can replace a Primary without a record. Such a Primary runs the service for as long as
//     it has quorum, and needs no lease for the addresses. It stops the service when it connects to another Primary.
//  3. A node that was promoted by force may run the service while the others still have their record. They find out
//     when they connect to it. So no promoter promotes during a split brain, nor in the first seconds after a boot
//     while a peer with a disk has not connected yet.

func hasRecord(r *control.Resource) bool {
	return !slices.ContainsFunc(r.Devices, func(d control.Device) bool { return !health.HasPromise(&d) })
}

// allowsOneWriter reports whether the quorum settings allow at most one writer: by a majority, by the rule for pairs,
// or because there is no peer.
func allowsOneWriter(r *control.Resource) bool {
	return r.Opts.QuorumIsUnset() || r.Quorum() == genl.QuorumMajority || len(r.Connections) == 0
}

// wantsRecord reports whether the options and the peers, as far as this node knows them, allow a record.
func wantsRecord(r *control.Resource) bool {
	standsInTheWay := func(c control.Connection) bool {
		refuses := slices.ContainsFunc(c.PeerDevices, func(p control.PeerDevice) bool { return !p.Facts.WantsRecord })
		isFullMember := len(r.Connections) > 1 && c.Net.Witness == "" && c.Info.State == genl.Connected
		return c.Net.WireProtocol != genl.ProtocolC || isFullMember && refuses
	}
	return allowsOneWriter(r) && !r.Facts.LocalFlush && !slices.ContainsFunc(r.Connections, standsInTheWay)
}

// WhyIneligible returns why a resource cannot have a service, with advice, or "" if it can.
func WhyIneligible(r *control.Resource) string {
	if by := r.Facts.RemovedBy; by != "" {
		return fmt.Sprintf("this node has been removed from %s, and %s may run the service. 'urbdadm health %[1]s' says what to do", r.Name, by)
	}
	if last := r.Restore(); last.IsUnfinished() {
		return last.Refusal(r.Name)
	}
	cannot := r.Name + " cannot have a service, because "
	if slices.ContainsFunc(r.Connections, func(c control.Connection) bool { return c.Net.TwoPrimaries }) {
		return cannot + "it allows two Primaries, and both would mount the volumes. Remove allow-two-primaries on all nodes, and run 'urbdadm adjust " + r.Name + "' there"
	}
	if len(r.Connections) > 0 && !hasRecord(r) && !wantsRecord(r) {
		return cannot + "it does not have the promise 'urbd', so a failover could lose writes. That needs quorum majority, protocol C, and urbd on all nodes. " +
			"'urbdadm health " + r.Name + "' says more"
	}
	return ""
}

// absentPeer returns the name of the first peer that is not connected and fits, or "".
func absentPeer(r *control.Resource, fits func(*control.Connection) bool) string {
	for i := range r.Connections {
		if c := &r.Connections[i]; c.Info.State != genl.Connected && fits(c) {
			return c.Net.Name
		}
	}
	return ""
}

// rivalOf names the peer that has been Primary at the same time as this node, without a record (point 2 above), or
// returns "".
func rivalOf(r *control.Resource) string {
	return absentPeer(r, func(c *control.Connection) bool { return !hasRecord(r) && c.Facts.Cause == state.CauseTwoPrimaries })
}

// needsNoLease reports whether this node is a Primary without a record (point 2 above). A diskless Primary does not
// qualify, because it may notice a lost connection later than its peers do.
func needsNoLease(r *control.Resource) bool {
	return r.Info.Role == genl.RolePrimary && !hasRecord(r) && allowsOneWriter(r) && hasOwnDisks(r)
}

// hasUnmetDisk reports whether a peer with a disk has not been connected since the resource came up (point 3 above).
func hasUnmetDisk(r *control.Resource) bool {
	return absentPeer(r, func(c *control.Connection) bool {
		return c.Facts.DisconnectedSince == 0 && slices.ContainsFunc(c.PeerDevices, func(p control.PeerDevice) bool { return p.Conf.Bitmap })
	}) != ""
}

// mayRunElsewhere returns why this node must not start the service because another node may be running it, or "".
func mayRunElsewhere(r *control.Resource) string {
	diverged := absentPeer(r, func(c *control.Connection) bool { return health.InSplitBrain(r, c) })
	isUnaccounted := func(d control.Device) bool { return !d.Facts.AbsentDisksAreExcluded }
	switch rival := rivalOf(r); {
	case rival != "":
		return fmt.Sprintf("%s was Primary too when the two nodes met, and may run the service. Connect them again, as 'urbdadm health %s' says", rival, r.Name)
	case !hasRecord(r) && !hasOwnDisks(r):
		return r.Name + " does not have the promise 'urbd' at present, so only a node with a disk runs the service"
	case r.Info.Role == genl.RolePrimary:
		return ""
	case diverged != "":
		return fmt.Sprintf("%s has gone on without this node, and may run the service. Repair the split brain, as 'urbdadm health %s' says", diverged, r.Name)
	case !hasRecord(r) && slices.ContainsFunc(r.Devices, isUnaccounted):
		return r.Name + " does not have the promise 'urbd' at present, and a node that is away may have gone on without this one. Bring that node back"
	}
	return ""
}
