package control

import (
	"github.com/urbd/urbd/control/genl"
)

// This file checks the netlink requests that concern one volume, and hands them to the backend.

// Largest minor and volume number.
const (
	maxMinor  = 1<<20 - 1
	maxVolume = 65534
)

// newMinor adds a volume. Repeating the command with the same minor and volume number succeeds.
func (q *request) newMinor() Result {
	switch {
	case q.minor > maxMinor:
		return Fail(genl.ErrInvalidRequest, "requested minor out of range")
	case q.id.Volume == genl.NoVolume || q.id.Volume > maxVolume:
		return Fail(genl.ErrInvalidRequest, "requested volume id out of range")
	}
	var c DeviceConf
	if r := q.get(genl.DeviceOptions, &c); !r.Succeeded() {
		return r
	}
	if r := checkDeviceConf(&c); !r.Succeeded() {
		return r
	}
	if owner, dev := q.finder.OwnerOf(q.minor); dev != nil {
		return sameMinor(q, owner, dev)
	}
	if q.res.Device(q.id.Volume) != nil {
		return Fail(genl.ErrMinorOrVolumeExists, "volume exists with a different minor")
	}
	return q.backend.NewMinor(q.ctx, q.res.Name, q.minor, q.id.Volume, c)
}

func sameMinor(q *request, owner string, dev *Device) Result {
	switch {
	case owner != q.res.Name:
		return Fail(genl.ErrMinorOrVolumeExists, "minor exists in different resource")
	case dev.Volume != q.id.Volume:
		return Fail(genl.ErrMinorOrVolumeExists, "minor exists as different volume")
	}
	return OK()
}

func checkDeviceConf(c *DeviceConf) Result {
	switch c.BlockSize {
	case 512, 1024, 2048, 4096:
	default:
		return Fail(genl.ErrInvalidRequest, "block_size must be one of 512, 1024, 2048, 4096")
	}
	const maxDiscard = 128 << 20
	g := c.DiscardGranularity
	if g != genl.DiscardGranularityUnset && (g%c.BlockSize != 0 || g > maxDiscard) {
		return Fail(genl.ErrInvalidRequest, "discard_granularity must be 0 or a multiple of block_size up to %d", maxDiscard)
	}
	return OK()
}

func (q *request) delMinor() Result {
	if q.dev.Info.DiskState != genl.Diskless {
		return Code(genl.ErrMinorConfigured)
	}
	return q.backend.DelMinor(q.ctx, q.dev.Minor)
}

func (q *request) attach() Result {
	var c DiskConf
	if r := q.get(genl.DiskOptions, &c); !r.Succeeded() {
		return r
	}
	if missing := q.m.Missing(&c); len(missing) > 0 {
		return Fail(genl.ErrMandatoryTag, "required attribute missing: %s", missing[0])
	}
	if q.dev.Disk != nil {
		return Code(genl.ErrDiskConfigured)
	}
	internal := c.MetaDevIdx == genl.MetaInternal || c.MetaDevIdx == genl.MetaFlexInternal
	if c.MetaDevIdx < genl.MetaFlexInternal || internal != (c.MetaDev == c.BackingDev) {
		return Code(genl.ErrMDIdxInvalid)
	}
	if r := q.checkDiskConf(&c); !r.Succeeded() {
		return r
	}
	return remark(q.backend.Attach(q.ctx, q.dev.Minor, c), !c.Bitmap, keepsBitmap)
}

const keepsBitmap = "'bitmap no' has no effect on a disk yet: the disk keeps its bitmap."

func (q *request) diskOpts() Result {
	if q.dev.Disk == nil {
		return Code(genl.ErrNoDisk)
	}
	c := *q.dev.Disk
	if r := q.change(genl.DiskOptions, &c); !r.Succeeded() {
		return r
	}
	if r := q.checkDiskConf(&c); !r.Succeeded() {
		return r
	}
	return remark(q.backend.DiskOpts(q.ctx, q.dev.Minor, c), !c.Bitmap && q.dev.Disk.Bitmap, keepsBitmap)
}

// checkDiskConf clamps al-extents, as DRBD does, and refuses a circle of resync-after. That option may
// name a minor that is not up yet.
func (q *request) checkDiskConf(c *DiskConf) Result {
	op := genl.DiskOptions.Find("al-extents")
	c.ALExtents = min(max(c.ALExtents, uint32(op.Min)), uint32(op.Max))
	for at, hops := c.ResyncAfter, 0; at >= 0; hops++ {
		if uint32(at) == q.dev.Minor || hops > maxMinor {
			return Code(genl.ErrResyncAfterCycle)
		}
		_, next := q.finder.OwnerOf(uint32(at))
		if next == nil || next.Disk == nil {
			break
		}
		at = next.Disk.ResyncAfter
	}
	return OK()
}

func (q *request) detach() Result {
	var p genl.DetachParms
	if r := q.get(genl.DetachOptions, &p); !r.Succeeded() {
		return r
	}
	// A hung disk can block a detach for long. The wait therefore ends when the tool that has asked is killed, so that
	// other commands can run. The detach itself completes when the disk answers.
	ctx, cancel := whileAlive(q.ctx, q.pid)
	defer cancel()
	return q.backend.Detach(ctx, q.dev.Minor, p)
}

func (q *request) resize() Result {
	var p genl.ResizeParms // It gets no defaults, so that al-stripes changes only if the request names it.
	if _, err := q.m.Get(&p); err != nil {
		return q.decoded(err) // The request could not be decoded.
	}
	if q.dev.Disk == nil {
		return Code(genl.ErrNoDisk)
	}
	return q.backend.Resize(q.ctx, q.dev.Minor, p)
}

func (q *request) newCurrentUUID() Result {
	var p genl.NewCUUIDParms
	if r := q.get(genl.NewUUIDOptions, &p); !r.Succeeded() {
		return r
	}
	if q.dev.Disk == nil {
		return Code(genl.ErrNoDisk)
	}
	return q.backend.NewCurrentUUID(q.ctx, q.dev.Minor, p)
}

func (q *request) invalidate() Result {
	var p genl.InvalidateParms
	if r := q.get(genl.InvalidateOptions, &p); !r.Succeeded() {
		return r
	}
	if q.dev.Disk == nil {
		return Code(genl.ErrNoDisk)
	}
	if id := p.SyncFromPeerNodeID; id != -1 && q.res.Connection(uint32(id)) == nil {
		return Fail(genl.ErrInvalidRequest, "unknown connection")
	}
	return q.backend.Invalidate(q.ctx, q.dev.Minor, p)
}

func (q *request) suspendIO() Result {
	var p genl.SuspendIOParms
	if r := q.get(genl.SuspendIOOptions, &p); !r.Succeeded() {
		return r
	}
	return q.backend.SuspendIO(q.ctx, q.dev.Minor, p)
}

func (q *request) resumeIO() Result { return q.backend.ResumeIO(q.ctx, q.dev.Minor) }

func (q *request) outdate() Result { return q.backend.Outdate(q.ctx, q.dev.Minor) }
