package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
)

// NewMinor implements control.Backend.
func (n *Node) NewMinor(ctx context.Context, name string, minor, number uint32, c control.DeviceConf) control.Result {
	return n.change(ctx, name, func(r *resource) control.Result {
		res := r.command(ctx, &replication.Command{Kind: replication.CmdNewVolume, Vol: int(number), Client: c.IntentionalDiskless,
			Vote: r.loadVote(number), HighWaterMarks: r.loadSideFile(number, replication.OfHighWaterMarks),
			Generation: r.loadSideFile(number, replication.OfGeneration)})
		if !res.Succeeded() {
			return res
		}
		r.mu.Lock()
		r.volumes = append(r.volumes, &volume{number: number, minor: minor, conf: c})
		r.mu.Unlock()
		if c.IntentionalDiskless && r.isServing() {
			_ = r.reconcileDevices(ctx) // An error is logged, and the work is tried again.
		}
		return r.commitChange()
	})
}

// DelMinor implements control.Backend. It is refused while a program has the volume's device open.
func (n *Node) DelMinor(ctx context.Context, minor uint32) control.Result {
	return n.changeVolume(ctx, minor, func(r *resource, v *volume) control.Result {
		r.closeDetachedBacking(ctx, v)
		if control.IsDown(ctx) && r.wasReattached(v) { // The disk was still away when down planned its steps.
			if res := r.detach(ctx, v, genl.DetachParms{}); !res.Succeeded() {
				return res
			}
		}
		removes := v.dev != nil && (r.isPrimary() || v.dev.served)
		if removes {
			if err := r.removeUnusedDevice(ctx, v); err != nil {
				return r.refusedDemotion(err)
			}
		}
		res := r.command(ctx, &replication.Command{Kind: replication.CmdDelVolume, Vol: int(v.number)})
		if !res.Succeeded() {
			if removes {
				return r.refitDevice(ctx, v, true, res)
			}
			return res
		}
		r.cancelReattach(v, true)
		r.mu.Lock()
		r.volumes = slices.DeleteFunc(r.volumes, func(o *volume) bool { return o == v })
		for _, c := range r.conns { // The next volume with that number begins with the defaults.
			delete(c.peerDeviceConfs, v.number)
		}
		r.mu.Unlock()
		if v.dev != nil { // The device is from a previous daemon, and was not taken over.
			if err := r.tearDownDevice(ctx, v); err != nil {
				r.log.Warn().Err(err).Uint32("minor", minor).Msg("stale block device")
			}
		}
		return r.commitChange()
	})
}

// setClient notes whether a volume is meant to have no disk.
func (r *resource) setClient(v *volume, is bool) (changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	changed = v.conf.IntentionalDiskless != is
	if changed {
		v.conf.IntentionalDiskless = is
	}
	return changed
}

func (r *resource) isClient(v *volume) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return v.conf.IntentionalDiskless
}

// sizedStatus returns the status of a volume. It fails if the volume has no size yet.
func (r *resource) sizedStatus(v *volume) (*replication.DeviceStatus, error) {
	s := r.status()
	for i := range s.Devices {
		if d := &s.Devices[i]; d.Vol == int(v.number) {
			if d.Size == 0 {
				return nil, fmt.Errorf("volume %d has no size yet: neither its disk nor a peer's is there", v.number)
			}
			return d, nil
		}
	}
	return nil, fmt.Errorf("volume %d is not there", v.number)
}

// volumeCommand gives the core a command about the volume of a minor.
func (n *Node) volumeCommand(ctx context.Context, minor uint32, cmd replication.Command) control.Result {
	return n.changeVolume(ctx, minor, func(r *resource, v *volume) control.Result {
		r.catchUpWithLastClose(ctx)
		cmd.Vol = int(v.number)
		return r.command(ctx, &cmd)
	})
}

// NewCurrentUUID implements control.Backend.
func (n *Node) NewCurrentUUID(ctx context.Context, minor uint32, p genl.NewCUUIDParms) control.Result {
	return n.volumeCommand(ctx, minor, replication.Command{Kind: replication.CmdNewCurrentUUID, ClearBitmap: p.ClearBitmap, Force: p.ForceResync})
}

// Invalidate implements control.Backend.
func (n *Node) Invalidate(ctx context.Context, minor uint32, p genl.InvalidateParms) control.Result {
	return n.volumeCommand(ctx, minor, replication.Command{Kind: replication.CmdInvalidate, KeepBitmap: !p.ResetBitmap,
		FromPeer: p.SyncFromPeerNodeID >= 0, Peer: uint8(p.SyncFromPeerNodeID)})
}

// Outdate implements control.Backend.
func (n *Node) Outdate(ctx context.Context, minor uint32) control.Result {
	return n.volumeCommand(ctx, minor, replication.Command{Kind: replication.CmdOutdate})
}
