package apply

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/protocol"
)

func TestPlanNamesRoomThatIsNotZeroed(t *testing.T) {
	const mib = 1 << 20
	for unzeroedEnd, want := range map[uint64]string{
		32 * mib: "All disks fill the new space with zeroes",
		60 * mib: "Warning: the first 28 MiB of the new space were spare room on alpha,",
		90 * mib: "Warning: the first 32 MiB of the new space were spare room on alpha,",
	} {
		d := control.Device{Disk: &control.DiskConf{}}
		d.Stats.Size, d.Facts.UnzeroedEnd = 32*mib>>9, unzeroedEnd>>9
		alpha, h := &nodeset.Node{NodeName: "alpha"}, &protocol.Host{Volumes: []protocol.Volume{{Disk: "/dev/sdb"}}}
		alpha.Inspection = protocol.Inspection{State: &control.Resource{Devices: []control.Device{d}}, Capacity: 64 * mib, Unmaps: true}
		alpha.Session = &protocol.Session{}
		c := &change{Set: &nodeset.Set{All: []*nodeset.Node{alpha}}, spec: &provision.Spec{}, volumes: []int{0}, targets: map[string]*target{"alpha": {now: h, wanted: h}}}
		if lines := c.newSpaceDetails("alpha"); !strings.HasPrefix(lines[0], want) {
			t.Errorf("with old data up to byte %d, the plan says %q", unzeroedEnd, lines)
		}
	}
}
