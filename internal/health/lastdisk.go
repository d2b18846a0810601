package health

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/replication/state"
)

// This file advises a node whose disk may be the last one left.

// forceAdvice returns the advice on how to force this node to serve without the disconnected disks. It returns "" if no
// disk is disconnected, if another Primary is known to be alive, or if this node has no data or a peer has better data.
func (j *checker) forceAdvice() string {
	isWhole := func(v *volume) bool { return v.Info.DiskState >= genl.Outdated }
	isBest := func(v *volume) bool {
		if isWhole(v) {
			return v.good() || len(v.goodPeers()) == 0
		}
		return v.Info.DiskState == genl.Inconsistent && !v.blank() && len(v.names(peer.hasData)) == 0
	}
	// A peer that expects another machine in this node's place is alive, and may have gone on with that machine.
	othersGoOn := func(v *volume) bool {
		return v.Facts.Replaced || slices.ContainsFunc(v.peers, func(p peer) bool {
			return p.primary() || p.followsPrimary() || !p.connected() && p.conn.Facts.Cause == state.CauseUnknownToPeer
		})
	}
	if !j.allVolumes(isBest) || slices.ContainsFunc(j.volumes, othersGoOn) {
		return ""
	}
	hasPromoter := j.Service != nil && j.Service.Mode == servicefile.Run && j.Service.Status != nil
	if hasPromoter && j.Service.Status.Phase != servicefile.Standby { // It is about to demote, which would undo the force.
		return ""
	}
	away := prose.List(j.volumes[0].awayDisks(), "and")
	if away == "" {
		return ""
	}
	if !j.allVolumes(isWhole) {
		return fmt.Sprintf("If you cannot get %s back, make sure that the power is off there, and start anew from a backup with 'urbdadm init --from', because the disk here mixes old and new blocks. "+
			"Only without a backup, use 'urbdadm primary --force %s' here, and check the file system before you mount it.", away, j.r.Name)
	}
	text := fmt.Sprintf("If you cannot get %s back, make sure that the power is off there, and run 'urbdadm primary --force %s' on %s. ", away, j.r.Name, j.Node)
	if hasPromoter {
		text += "The service then starts here. "
	}
	return text + "That gives up whatever was written without this node." + j.backupBeforeForce()
}
