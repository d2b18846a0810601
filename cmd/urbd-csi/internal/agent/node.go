package agent

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/request"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/health"
)

// This file has CSI's node service, which the kubelet calls. To stage a volume is to promote this node and mount the
// file system once, at the staging path. To publish it is to bind that mount, or the raw device, into a pod. Only
// volumes whose record on this node says that they are formatted ("ready") are served.

// stageTimeout is how long a call waits for the promotion. It retries by itself, because the kubelet's retries back
// off.
const stageTimeout = 30 * time.Second

// NodeService is CSI's node service of an agent.
type NodeService struct {
	csi.UnimplementedNodeServer
	*Agent
}

// NodeGetInfo names the node.
func (a NodeService) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	const longestLabel = 63
	topology := a.Node
	if len(topology) > longestLabel {
		topology = fmt.Sprintf("%x", sha256.Sum224([]byte(topology)))
	}
	return &csi.NodeGetInfoResponse{NodeId: a.Node, AccessibleTopology: &csi.Topology{Segments: map[string]string{volume.NodeLabel: topology}}}, nil
}

// NodeGetCapabilities lists what the service does.
func (NodeService) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	r := &csi.NodeGetCapabilitiesResponse{}
	for _, kind := range []csi.NodeServiceCapability_RPC_Type{
		csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME, csi.NodeServiceCapability_RPC_GET_VOLUME_STATS, csi.NodeServiceCapability_RPC_EXPAND_VOLUME,
		csi.NodeServiceCapability_RPC_GET_VOLUME_HEALTH, csi.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		r.Capabilities = append(r.Capabilities, &csi.NodeServiceCapability{Type: &csi.NodeServiceCapability_Rpc{Rpc: &csi.NodeServiceCapability_RPC{Type: kind}}})
	}
	return r, nil
}

// readyRecord returns the record of a volume that a pod may have.
func readyRecord(id string) (*volume.Volume, error) {
	var c *volume.Copy
	if volume.IsID(id) {
		c = held(id)
	}
	switch {
	case c == nil:
		return nil, status.Errorf(codes.NotFound, "this node is no member of the volume %q. Let the scheduler choose the pod's node", id)
	case !c.IsReady():
		return nil, status.Errorf(codes.Unavailable, "this node has not recorded yet that %s is formatted. The controller will tell it", id)
	}
	return c.Record, nil
}

// locked calls do under the lock of a volume or of a path, and gives its error a gRPC code.
func (a *Agent) locked(ctx context.Context, id string, do func() error) error {
	unlock, err := a.locks.Lock(ctx, id)
	if err != nil {
		return status.Error(codes.Aborted, err.Error())
	}
	defer unlock()
	return request.Later(do())
}

// NodeStageVolume promotes the node, and mounts the recorded file system. It never formats.
func (a NodeService) NodeStageVolume(ctx context.Context, q *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	if err := cmp.Or(request.Needs("volume id", q.VolumeId), request.NeedsPath(q.StagingTargetPath), request.CheckCapability(q.VolumeCapability)); err != nil {
		return nil, err
	}
	return &csi.NodeStageVolumeResponse{}, a.noteMount(q.VolumeId, a.whenStaged(ctx, q.VolumeId, q.StagingTargetPath, q.VolumeCapability, func() error { return nil }))
}

