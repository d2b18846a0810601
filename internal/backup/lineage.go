package backup

import (
	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/view"
)

// LineageOf returns what a daemon tells of the generations of a volume, without a view.
func LineageOf(r *control.Resource, d *control.Device) view.Lineage {
	if d.Info.DiskState == genl.Diskless {
		return view.LineageOf(d.Stats.ExposedDataUUID, nil)
	}
	var ancestors []uint64
	for _, c := range r.Connections {
		for _, p := range c.PeerDevices {
			if p.Volume == d.Volume {
				ancestors = append(ancestors, p.Stats.BitmapUUID)
			}
		}
	}
	return view.LineageOf(d.Stats.CurrentUUID, append(ancestors, d.Stats.HistoryUUIDs[:]...))
}
