package request

import (
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/backup/model"
)

func TestSchedules(t *testing.T) {
	for parameters, want := range map[[2]string]model.Retention{
		{"1d", ""}: {Last: 3, Daily: 7}, {"1h", ""}: {Last: 3, Hourly: 24, Daily: 7}, {"1h", "last=2, monthly=12"}: {Last: 2, Monthly: 12},
		{"", "last=2"}: {}, {"1w", ""}: {}, {"0s", ""}: {}, {"1h", "last"}: {}, {"1h", "yearly=1"}: {}, {"1h", "last=1,last=2"}: {}, {"1h", "last=-1"}: {}, {"1h", "daily=401"}: {},
	} {
		s, err := scheduleOf(map[string]string{everyKey: parameters[0], keepKey: parameters[1]})
		if isRefused := want == (model.Retention{}); isRefused != (status.Code(err) == codes.InvalidArgument) || !isRefused && s.Retention != want {
			t.Errorf("%q: %+v, %v; want %+v", parameters, s, err, want)
		}
	}
}

// Clusters and locations keep these ids for ever.
func TestHandles(t *testing.T) {
	const id, uid = "pvc-0d6c1c3e-5b1f-4a8e-9c55-7f3a2b1e4d60", "7c5f0f4e-3f0b-4a53-9d0e-0e6a3b1c2d4f"
	for name, want := range map[string]string{"snapshot-" + uid: id + "@snapshot-" + uid, "abc": id + "@s-ba7816bf8f01cfea414140de5dae2223"} {
		if h, err := NewSnapshot(&csi.CreateSnapshotRequest{Name: name, SourceVolumeId: id}); err != nil || h.String() != want {
			t.Errorf("%s has the id %s (%v)", name, h, err)
		}
	}
	for text, want := range map[string]codes.Code{
		id + "@snapshot-" + uid: codes.OK, id + "@2027-01-09T060000Z-17": codes.OK,
		id + "@": codes.NotFound, id + "@17": codes.NotFound, "register@snapshot-" + uid: codes.NotFound, "../" + id + "@snapshot-" + uid: codes.NotFound, id: codes.NotFound,
	} {
		source := &csi.VolumeContentSource{Type: &csi.VolumeContentSource_Snapshot{Snapshot: &csi.VolumeContentSource_SnapshotSource{SnapshotId: text}}}
		if _, err := sourceOf(source); status.Code(err) != want {
			t.Errorf("%s: %v; want %v", text, err, want)
		}
	}
}

func TestALogicalVolumeHasMoreThanItsClaim(t *testing.T) {
	const mib = 1 << 20
	v := &volume.Volume{Size: 64 * mib}
	if err := FitSource(v, &csi.CapacityRange{RequiredBytes: 64 * mib}, "", 64*mib, 67*mib, 512); err != nil || v.Size != 68*mib {
		t.Errorf("the volume has %d bytes (%v)", v.Size, err)
	}
}
