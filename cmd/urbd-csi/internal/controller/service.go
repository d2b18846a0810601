package controller

import (
	"cmp"
	"context"
	"fmt"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/request"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// This file has the calls of CSI's controller service that delete, grow and validate volumes, and the lock that all
// changes share. A call changes the volume's record in its Secret first, and then the nodes, so that a repeated call or
// the leader's rounds can finish the work.

// Service is CSI's controller service.
type Service struct {
	csi.UnimplementedControllerServer
	*Controller
}

// ControllerGetCapabilities lists what the service does.
func (Service) ControllerGetCapabilities(context.Context, *csi.ControllerGetCapabilitiesRequest) (*csi.ControllerGetCapabilitiesResponse, error) {
	r := &csi.ControllerGetCapabilitiesResponse{}
	for _, kind := range []csi.ControllerServiceCapability_RPC_Type{
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME, csi.ControllerServiceCapability_RPC_EXPAND_VOLUME,
		csi.ControllerServiceCapability_RPC_LIST_VOLUMES, csi.ControllerServiceCapability_RPC_GET_VOLUME,
		csi.ControllerServiceCapability_RPC_GET_VOLUME_HEALTH, csi.ControllerServiceCapability_RPC_LIST_VOLUME_HEALTH,
		csi.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER, csi.ControllerServiceCapability_RPC_CLONE_VOLUME,
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT, csi.ControllerServiceCapability_RPC_LIST_SNAPSHOTS,
	} {
		r.Capabilities = append(r.Capabilities, &csi.ControllerServiceCapability{Type: &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: kind}}})
	}
	return r, nil
}

var errNotLeading = status.Error(codes.Unavailable, "this controller does not hold the Lease")

