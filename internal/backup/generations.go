package backup

import (
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/view"
)

// GenerationsOf returns the data generations of a volume from the daemon's status, without a view. It must return all
// that a view does, or a node would reject a backup that it can build on.
func GenerationsOf(r *control.Resource, d *control.Device) view.Generations {
	if d.Info.DiskState == genl.Diskless {
		return view.GenerationsOf(d.Stats.ExposedDataUUID, nil)
	}
	var ancestors []uint64
	for _, c := range r.Connections {
		for _, p := range c.PeerDevices {
			if p.Volume == d.Volume {
				ancestors = append(ancestors, p.Stats.BitmapUUID)
			}
		}
	}
	return view.GenerationsOf(d.Stats.CurrentUUID, slices.Concat(ancestors, d.Stats.HistoryUUIDs[:], d.Facts.History[:]))
}
