package syncorder

import (
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
)

// The order of resyncs follows the options, over several hops and resources.
func TestResyncOrder(t *testing.T) {
	dev := func(minor uint32, after int32, repl genl.Repl, dep uint32) control.Resource {
		c := controltest.NewDiskConf()
		c.ResyncAfter = after
		return control.Resource{Name: string(rune('a' + minor)), Devices: []control.Device{{Minor: minor, Disk: &c,
			Info: genl.DeviceInfo{DiskState: genl.UpToDate}}},
			Connections: []control.Connection{{PeerDevices: []control.PeerDevice{{Minor: minor,
				Info: genl.PeerDeviceInfo{ReplState: repl, SuspDependency: dep}}}}}}
	}
	for _, c := range []struct {
		name string
		tree []control.Resource
		want []bool
	}{
		{"nobody syncs", []control.Resource{dev(0, -1, genl.Established, 0), dev(1, 0, genl.Established, 0)}, []bool{false, false}},
		{"the first syncs", []control.Resource{dev(0, -1, genl.SyncTarget, 0), dev(1, 0, genl.SyncTarget, 0)}, []bool{false, true}},
		{"a verify is no resync", []control.Resource{dev(0, -1, genl.VerifyS, 0), dev(1, 0, genl.SyncTarget, 0)}, []bool{false, false}},
		{"a paused one counts", []control.Resource{dev(0, -1, genl.PausedSyncS, 0), dev(1, 0, genl.Established, 0)}, []bool{false, true}},
		{"over two hops", []control.Resource{dev(0, -1, genl.SyncSource, 0), dev(1, 0, genl.Established, 0), dev(2, 1, genl.SyncSource, 0)}, []bool{false, true, true}},
		{"one that is not there", []control.Resource{dev(1, 7, genl.SyncTarget, 0)}, []bool{false}},
		{"a circle", []control.Resource{dev(0, 1, genl.Established, 0), dev(1, 0, genl.Established, 0)}, []bool{false, false}},
	} {
		all := volumesOf(c.tree)
		for i := range c.tree {
			if got := all.mustWait(all[c.tree[i].Devices[0].Minor]); got != c.want[i] {
				t.Errorf("%s: minor %d waits: %v", c.name, c.tree[i].Devices[0].Minor, got)
			}
		}
	}
}