// whenStaged stages a volume unless it is staged already, and then calls the function then, under the same lock.
func (a *Agent) whenStaged(ctx context.Context, id, path string, use *csi.VolumeCapability, then func() error) error {
	v, err := readyRecord(id)
	if err != nil {
		return err
	}
	if err := request.CheckUse(v, use); err != nil {
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	if err := a.checkShared(path); err != nil {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, stageTimeout)
	defer cancel()
	var result error
	err = retry(waiting, func() error {
		return a.locked(ctx, id, func() error { // The controller's requests get their turn between two tries.
			if err := a.becomePrimary(ctx, v, path); err != nil {
				return err
			}
			if result = a.mountStaging(context.WithoutCancel(ctx), v, path, use.GetMount()); result == nil {
				result = then()
			}
			return nil
		})
	})
	return cmp.Or(err, request.Later(result))
}

// becomePrimary promotes this node. It first removes a stale mount at the staging path, and grows the volume if that is
// pending.
func (a *Agent) becomePrimary(ctx context.Context, v *volume.Volume, path string) error {
	r, err := running(v.ID)
	if err != nil {
		return err
	}
	c := describe(&volume.Copy{}, r)
	if c.IsPrimary {
		return nil
	}
	// A mount that is left from an earlier promotion may have cached data that another Primary has changed since.
	if m, err := mountAt(path); err != nil {
		return err
	} else if m != nil {
		if err := errors.Join(a.dropMount(path), a.release(ctx, v.ID)); err != nil {
			return err
		}
	}
	if c.IsUp && r.Devices[0].Info.IsOpen && r.Info.FailIO {
		return fmt.Errorf("a pod from before the fail-over still has %s open on this node. End it", v.ID)
	}
	if c.MayPromote && c.Size < v.Size { // A kernel before 6.16 can grow the volume only now.
		// --keep-data skips the zeroing, because the agent has zeroed the new space already.
		if err := adm(ctx, "resize", v.ID, "--keep-data"); err != nil {
			a.log.Warn().Str("volume", v.ID).Err(err).Msg("the volume keeps its size for now")
		}
	}
	return promote(context.WithoutCancel(ctx), v.ID)
}

// mountStaging mounts the file system on a Primary. If that fails, it demotes the node, so that others can have the
// volume. how is nil for a raw device.
func (a *Agent) mountStaging(ctx context.Context, v *volume.Volume, path string, how *csi.VolumeCapability_MountVolume) error {
	if m, err := mountAt(path); m != nil || err != nil || how == nil {
		return err
	}
	device, err := a.device(ctx, v.ID)
	if err == nil {
		err = cmp.Or(makeMountPoint(path, false), checkFileSystem(ctx, v, device))
	}
	options := how.MountFlags
	if v.FS == "xfs" { // A restored copy has the UUID of its original.
		options = append(slices.Clip(options), "nouuid")
	}
	if err == nil {
		err = a.mounter.Mount(device, path, v.FS, options)
	}
	if err != nil {
		return errors.Join(err, a.release(ctx, v.ID))
	}
	if m, _ := mountAt(path); m != nil { // The pod can use a file system that has not grown.
		if err := a.grow(ctx, v.ID, m); err != nil {
			a.log.Warn().Str("volume", v.ID).Err(err).Msg("the file system keeps its size for now")
		}
	}
	return nil
}

// NodeUnstageVolume unmounts and demotes.
func (a NodeService) NodeUnstageVolume(ctx context.Context, q *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {
	if err := cmp.Or(request.Needs("volume id", q.VolumeId), request.NeedsPath(q.StagingTargetPath)); err != nil {
		return nil, err
	}
	// The first unmount runs without the lock. It hangs while the node has no quorum, and the request that ends the
	// hang needs the lock.
	if err := a.unmount(q.StagingTargetPath); err != nil || !volume.IsID(q.VolumeId) {
		return &csi.NodeUnstageVolumeResponse{}, request.Later(err)
	}
	return &csi.NodeUnstageVolumeResponse{}, a.locked(ctx, q.VolumeId, func() error {
		if err := a.dropMount(q.StagingTargetPath); err != nil || held(q.VolumeId) == nil {
			return err
		}
		return a.release(ctx, q.VolumeId)
	})
}

// NodePublishVolume binds the volume into a pod. It stages again if the node has lost the volume since, because the
// kubelet does not know of that.
func (a NodeService) NodePublishVolume(ctx context.Context, q *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	if err := cmp.Or(request.Needs("volume id", q.VolumeId), request.NeedsPath(q.TargetPath), request.CheckCapability(q.VolumeCapability), request.NeedsPath(q.StagingTargetPath)); err != nil {
		return nil, err
	}
	return &csi.NodePublishVolumeResponse{}, a.noteMount(q.VolumeId, a.stageAndPublish(ctx, q))
}

func (a *Agent) stageAndPublish(ctx context.Context, q *csi.NodePublishVolumeRequest) error {
	if isReadOnly(q) && q.VolumeCapability.GetBlock() != nil {
		return status.Error(codes.InvalidArgument, "a raw device takes writes also where it is mounted read-only. Leave readOnly out of the pod's volume")
	}
	if _, err := readyRecord(q.VolumeId); err != nil {
		return err
	}
	if err := a.checkShared(q.TargetPath); err != nil {
		return err
	}
	return a.whenStaged(ctx, q.VolumeId, q.StagingTargetPath, q.VolumeCapability, func() error {
		return a.locked(ctx, q.TargetPath, func() error { return a.publish(ctx, q) })
	})
}

func isReadOnly(q *csi.NodePublishVolumeRequest) bool {
	return q.Readonly || q.VolumeCapability.AccessMode.Mode == csi.VolumeCapability_AccessMode_SINGLE_NODE_READER_ONLY
}

func (a *Agent) publish(ctx context.Context, q *csi.NodePublishVolumeRequest) error {
	options := []string{"bind"}
	if isReadOnly(q) {
		options = append(options, "ro")
	}
	m, err := mountAt(q.TargetPath)
	switch {
	case err != nil:
		return err
	case m != nil && isReadOnly(q) && !slices.Contains(strings.Split(m.Options, ","), "ro"):
		if err := a.unmount(q.TargetPath); err != nil { // An earlier call was interrupted before it made the bind mount read-only.
			return err
		}
	case m != nil:
		return nil
	}
	if q.VolumeCapability.AccessMode.Mode == csi.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER {
		if err := a.refuseSecondPod(ctx, q.VolumeId, q.StagingTargetPath); err != nil {
			return err
		}
	}
	source := q.StagingTargetPath
	if q.VolumeCapability.GetBlock() == nil {
		err = makeMountPoint(q.TargetPath, false)
	} else if source, err = a.device(ctx, q.VolumeId); err == nil {
		err = makeMountPoint(q.TargetPath, true)
	}
	if err != nil {
		return err
	}
	return a.mounter.Mount(source, q.TargetPath, "", options)
}

// refuseSecondPod returns an error if a staged volume is published on this node.
func (a *Agent) refuseSecondPod(ctx context.Context, id, stagingPath string) error {
	device, err := a.device(ctx, id)
	if err != nil {
		return err
	}
	staged, err := mountAt(stagingPath)
	if err != nil {
		return err
	}
	others, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		if staged != nil {
			return m.Source != device || m.Mountpoint == staged.Mountpoint, false
		}
		return filepath.Base(m.Root) != filepath.Base(device) || !isRaw(m), false
	})
	if len(others) > 0 {
		return status.Errorf(codes.FailedPrecondition, "%s is for one pod at a time, and is mounted at %q. End that pod", id, others[0].Mountpoint)
	}
	return err
}

