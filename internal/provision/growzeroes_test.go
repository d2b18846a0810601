package provision

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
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
		alpha, h := &participant{name: "alpha"}, &host{Volumes: []volume{{Disk: "/dev/sdb"}}}
		alpha.inspection = inspection{State: &control.Resource{Devices: []control.Device{d}}, Room: 64 * mib, Unmaps: true}
		alpha.session = &session{}
		c := &change{crew: &crew{all: []*participant{alpha}}, spec: &Spec{}, volumes: []int{0}, targets: map[string]*target{"alpha": {now: h, wanted: h}}}
		if lines := c.newSpaceDetails("alpha"); !strings.HasPrefix(lines[0], want) {
			t.Errorf("with old data up to byte %d, the plan says %q", unzeroedEnd, lines)
		}
	}
}
