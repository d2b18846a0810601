package engine

import (
	"context"

	"github.com/urbd/urbd/replication"
)

// This file gives up a disk that the core leaves behind, and supports its later reattach. The core leaves a disk behind
// when the disk hangs and the volume can go on with the peers' disks. No administrator has asked for that, so the
// daemon attaches the disk again by itself. hang.go does the actual giving up.

// leaveDisksBehind gives up the disks that the core names in its trace.
func (e *Engine) leaveDisksBehind(trace []replication.Transition) {
	for i := range trace {
		if trace[i].Kind != replication.StDiskHangs {
			continue
		}
		v := e.volume(uint16(trace[i].Vol))
		hung := v.disk
		e.box.self(func() { // giveUp steps the core, whose effects are still being carried out now.
			if hung != nil && v.disk == hung && !v.lost() {
				v.hang.wasLeftBehind = true
				v.saveListedErrors()
				v.giveUp()
			}
		})
	}
}

// DiskWasLeftBehind reports whether the last disk of a volume was given up although no administrator and no option
// has asked for that. The answer holds until the next disk is attached.
func (e *Engine) DiskWasLeftBehind(ctx context.Context, vol uint16) (bool, error) {
	return call(ctx, e, func(reply chan<- bool) { reply <- e.anyVolume(vol).hang.wasLeftBehind })
}

// ReattachDisk is AttachDisk for a disk that was left behind. No administrator watches the CmdAttach that follows, so
// the disk is left behind again if it hangs meanwhile.
func (e *Engine) ReattachDisk(ctx context.Context, vol uint16, open OpenDisk) error {
	return e.attachDisk(ctx, vol, open, true)
}
