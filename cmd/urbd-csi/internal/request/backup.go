package request

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/prose"
)

// The parameters of a class that has repeated backups.
const everyKey, keepKey = "backupEvery", "backupKeep"

// scheduleOf returns nil for a class without repeated backups.
func scheduleOf(parameters map[string]string) (*volume.Schedule, error) {
	every, policy := parameters[everyKey], parameters[keepKey]
	if every == "" && policy == "" {
		return nil, nil
	}
	seconds, err := farcopy.ParsePeriod(every)
	if err != nil {
		return nil, invalid("the class's %s: %v", everyKey, err)
	}
	s := &volume.Schedule{Seconds: seconds, Since: time.Now().Unix()}
	if policy == "" {
		s.Retention = model.RetentionFor(s.Period())
		return s, nil
	}
	k := &s.Retention
	counts := map[string]*int{"last": &k.Last, "minutely": &k.Minutely, "hourly": &k.Hourly, "daily": &k.Daily, "weekly": &k.Weekly, "monthly": &k.Monthly}
	for part := range strings.SplitSeq(policy, ",") {
		name, digits, _ := strings.Cut(strings.TrimSpace(part), "=")
		count, err := strconv.Atoi(digits)
		if err != nil || counts[name] == nil {
			return nil, invalid("the class's %s has %.64q. Write it like last=3,daily=7, with each of last, minutely, hourly, daily, weekly and monthly at most once", keepKey, part)
		}
		*counts[name] = count
		delete(counts, name)
	}
	if err := k.Check(); err != nil {
		return nil, invalid("the class's %s: %v", keepKey, err)
	}
	return s, nil
}

// sourceOf returns a volume's Source, for a source that may be nil.
func sourceOf(s *csi.VolumeContentSource) (string, error) {
	snapshot, original := s.GetSnapshot().GetSnapshotId(), s.GetVolume().GetVolumeId()
	switch _, isHandle := volume.ParseHandle(snapshot); {
	case s == nil:
		return "", nil
	case isHandle || volume.IsID(original):
		return snapshot + original, nil
	case snapshot+original == "":
		return "", invalid("the volume content source is empty")
	}
	return "", status.Errorf(codes.NotFound, "there is no snapshot or volume %q", snapshot+original)
}

// ContentSource is the opposite of sourceOf.
func ContentSource(v *volume.Volume) *csi.VolumeContentSource {
	switch {
	case v.Source == "":
		return nil
	case v.IsClone():
		return &csi.VolumeContentSource{Type: &csi.VolumeContentSource_Volume{Volume: &csi.VolumeContentSource_VolumeSource{VolumeId: v.Source}}}
	}
	return &csi.VolumeContentSource{Type: &csi.VolumeContentSource_Snapshot{Snapshot: &csi.VolumeContentSource_SnapshotSource{SnapshotId: v.Source}}}
}

// FitSource gives a new volume the size and the sector size that its source needs. fs is the source's file system, or
// "". size is the least that the request must ask for, and bytes is the source's real size, which may be larger.
func FitSource(v *volume.Volume, asked *csi.CapacityRange, fs string, size, bytes int64, sector int) (err error) {
	switch {
	case v.FS != "" && fs == "":
		return invalid("the source is a raw block device. Give the claim volumeMode: Block")
	case v.FS != "" && v.FS != fs:
		return invalid("the source has %s, and the class asks for %s. Give the claim a class whose csi.storage.k8s.io/fstype is %[1]s", fs, v.FS)
	case asked.GetRequiredBytes() > 0 && v.Size < size:
		return status.Errorf(codes.OutOfRange, "the source has %s. Ask for at least that", prose.Size(uint64(size)))
	}
	v.Size, err = Size(&csi.CapacityRange{RequiredBytes: max(asked.GetRequiredBytes(), size, bytes), LimitBytes: asked.GetLimitBytes()}, v.FS)
	v.FirstSize, v.Sector = v.Size, sector
	return err
}

// NewSnapshot returns the snapshot that a request asks for.
func NewSnapshot(q *csi.CreateSnapshotRequest) (volume.Handle, error) {
	h := volume.Handle{Volume: q.SourceVolumeId, Name: volume.SnapshotNameFor(q.Name)}
	for _, key := range slices.Sorted(maps.Keys(q.Parameters)) {
		if !strings.HasPrefix(key, sidecarPrefix) {
			return h, invalid("the class has the parameter %q, and urbd's snapshots have none. Leave it out", key)
		}
	}
	return h, cmp.Or(Needs("name", q.Name), Needs("source volume id", q.SourceVolumeId))
}
