package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/internal/store"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

func TestLogSlots(t *testing.T) {
	const gib = unit.Sector(1 << 21)
	striped := actlog.Ring{Stripes: 4, StripeBlocks: 64}
	for _, c := range []struct {
		name             string
		size             unit.Sector
		ring             actlog.Ring
		extents, growsTo uint32
		want             int
	}{
		{"a small volume keeps DRBD's default", gib, actlog.DefaultRing, 1237, AutomaticALExtents, 1237},
		{"the log covers a middling volume", 10*gib + 1, actlog.DefaultRing, 1237, AutomaticALExtents, 2561},
		{"the resync after a crash is the limit", 1 << 41, actlog.DefaultRing, 1237, AutomaticALExtents, 6433},
		{"a larger ring does not lift that limit", 1024 * gib, striped, 1237, AutomaticALExtents, 6433},
		{"al-extents holds", 1024 * gib, actlog.DefaultRing, 1236, 0, 1236},
		{"al-extents holds up to the ring's limit", 1024 * gib, actlog.DefaultRing, 65534, 0, 6433},
	} {
		d := &Device{maxSize: c.size, conf: DiskConf{ALExtents: c.extents, ALGrowsTo: c.growsTo}}
		disk := store.Disk{Super: md.Superblock{Ring: c.ring}, Pages: make([]byte, MetaPages*pageSize), LogExtents: d.logExtents()}
		if slots := store.Open(&disk, store.Counts{}).LogSlots(); slots != c.want {
			t.Errorf("%s: %d slots, want %d", c.name, slots, c.want)
		}
	}
}