// NodeUnpublishVolume undoes NodePublishVolume.
func (a NodeService) NodeUnpublishVolume(ctx context.Context, q *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	if err := cmp.Or(request.Needs("volume id", q.VolumeId), request.NeedsPath(q.TargetPath)); err != nil {
		return nil, err
	}
	var m *mountinfo.Info
	err := a.locked(ctx, q.TargetPath, func() (err error) {
		if m, err = mountAt(q.TargetPath); err != nil {
			return err
		}
		return a.dropMount(q.TargetPath)
	})
	if err == nil && m != nil && (m.FSType == "ext4" || m.FSType == "xfs") && volume.IsID(q.VolumeId) {
		if err := a.unstageIfUnused(ctx, q.VolumeId, m.Source); err != nil {
			a.log.Warn().Str("volume", q.VolumeId).Err(err).Msg("the volume stays staged until the kubelet asks")
		}
	}
	return &csi.NodeUnpublishVolumeResponse{}, err
}

// readyCopy returns what the node has of a volume that a pod may have.
func readyCopy(id string) (*volume.Copy, error) {
	if err := request.Needs("volume id", id); err != nil {
		return nil, err
	}
	v, err := readyRecord(id)
	if err != nil {
		return nil, err
	}
	r, _ := running(id) // Without a daemon the volume is not up.
	return describe(&volume.Copy{Record: v}, r), nil
}

