// Package request checks the arguments of CSI's calls, and gives errors their codes.
package request

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/prose"
)

const (
	defaultSize = 1 << 30
	defaultFS   = "ext4"

	// sidecarPrefix begins the parameters that the provisioner adds.
	sidecarPrefix = "csi.storage.k8s.io/"
)

func invalid(format string, args ...any) error {
	return status.Errorf(codes.InvalidArgument, format, args...)
}

// Later gives an error that has no gRPC code the code Unavailable. Kubernetes then repeats the call, and assumes that a
// part of it may have been done.
func Later(err error) error {
	if _, hasCode := status.FromError(err); hasCode {
		return err
	}
	return status.Error(codes.Unavailable, err.Error())
}

// Needs refuses an empty argument.
func Needs(what, value string) error {
	if value == "" {
		return invalid("the %s is missing", what)
	}
	return nil
}

// NeedsPath refuses all but an absolute path.
func NeedsPath(path string) error {
	if !filepath.IsAbs(path) {
		return invalid("%q is no absolute path", path)
	}
	return nil
}

// CheckCapability refuses what no volume can do.
func CheckCapability(c *csi.VolumeCapability) error {
	if c.GetAccessType() == nil {
		return invalid("the volume capability is missing")
	}
	switch c.GetAccessMode().GetMode() {
	case csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER, csi.VolumeCapability_AccessMode_SINGLE_NODE_READER_ONLY,
		csi.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER, csi.VolumeCapability_AccessMode_SINGLE_NODE_MULTI_WRITER:
	default:
		return invalid("one node at a time can use a volume of urbd, so there is no ReadWriteMany and no ReadOnlyMany. Ask for ReadWriteOnce or ReadWriteOncePod")
	}
	if fs := c.GetMount().GetFsType(); volume.MinSize(fs) == 0 {
		return invalid("the file system %q is not supported. Ask for ext4 or xfs", fs)
	}
	return nil
}

// CheckUse refuses a mount that does not fit what a volume was made with.
func CheckUse(v *volume.Volume, c *csi.VolumeCapability) error {
	switch m := c.GetMount(); {
	case m != nil && v.FS == "":
		return fmt.Errorf("%s was made as a raw block device, and is never formatted. Use it with volumeMode: Block", v.ID)
	case m != nil && m.FsType != "" && m.FsType != v.FS:
		return fmt.Errorf("%s has %s, and is never formatted again. Ask for that file system", v.ID, v.FS)
	}
	return nil
}

// Size returns the size of a volume with a file system, for a range that may be nil.
func Size(r *csi.CapacityRange, fs string) (int64, error) {
	least, most := r.GetRequiredBytes(), cmp.Or(r.GetLimitBytes(), volume.MaxSize)
	if least < 0 || most < 0 {
		return 0, invalid("a size is negative")
	}
	if least == 0 {
		least = min(defaultSize, most/volume.Grain*volume.Grain)
	}
	if least > volume.MaxSize {
		return 0, status.Errorf(codes.OutOfRange, "a volume can have at most %s. Ask for less", prose.Size(volume.MaxSize))
	}
	size := (max(least, volume.MinSize(fs)) + volume.Grain - 1) / volume.Grain * volume.Grain
	if size > most {
		return 0, status.Errorf(codes.OutOfRange, "the smallest volume for this request has %s, which is above its limit. Raise the limit", prose.Size(uint64(size)))
	}
	return size, nil
}

// NewVolume returns the volume that a request asks for, without its number and members.
func NewVolume(q *csi.CreateVolumeRequest) (v *volume.Volume, err error) {
	switch {
	case q.Name == "" || len(q.VolumeCapabilities) == 0:
		return nil, invalid("the name or the volume capabilities are missing")
	case len(q.MutableParameters) > 0:
		return nil, invalid("urbd has no mutable parameters. Leave the claim's volumeAttributesClassName out")
	}
	v = &volume.Volume{ID: volume.IDFor(q.Name), Generation: 1, Phase: volume.Creating, Copies: 2}
	for _, c := range q.VolumeCapabilities {
		if err := CheckCapability(c); err != nil {
			return nil, err
		}
		if m := c.GetMount(); m != nil {
			v.FS = cmp.Or(v.FS, m.FsType, defaultFS)
		}
		if CheckUse(v, c) != nil {
			return nil, invalid("the volume capabilities name different file systems")
		}
	}
	for _, key := range slices.Sorted(maps.Keys(q.Parameters)) {
		switch value := q.Parameters[key]; {
		case key == "copies" && (value == "2" || value == "3"):
			v.Copies, _ = strconv.Atoi(value)
		case key == "volumeGroup" && volume.IsGroup(value):
			v.Group = value
		case key == everyKey || key == keepKey:
		case !strings.HasPrefix(key, sidecarPrefix):
			return nil, invalid(`the class has %q: %q. Give it only the parameters copies, which is "2" or "3", volumeGroup, which is a name of up to 60 letters, backupEvery, backupKeep and csi.storage.k8s.io/fstype`, key, value)
		}
	}
	if name := q.Parameters[sidecarPrefix+"pvc/name"]; name != "" {
		v.Claim = q.Parameters[sidecarPrefix+"pvc/namespace"] + "/" + name
	}
	if v.Backup, err = scheduleOf(q.Parameters); err != nil {
		return nil, err
	}
	if v.Source, err = sourceOf(q.VolumeContentSource); err != nil {
		return nil, err
	}
	v.Size, err = Size(q.CapacityRange, v.FS)
	v.FirstSize = v.Size
	return v, err
}
