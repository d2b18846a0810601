package syncorder

import (
	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// waitsForOther reports whether the engine currently makes the resyncs of a volume wait because of
// resync-after.
func waitsForOther(r *control.Resource, d *control.Device) bool {
	return volume{r, d}.anyPeer(func(p *genl.PeerDeviceInfo) bool { return p.SuspDependency != 0 })
}

// mustWait follows the chain of resync-after from a volume. The volume has to wait while any volume on
// that chain is being synchronised or has its resync paused. Mirrors _drbd_may_sync_now.
func (all byMinor) mustWait(x volume) bool {
	if len(x.resource.Connections) == 0 { // There is no peer to synchronise with.
		return false
	}
	for range 1 << 10 {
		if x.device.Disk == nil || x.device.Info.DiskState == genl.Diskless || x.device.Disk.ResyncAfter < 0 {
			return false
		}
		after, there := all[uint32(x.device.Disk.ResyncAfter)]
		if !there {
			return false
		}
		if after.anyPeer(resyncsOrIsPaused) {
			return true
		}
		x = after
	}
	return false // The chain is a circle, which the checks of the options do not allow.
}

// resyncsOrIsPaused reports whether a resync is under way, or whether an administrator, the peer or resync-after
// has paused resyncs. A pause counts even if no resync is running.
func resyncsOrIsPaused(p *genl.PeerDeviceInfo) bool {
	return isResyncing(p) || p.SuspUser|p.SuspPeer|p.SuspDependency != 0
}