// published returns what the node has of a volume, and its mount at a path.
func published(id, path string) (*volume.Copy, *mountinfo.Info, error) {
	if err := request.Needs("volume path", path); err != nil {
		return nil, nil, err
	}
	c, err := readyCopy(id)
	if err != nil {
		return nil, nil, err
	}
	m, err := mountAt(path)
	if err != nil {
		return nil, nil, request.Later(err)
	} else if m == nil {
		return nil, nil, status.Errorf(codes.NotFound, "%s is not mounted at %q", id, path)
	}
	return c, m, nil
}

// isRaw reports whether a mount binds a raw device, and not a file system.
func isRaw(m *mountinfo.Info) bool {
	info, err := os.Stat(m.Mountpoint)
	return err == nil && !info.IsDir()
}

// NodeGetVolumeStats returns the capacity and the usage.
func (a NodeService) NodeGetVolumeStats(_ context.Context, q *csi.NodeGetVolumeStatsRequest) (*csi.NodeGetVolumeStatsResponse, error) {
	c, m, err := published(q.VolumeId, q.VolumePath)
	if err != nil {
		return nil, err
	}
	usage := []*csi.VolumeUsage{{Unit: csi.VolumeUsage_BYTES, Total: cmp.Or(c.Size, c.Record.Size)}}
	if !isRaw(m) {
		usage, err = usageOf(q.VolumePath)
	}
	return &csi.NodeGetVolumeStatsResponse{Usage: usage}, request.Later(err)
}

// NodeGetVolumeHealth returns the volume's condition. The kubelet also asks about a volume that it has failed to stage.
func (a NodeService) NodeGetVolumeHealth(ctx context.Context, q *csi.NodeGetVolumeHealthRequest) (*csi.NodeGetVolumeHealthResponse, error) {
	c, err := readyCopy(q.VolumeId)
	if err != nil {
		return nil, err
	}
	f, err := a.checkHealth(ctx, q.VolumeId)
	if err != nil {
		return nil, request.Later(err)
	}
	level, reasons := health.OK, []string{}
	if !c.IsPrimary {
		level, reasons = health.Critical, append(reasons, "This node does not serve the volume, so its I/O fails or waits here.")
	}
	for _, one := range f.Of(q.VolumeId) {
		level, reasons = max(level, one.Level), append(reasons, one.Reason)
	}
	return &csi.NodeGetVolumeHealthResponse{VolumeHealth: request.Health(q.VolumeId, level, strings.Join(reasons, " "))}, nil
}

func usageOf(path string) ([]*csi.VolumeUsage, error) {
	var fs unix.Statfs_t
	err := unix.Statfs(path, &fs)
	block := int64(fs.Frsize)
	return []*csi.VolumeUsage{
		{Unit: csi.VolumeUsage_BYTES, Total: int64(fs.Blocks) * block, Available: int64(fs.Bavail) * block, Used: int64(fs.Blocks-fs.Bfree) * block},
		{Unit: csi.VolumeUsage_INODES, Total: int64(fs.Files), Available: int64(fs.Ffree), Used: int64(fs.Files - fs.Ffree)},
	}, err
}

// NodeExpandVolume grows the file system.
func (a NodeService) NodeExpandVolume(ctx context.Context, q *csi.NodeExpandVolumeRequest) (*csi.NodeExpandVolumeResponse, error) {
	c, m, err := published(q.VolumeId, q.VolumePath)
	if err != nil {
		return nil, err
	}
	if c.Size < max(q.CapacityRange.GetRequiredBytes(), 1) {
		return nil, status.Errorf(codes.Unavailable, "%s has not grown on this node yet", q.VolumeId)
	}
	if staged, _ := mountAt(q.StagingTargetPath); staged != nil && q.StagingTargetPath != "" { // The pod's own mount may be read-only.
		m = staged
	}
	if !isRaw(m) {
		err = a.locked(ctx, q.VolumeId, func() error { return a.grow(context.WithoutCancel(ctx), q.VolumeId, m) })
	}
	return &csi.NodeExpandVolumeResponse{CapacityBytes: c.Size}, err
}
