package health

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
)

// This file predicts which commands would end the promise, and when a promotion would risk a split brain. The promise
// is urbd's guarantee of one writer and no lost write. A volume has it while its nodes keep a record, their majority
// agreement on the Primary. urbdadm checks these harms before it runs such a command.

// endOfPromise returns the harm of a step that ends the records of the volumes for which fits is true. reason has a %s
// for their names.
func endOfPromise(r *control.Resource, fits func(*volume) bool, reason, until string) []Harm {
	var names []string
	for i := range r.Devices {
		if v := volumeOf(r, &r.Devices[i]); HasPromise(v.Device) && fits(v) {
			names = append(names, v.target())
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []Harm{{Resource: r.Name, Reason: fmt.Sprintf(reason, prose.List(names, "and")), Until: until}}
}

const untilNewRecord = "Only DRBD's promise then holds until all nodes are connected and have made a new record."

// HarmOfOption lists what it would cost to set an option that allows no record, such as "protocol A".
func HarmOfOption(r *control.Resource, option string) []Harm {
	return endOfPromise(r, func(*volume) bool { return true }, "With '"+option+"' the promise would end for %s, on all nodes.",
		"Only DRBD's promise then holds until all nodes have 'quorum majority' and protocol C again.")
}

// HarmOfDiscarding lists what it would cost to connect with --discard-my-data.
func HarmOfDiscarding(r *control.Resource) []Harm {
	return endOfPromise(r, func(v *volume) bool { return v.Info.DiskState > genl.Inconsistent },
		"If this node has answered writes to %s that the peer lacks, they would be given up, and the promise would end.", untilNewRecord)
}

// HarmOfForgetting lists what it would cost to forget the peers with these node-ids.
func HarmOfForgetting(r *control.Resource, ids []uint32) []Harm {
	mayEnd := func(v *volume) bool {
		return slices.ContainsFunc(ids, func(id uint32) bool {
			c := r.Connection(id)
			isRefused := c != nil && c.Info.State == genl.Connected
			isDispensable := v.Facts.FormerPeersDispensable && v.Facts.FormerPeers&(1<<id) != 0
			return !isRefused && !isDispensable
		})
	}
	return endOfPromise(r, mayEnd, "If half the voters or more are forgotten, the promise would end for %s, and what they have written without this node would be given up.", untilNewRecord)
}

// HarmOfNewGeneration lists what "new-current-uuid" with --clear-bitmap or --force-resync would cost.
func HarmOfNewGeneration(r *control.Resource, number uint32) []Harm {
	return endOfPromise(r, func(v *volume) bool { return v.Volume == number },
		"The promise would end for %s: the record knows nothing of data that are declared good in this way.", "Go on only if none of its disks has data that matter.")
}

// HarmOfPromotion lists what "primary" would put at risk.
func HarmOfPromotion(r *control.Resource, force bool) (all []Harm) {
	if r.Info.Role == genl.RolePrimary {
		return nil
	}
	var writers, unknown []string
	for i := range r.Devices {
		v := volumeOf(r, &r.Devices[i])
		isRefused := !force && v.Info.DiskState < genl.Consistent && len(v.goodPeers()) == 0
		isChecked := r.ObeysPairRule() && (!force || r.Facts.MayPromote && !r.Fences())
		if isRefused || isChecked || len(v.awayDisks()) == 0 || v.isGuardedByQuorum(r, force) {
			continue
		}
		writers = append(writers, v.names(func(p peer) bool { return !p.connected() && p.conn.Facts.LastRole == genl.RolePrimary })...)
		unknown = append(unknown, v.names(peer.mayBePrimaryUnseen)...)
	}
	const risk = " No quorum keeps two nodes from writing, so this promotion may make a split brain, in which the writes of one node are lost."
	for _, name := range slices.Compact(slices.Sorted(slices.Values(writers))) {
		all = append(all, Harm{Resource: r.Name, Reason: fmt.Sprintf("%s is out of reach, and was Primary of %s when it was last heard.", name, r.Name) + risk,
			Until: "Make sure first that " + name + " is switched off or Secondary."})
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(unknown))) {
		all = append(all, Harm{Resource: r.Name, Reason: fmt.Sprintf("%s is out of reach, and may be Primary of %s: this daemon has not heard from it yet.", name, r.Name) + risk,
			Until: "Make sure first that " + name + " is switched off or Secondary."})
	}
	if !force {
		return all
	}
	needsForce := func(v *volume) bool { return !v.Info.HasQuorum || !v.good() && len(v.goodPeers()) == 0 }
	return append(all, endOfPromise(r, needsForce, "With --force the promise would end for %s, and answered writes that this node lacks would be given up.", untilNewRecord)...)
}

// mayBePrimaryUnseen reports whether a peer is out of reach, has never told this daemon its role, and is not known to
// be Outdated.
func (p peer) mayBePrimaryUnseen() bool {
	return !p.connected() && p.conn.Facts.LastRole == genl.RoleUnknown && p.Stats.Flags&genl.MDFPeerOutdated == 0
}

// isGuardedByQuorum reports whether quorum keeps this node and the nodes out of reach from both writing.
func (v *volume) isGuardedByQuorum(r *control.Resource, force bool) bool {
	quorum := r.Quorum()
	isExclusive := quorum == genl.QuorumMajority || quorum == genl.QuorumAll || 2*int(quorum) > v.copies()
	return isExclusive && (!force || v.Info.HasQuorum)
}
