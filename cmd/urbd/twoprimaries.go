package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// Each replacement of a daemon is followed by a resync. Release 0.2 can leave an answered write out of
// a resync if two Primaries write, and one of them is neither its source nor its target. This file refuses an
// upgrade from or to such a version while that could happen.

// participant is a node of a resource, as far as this file needs to know it.
type participant struct {
	name      string
	id        uint32
	isPrimary bool
	hasDisk   bool // The node is meant to have a disk for some volume.
}

// participants returns this node and its peers.
func participants(r *control.Resource) []participant {
	hasDisk := slices.ContainsFunc(r.Devices, func(d control.Device) bool { return !d.Info.IntentionalDiskless })
	all := []participant{{"this node", r.Opts.NodeID, r.Info.Role == genl.RolePrimary, hasDisk}}
	for i := range r.Connections {
		c := &r.Connections[i]
		hasDisk := slices.ContainsFunc(c.PeerDevices, func(d control.PeerDevice) bool { return !d.Info.PeerIntentionalDiskless })
		all = append(all, participant{c.Net.Name, c.PeerNodeID, c.Info.Role == genl.RolePrimary, hasDisk})
	}
	return all
}

// primariesBesideResync returns the Primaries of a resource if there are several, and a resync could run without
// one of them. The last one is the one to demote. That is a Primary without a disk, or else the one with the
// highest node-id, so that all nodes give the same advice.
func primariesBesideResync(r *control.Resource) []participant {
	all := participants(r)
	primaries := slices.DeleteFunc(slices.Clone(all), func(p participant) bool { return !p.isPrimary })
	disks := slices.DeleteFunc(all, func(p participant) bool { return !p.hasDisk })
	onlyBetweenPrimaries := len(primaries) == 2 && slices.Equal(disks, primaries)
	if len(primaries) < 2 || len(disks) < 2 || onlyBetweenPrimaries {
		return nil
	}
	slices.SortFunc(primaries, func(a, b participant) int {
		switch {
		case a.hasDisk == b.hasDisk:
			return int(a.id) - int(b.id)
		case a.hasDisk:
			return -1
		}
		return 1
	})
	return primaries
}

// refuseTwoPrimaries returns the refusal of an upgrade, or nil. older names the daemon that has the fault.
func refuseTwoPrimaries(older string, all []control.Resource) error {
	var errs []error
	for i := range all {
		r := &all[i]
		if primaries := primariesBesideResync(r); primaries != nil {
			first, last := primaries[0].name, primaries[len(primaries)-1].name
			errs = append(errs, fmt.Errorf("%s is Primary on %s and on %s; to demote one of them, run \"urbdadm secondary %[1]s\" on %[3]s",
				r.Name, first, last))
		}
	}
	if errs == nil {
		return nil
	}
	return fmt.Errorf("%s can lose a write in the resync that follows an upgrade, if two Primaries write meanwhile:\n  %s\n"+
		"Then try again. To upgrade all the same: urbd upgrade --force",
		older, listed(errors.Join(errs...)))
}

// isFromOlderDaemon reports whether the resources were listed by a daemon that has the fault. Such a daemon names
// no promise for its volumes.
func isFromOlderDaemon(all []control.Resource) bool {
	return slices.ContainsFunc(all, func(r control.Resource) bool {
		return slices.ContainsFunc(r.Devices, func(d control.Device) bool { return d.Stats.Promise == "" })
	})
}
