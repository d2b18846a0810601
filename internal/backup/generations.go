package backup

import (
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/view"
)

// LineageOf returns what a daemon tells of the generations of a volume, without a view. It has to know all that a view
// knows, or a node would disown a state that it can build on.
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
	return view.LineageOf(d.Stats.CurrentUUID, slices.Concat(ancestors, d.Stats.HistoryUUIDs[:], d.Facts.History[:]))
}
