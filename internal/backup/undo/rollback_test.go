package undo

import (
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// A rollback that misses a write goes by a snapshot that lacks it, and so leaves that block as it is.
func TestOnlyDisksVouchThatNobodyHasWritten(t *testing.T) {
	r := &control.Resource{Devices: make([]control.Device, 2)}
	r.Devices[0].Info.DiskState, r.Devices[1].Info.DiskState = genl.UpToDate, genl.UpToDate
	before := trafficOf(r)
	if r.Devices[1].Stats.Write++; before == 0 || trafficOf(r) == before {
		t.Errorf("the traffic is %d before a write, and %d after it", before, trafficOf(r))
	}
	if r.Devices[0].Info.DiskState = genl.Diskless; trafficOf(r) != 0 {
		t.Error("a volume without a disk counts no write, and is believed")
	}
}
