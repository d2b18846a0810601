package request

import (
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

func TestNewVolume(t *testing.T) {
	type query = csi.CreateVolumeRequest
	const mib = 1 << 20
	sized := func(least, most int64) func(*query) {
		return func(q *query) { q.CapacityRange = &csi.CapacityRange{RequiredBytes: least, LimitBytes: most} }
	}
	for name, c := range map[string]struct {
		change func(*query)
		size   int64
		code   codes.Code
	}{
		"no size":        {func(*query) {}, 1024 * mib, codes.OK},
		"one byte":       {sized(1, 0), 16 * mib, codes.OK},
		"an odd size":    {sized(100*mib+1, 0), 104 * mib, codes.OK},
		"only a limit":   {sized(0, 101*mib), 100 * mib, codes.OK},
		"a tight limit":  {sized(101*mib, 102*mib), 0, codes.OutOfRange},
		"the largest":    {sized(volume.MaxSize, 0), volume.MaxSize, codes.OK},
		"an overflow":    {sized(1<<63-1, 1<<63-1), 0, codes.OutOfRange},
		"a negative one": {sized(-1, 0), 0, codes.InvalidArgument},
		"a small XFS":    {func(q *query) { sized(1, 0)(q); q.VolumeCapabilities[0].GetMount().FsType = "xfs" }, 300 * mib, codes.OK},
		"btrfs":          {func(q *query) { q.VolumeCapabilities[0].GetMount().FsType = "btrfs" }, 0, codes.InvalidArgument},
		"many writers": {func(q *query) {
			q.VolumeCapabilities[0].AccessMode.Mode = csi.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER
		}, 0, codes.InvalidArgument},
		"an empty source":   {func(q *query) { q.VolumeContentSource = &csi.VolumeContentSource{} }, 0, codes.InvalidArgument},
		"one copy":          {func(q *query) { q.Parameters = map[string]string{"copies": "1"} }, 0, codes.InvalidArgument},
		"a volume group":    {func(q *query) { q.Parameters = map[string]string{"volumeGroup": "vg.0"} }, 1024 * mib, codes.OK},
		"an option for one": {func(q *query) { q.Parameters = map[string]string{"volumeGroup": "--force"} }, 0, codes.InvalidArgument},
		"a path for one":    {func(q *query) { q.Parameters = map[string]string{"volumeGroup": "vg/../sda"} }, 0, codes.InvalidArgument},
		"a typo":            {func(q *query) { q.Parameters = map[string]string{"copys": "3"} }, 0, codes.InvalidArgument},
	} {
		q := &query{Name: "../x", VolumeCapabilities: []*csi.VolumeCapability{{AccessType: &csi.VolumeCapability_Mount{Mount: &csi.VolumeCapability_MountVolume{}},
			AccessMode: &csi.VolumeCapability_AccessMode{Mode: csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER}}}}
		c.change(q)
		v, err := NewVolume(q)
		if status.Code(err) != c.code || err == nil && (v.Size != c.size || v.Check() != nil || volume.DiskSize(v.Size) <= v.Size) {
			t.Errorf("%s: %+v, %v; want %d bytes, %v", name, v, err, c.size, c.code)
		}
	}
}
