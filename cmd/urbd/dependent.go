package main

import (
	"fmt"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
)

// An upgrade breaks the connections for a moment. If a Primary on another node is being resynchronised from this node
// alone, it has no good data during that moment, and its applications get I/O errors. A Primary is in that state right
// after its own upgrade in a dual-Primary resource, which is just when a rolling upgrade reaches the next node.

const (
	dependentPrimaryTimeout = 10 * time.Second
	dependentPrimaryPoll    = 100 * time.Millisecond
)

// awaitNoDependentPrimary waits a while for such resyncs to end. If they do not, its error names the Primary.
func awaitNoDependentPrimary(snapshot func() []control.Resource) error {
	for end := time.Now().Add(dependentPrimaryTimeout); ; time.Sleep(dependentPrimaryPoll) {
		if err := dependentPrimary(snapshot()); err == nil || time.Now().After(end) {
			return err
		}
	}
}

// dependentPrimary returns an error that names a Primary whose only good data are on this node, or nil if there is
// none.
func dependentPrimary(tree []control.Resource) error {
	for i := range tree {
		r := &tree[i]
		if replication.OnNoData(r.Opts.OnNoData) == replication.OnDSuspendIO {
			continue
		}
		for k := range r.Connections {
			c := &r.Connections[k]
			for _, p := range c.PeerDevices {
				if c.Info.Role == genl.RolePrimary && isSyncSource(p.Info.ReplState) && !servedByPeer(r, p.Volume) {
					return fmt.Errorf("%s is Primary of %s, and its I/O would fail: this node has the only good data while it is synchronised. Try again after urbdadm wait-sync %[2]s",
						c.Net.Name, r.Name)
				}
			}
		}
	}
	return nil
}

func isSyncSource(r genl.Repl) bool {
	return r == genl.WFBitMapS || r == genl.SyncSource || r == genl.PausedSyncS
}

func servedByPeer(r *control.Resource, volume uint32) bool {
	for i := range r.Connections {
		for _, p := range r.Connections[i].PeerDevices {
			if p.Volume == volume && p.Info.DiskState == genl.UpToDate {
				return true
			}
		}
	}
	return false
}