// change calls do under the lock of a volume, and cancels it if this controller stops leading. do gets nil if the
// volume does not exist.
func (c *Controller) change(ctx context.Context, id string, do func(context.Context, *volume.Volume, decide.World) error) error {
	term := c.leading()
	if term == nil {
		return errNotLeading
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(term, cancel)()
	unlock, err := c.locks.Lock(ctx, id)
	if err != nil {
		return status.Error(codes.Aborted, err.Error())
	}
	defer unlock()
	v, w, err := c.load(ctx, id, true)
	if err == nil {
		err = do(ctx, v, w)
	}
	return request.Later(err)
}

func describe(v *volume.Volume) *csi.Volume {
	return &csi.Volume{VolumeId: v.ID, CapacityBytes: v.Size, ContentSource: request.ContentSource(v),
		AccessibleTopology: []*csi.Topology{{Segments: map[string]string{volume.LabelPrefix + v.ID: volume.LabelValue}}}}
}

func notFound(id string) error { return status.Errorf(codes.NotFound, "there is no volume %q", id) }

// DeleteVolume removes a volume from the nodes that answer. The others are cleaned when they are back.
func (s Service) DeleteVolume(ctx context.Context, q *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	if !volume.IsID(q.VolumeId) {
		return &csi.DeleteVolumeResponse{}, request.Needs("volume id", q.VolumeId)
	}
	return &csi.DeleteVolumeResponse{}, s.change(ctx, q.VolumeId, func(ctx context.Context, v *volume.Volume, w decide.World) error {
		if v == nil {
			return nil
		}
		if v.Phase != volume.Deleting {
			if node := w.Primary(v); node != "" && v.Phase == volume.Ready {
				return status.Errorf(codes.FailedPrecondition, "%s is still staged on %s. End its pods", v.ID, node)
			}
			if dispute := w.Dispute(v); dispute != "" {
				return fmt.Errorf("%s: %s", v.ID, dispute)
			}
			if err := s.checkUnread(ctx, v.ID); err != nil {
				return err
			}
			v = v.Next()
			v.Phase = volume.Deleting
			if err := s.cluster.Store(ctx, v); err != nil {
				return err
			}
		}
		for ; ctx.Err() == nil; w = s.survey(v.ID) {
			step := decide.Next(v, w, nil, decide.Wishes{}, decide.Overdue{})
			if err := s.take(ctx, v, w, step); err != nil || step.Action != decide.Remove {
				return err
			}
		}
		return ctx.Err()
	})
}

// ControllerExpandVolume enlarges the disks, and runs "urbdadm apply" to grow the volume.
func (s Service) ControllerExpandVolume(ctx context.Context, q *csi.ControllerExpandVolumeRequest) (*csi.ControllerExpandVolumeResponse, error) {
	switch {
	case q.VolumeId == "" || q.CapacityRange.GetRequiredBytes() == 0:
		return nil, status.Error(codes.InvalidArgument, "the volume id or the size is missing")
	case !volume.IsID(q.VolumeId):
		return nil, notFound(q.VolumeId)
	}
	r := &csi.ControllerExpandVolumeResponse{}
	return r, s.change(ctx, q.VolumeId, func(ctx context.Context, v *volume.Volume, w decide.World) error {
		if v == nil || v.Phase != volume.Ready {
			return notFound(q.VolumeId)
		}
		size, err := request.Size(q.CapacityRange, v.FS)
		if err != nil {
			return err
		}
		r.CapacityBytes, r.NodeExpansionRequired = max(size, v.Size), v.FS != ""
		if size <= v.Size && notGrown(v, w) == nil { // The answer to an earlier call came too late.
			return nil
		}
		if v, err = s.enlarge(ctx, v, w, size); err != nil {
			return err
		}
		if err := s.apply(ctx, v, w); err != nil {
			return fmt.Errorf("%s has not grown yet. Before Linux 6.16 a volume in use grows at its pod's next start: %w", v.ID, err)
		}
		return notGrown(v, s.survey(v.ID))
	})
}

// notGrown returns an error that names a disk which is not known to have the volume's size, or nil.
func notGrown(v *volume.Volume, w decide.World) error {
	for _, m := range v.Members {
		if has := w.Copy(m.Node, v.ID); m.Disk && (has == nil || has.Size < v.Size) {
			return fmt.Errorf("%s has not grown on %s yet", v.ID, m.Node)
		}
	}
	return nil
}

// enlarge checks that all disks have room for a new size, and stores that size in the Secret.
func (c *Controller) enlarge(ctx context.Context, v *volume.Volume, w decide.World, size int64) (*volume.Volume, error) {
	if dispute := w.Dispute(v); dispute != "" {
		return nil, fmt.Errorf("%s: %s", v.ID, dispute)
	}
	c.placing.Lock()
	defer c.placing.Unlock()
	all, err := c.cluster.ReadVolumes(ctx, "")
	if err != nil {
		return nil, err
	}
	for _, m := range v.Members {
		if !w.Serves(m.Node) || w.Copy(m.Node, v.ID) == nil || w.IsAway(v, m) {
			return nil, fmt.Errorf("%s grows when %s is back, or has been replaced", v.ID, m.Node)
		}
		if !m.Disk || size <= v.Size {
			continue
		}
		if lack := decide.Lack(w[m.Node], all, v.Group, volume.DiskSize(size)-volume.DiskSize(v.Size)); lack != "" {
			return nil, status.Errorf(codes.ResourceExhausted, "%s: %s", m.Node, lack)
		}
	}
	if size <= v.Size {
		return v, nil
	}
	v = v.Next()
	v.Size = size
	return v, c.cluster.Store(ctx, v)
}

// find returns a volume that has been made and not deleted.
func (c *Controller) find(ctx context.Context, id string) (*volume.Volume, error) {
	if !volume.IsID(id) {
		return nil, cmp.Or(request.Needs("volume id", id), notFound(id))
	}
	found, err := c.cluster.ReadVolumes(ctx, id)
	if err != nil {
		return nil, request.Later(err)
	}
	if len(found) == 0 || found[0].Phase != volume.Ready {
		return nil, notFound(id)
	}
	return found[0], nil
}

// ValidateVolumeCapabilities says whether a volume can be used in some ways.
func (s Service) ValidateVolumeCapabilities(ctx context.Context, q *csi.ValidateVolumeCapabilitiesRequest) (*csi.ValidateVolumeCapabilitiesResponse, error) {
	if len(q.VolumeCapabilities) == 0 {
		return nil, request.CheckCapability(nil)
	}
	v, err := s.find(ctx, q.VolumeId)
	if err != nil {
		return nil, err
	}
	for _, c := range q.VolumeCapabilities {
		if err := cmp.Or(request.CheckCapability(c), request.CheckUse(v, c)); err != nil {
			return &csi.ValidateVolumeCapabilitiesResponse{Message: status.Convert(err).Message()}, nil
		}
	}
	return &csi.ValidateVolumeCapabilitiesResponse{Confirmed: &csi.ValidateVolumeCapabilitiesResponse_Confirmed{VolumeCapabilities: q.VolumeCapabilities}}, nil
}
