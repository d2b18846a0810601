package promoter

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/replication/state"
)

// This file keeps a service to one node also where the resource has no record. That is so after 'primary --force' until
// all nodes are back, on a single node, and on the pair that a single node grows into.
//
//  1. Without a record no promoter takes over from a node that is lost. It promotes its own node only if each other disk
//     is connected, or has been excused: it has left as Outdated, or an administrator has declared it gone.
//  2. So a Primary without a record has no successor but one that an administrator makes. It runs the service for as long as
//     it has quorum, and needs no lease for the addresses. It stops when it meets another Primary.
//  3. A node that was forced may have the service although the others still have their record. They learn that when they meet
//     it. So no promoter promotes beside a split brain, nor in the first seconds after a boot while a disk is not met yet.

func hasRecord(r *control.Resource) bool {
	return !slices.ContainsFunc(r.Devices, func(d control.Device) bool { return !health.HasPromise(&d) })
}

// allowsOneWriter reports whether this node goes by a majority, or by the rule of a pair, or has no peer.
func allowsOneWriter(r *control.Resource) bool {
	return r.Opts.QuorumIsUnset() || r.Quorum() == genl.QuorumMajority || len(r.Connections) == 0
}

// wantsRecord reports whether all that this node knows of the options and the peers allows a record.
func wantsRecord(r *control.Resource) bool {
	standsInTheWay := func(c control.Connection) bool {
		refuses := slices.ContainsFunc(c.PeerDevices, func(p control.PeerDevice) bool { return !p.Facts.WantsRecord })
		isFullMember := len(r.Connections) > 1 && c.Net.Witness == "" && c.Info.State == genl.Connected
		return c.Net.WireProtocol != genl.ProtocolC || isFullMember && refuses
	}
	return allowsOneWriter(r) && !r.Facts.LocalFlush && !slices.ContainsFunc(r.Connections, standsInTheWay)
}

// WhyIneligible says why a resource cannot have a service, and what to do. It returns "" if it can.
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

// rivalOf names the peer that has been Primary beside this node without a record (rule 2), or returns "".
func rivalOf(r *control.Resource) string {
	return absentPeer(r, func(c *control.Connection) bool { return !hasRecord(r) && c.Facts.Cause == state.CauseTwoPrimaries })
}

// needsNoLease reports whether this node is the Primary of rule 2. One without a disk is not, because it may learn later than
// the disks that it has lost them.
func needsNoLease(r *control.Resource) bool {
	return r.Info.Role == genl.RolePrimary && !hasRecord(r) && allowsOneWriter(r) && hasOwnDisks(r)
}

// hasUnmetDisk reports whether a peer with a disk has not been connected since the resource came up (rule 3).
func hasUnmetDisk(r *control.Resource) bool {
	return absentPeer(r, func(c *control.Connection) bool {
		return c.Facts.DisconnectedSince == 0 && slices.ContainsFunc(c.PeerDevices, func(p control.PeerDevice) bool { return p.Conf.Bitmap })
	}) != ""
}

// mayRunElsewhere says why this node must not begin the service although the resource is fit for one, or returns "".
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
