package node

import (
	"context"
	"fmt"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/ublk"
)

// geometry is the size and the limits that the kernel was told for a device. It is zero if the device was made by an
// older daemon that did not journal them.
type geometry struct {
	Size                               unit.Sector
	LogicalBlock, PhysicalBlock, MaxIO uint32
	MaxDiscard                         uint64
}

// minPhysicalBlock is what one checksum covers. mkfs.xfs and LUKS take their sector from the physical block, and then
// write only whole blocks. Peers are still told the block of the lower disk.
const minPhysicalBlock = checksum.BlockBytes

// deviceLimits returns the limits of a volume's block device. q combines those of the backing device with
// those of the peers that have been connected.
//
// The device always announces a volatile cache, as DRBD's does, whatever the backing device has. There are
// four reasons. P_SIZES does not say whether the peer has a cache. A flush ends the epoch that the peer
// has to make durable. FUA goes to the peer with the write. And the local disk may be detached while the
// volume is in use. A flush costs nothing on a disk without a cache.
func deviceLimits(c *control.DeviceConf, q *replication.QueueLimits) ublk.Limits {
	l := ublk.Limits{
		LogicalBlock: max(q.LogicalBlock, c.BlockSize, 512), PhysicalBlock: max(q.PhysicalBlock, minPhysicalBlock),
		IOMin: q.IOMin, IOOpt: q.IOOpt, MaxIO: q.MaxBIO,
		MaxWriteZeroes: uint64(q.MaxZeroes), VolatileCache: true,
	}
	if !q.Discard || c.DiscardGranularity == 0 {
		return l
	}
	l.MaxDiscard, l.DiscardGranularity, l.DiscardAlignment = uint64(q.MaxDiscard), max(q.DiscardGranularity, l.LogicalBlock), q.DiscardAlignment
	if c.DiscardGranularity != genl.DiscardGranularityUnset {
		l.DiscardGranularity, l.DiscardAlignment = max(c.DiscardGranularity, l.LogicalBlock), 0
	}
	return l
}

func (r *resource) geometryFor(v *volume, st *replication.DeviceStatus) geometry {
	l := deviceLimits(&v.conf, &st.Limits)
	return geometry{st.Size, l.LogicalBlock, l.PhysicalBlock, l.BufBytes(r.n.cfg.MaxIO), l.MaxDiscard}
}

// suits reports whether an existing device of geometry s can be kept, given that a new device would get the geometry
// want. A device is not replaced merely because its limits on the size of requests are lower than necessary, or because
// it was made before minPhysicalBlock applied.
func (s geometry) suits(want geometry) bool {
	return s.Size == want.Size && s.LogicalBlock == want.LogicalBlock && max(s.PhysicalBlock, minPhysicalBlock) >= want.PhysicalBlock &&
		s.MaxIO <= want.MaxIO && s.MaxDiscard <= want.MaxDiscard && (s.MaxDiscard == 0) == (want.MaxDiscard == 0)
}

// removeMismatchedDevice removes the unused device of a Secondary if its size or limits no longer suit the
// volume. That happens when a peer has connected or another disk has been attached.
func (r *resource) removeMismatchedDevice(ctx context.Context, v *volume) error {
	if v.dev == nil || r.isPrimary() && !v.dev.stopped || r.awaitsThrownOutClients(v) {
		return nil
	}
	if v.dev.dropped { // A forced demotion or a deletion could not remove the device.
		return r.tearDownDevice(ctx, v)
	}
	if !v.dev.served {
		return r.deleteStaleDevices(ctx)
	}
	if _, err := r.sizedStatus(v); err != nil {
		return nil // The device stays, so that a socket keeps the clients that wait for its first size.
	}
	if err := r.updateSize(ctx, v); err != nil {
		return err
	}
	if v.dev.isBlank() {
		return r.removeBlankDevice(ctx, v)
	}
	st, err := r.sizedStatus(v)
	if err != nil || v.dev.geometry.suits(r.geometryFor(v, st)) || r.n.uses([]*resource{r})[v.minor].Open {
		return nil
	}
	r.log.Info().Uint32("volume", v.number).Interface("from", v.dev.geometry).Interface("to", r.geometryFor(v, st)).Msg("block device is made anew")
	return r.removeUnusedDevice(ctx, v)
}

const geometryChangedMessage = "a volume's size or block size has changed: close its device, which is then made anew"

// devicesFit reports whether the volumes can serve every request that their devices may issue.
func (r *resource) devicesFit() bool {
	s := r.status()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range r.volumes {
		for _, st := range s.Devices {
			if st.Vol != int(v.number) || st.Size == 0 || v.dev == nil || v.dev.geometry.Size == 0 {
				continue
			}
			if has := v.dev.geometry; has.Size > st.Size || has.LogicalBlock < st.Limits.LogicalBlock {
				return false
			}
		}
	}
	return true
}

// A volume that is meant to have no disk has no size until a peer tells it one. Meanwhile its device is
// blank, which means that it has a size of zero. The device then grows, or is made anew if the driver
// cannot resize it.

func (d *blockDevice) isBlank() bool {
	return d != nil && d.geometry.Size == 0 && d.geometry != geometry{}
}

// blankDiscard is the largest discard that every peer accepts, in bytes. A blank device gets this limit,
// because the limits of a device cannot be changed later.
const blankDiscard = 4 << 20

// statusForNewDevice returns the status from which a new device is made. Unlike sizedStatus it accepts a
// client that has no size yet, unless the resource is Primary.
func (r *resource) statusForNewDevice(v *volume) (*replication.DeviceStatus, error) {
	if s := r.status(); r.isClient(v) && !r.isPrimary() {
		for _, st := range s.Devices {
			if st.Vol == int(v.number) && st.Size == 0 {
				st.Limits.Discard, st.Limits.MaxDiscard = true, blankDiscard
				return &st, nil
			}
		}
	}
	return r.sizedStatus(v)
}

// removeBlankDevice removes a blank device whose volume has a size now, so that the device can be made
// anew. The caller holds the admin lock.
func (r *resource) removeBlankDevice(ctx context.Context, v *volume) error {
	if _, err := r.sizedStatus(v); err != nil || !v.dev.isBlank() {
		return nil
	}
	if err := r.removeUnusedDevice(ctx, v); err != nil {
		return fmt.Errorf("volume %d gets its size when its device is closed: %w", v.number, err)
	}
	return nil
}

// refuseIfBlank refuses an opener while a device is blank.
func (r *resource) refuseIfBlank() control.Result {
	for _, v := range r.volumeList() {
		r.mu.Lock()
		blank := v.dev.isBlank()
		r.mu.Unlock()
		if !blank {
			continue
		}
		if _, err := r.sizedStatus(v); err != nil {
			return control.Code(genl.SSNoUpToDateDisk)
		}
		return control.Fail(genl.SSInTransientState, geometryChangedMessage)
	}
	return control.OK()
}
