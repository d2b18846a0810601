package controller

import (
	"context"
	"slices"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/request"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// ControllerGetVolume describes a volume.
func (s Service) ControllerGetVolume(ctx context.Context, q *csi.ControllerGetVolumeRequest) (*csi.ControllerGetVolumeResponse, error) {
	v, err := s.find(ctx, q.VolumeId)
	if err != nil {
		return nil, err
	}
	return &csi.ControllerGetVolumeResponse{Volume: describe(v), Status: &csi.ControllerGetVolumeResponse_VolumeStatus{}}, nil
}

// ListVolumes describes all volumes.
func (s Service) ListVolumes(ctx context.Context, q *csi.ListVolumesRequest) (*csi.ListVolumesResponse, error) {
	found, next, err := s.page(ctx, q.StartingToken, q.MaxEntries, func(*volume.Volume) bool { return true })
	r := &csi.ListVolumesResponse{NextToken: next}
	for _, v := range found {
		r.Entries = append(r.Entries, &csi.ListVolumesResponse_Entry{Volume: describe(v)})
	}
	return r, err
}

func healthOf(v *volume.Volume, w decide.World, u *usage) *csi.VolumeHealth {
	level, text := u.condition(v, w)
	return request.Health(v.ID, level, text)
}

// ControllerGetVolumeHealth has the condition of a volume.
func (s Service) ControllerGetVolumeHealth(ctx context.Context, q *csi.ControllerGetVolumeHealthRequest) (*csi.ControllerGetVolumeHealthResponse, error) {
	v, err := s.find(ctx, q.VolumeId)
	if err != nil {
		return nil, err
	}
	return &csi.ControllerGetVolumeHealthResponse{VolumeHealth: healthOf(v, s.examine(ctx), s.usage(s.cluster.Volumes()))}, nil
}

// ControllerListVolumeHealth has the conditions of the volumes that are not well.
func (s Service) ControllerListVolumeHealth(ctx context.Context, q *csi.ControllerListVolumeHealthRequest) (*csi.ControllerListVolumeHealthResponse, error) {
	w, u := s.examine(ctx), s.usage(s.cluster.Volumes())
	found, next, err := s.page(ctx, q.StartingToken, q.MaxEntries, func(v *volume.Volume) bool { return len(healthOf(v, w, u).HealthStatuses) > 0 })
	r := &csi.ControllerListVolumeHealthResponse{NextToken: next}
	for _, v := range found {
		r.Entries = append(r.Entries, healthOf(v, w, u))
	}
	return r, err
}

// page returns the wanted volumes that follow a token, and the token of the next page if there is one. A token is the id of
// the last volume of its page.
func (c *Controller) page(ctx context.Context, token string, most int32, isWanted func(*volume.Volume) bool) ([]*volume.Volume, string, error) {
	if token != "" && !volume.IsID(token) {
		return nil, "", status.Errorf(codes.Aborted, "%q is no token of this driver", token)
	}
	all, err := c.cluster.ReadVolumes(ctx, "")
	if err != nil {
		return nil, "", request.Later(err)
	}
	all = slices.DeleteFunc(all, func(v *volume.Volume) bool { return v.Phase != volume.Ready || v.ID <= token || !isWanted(v) })
	slices.SortFunc(all, func(a, b *volume.Volume) int { return strings.Compare(a.ID, b.ID) })
	if most > 0 && len(all) > int(most) {
		return all[:most], all[most-1].ID, nil
	}
	return all, "", nil
}
