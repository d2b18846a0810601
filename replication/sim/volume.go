package sim

import (
	"errors"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
)

// Volume is a volume on a node: its disk, and the block device that shows it.
type Volume struct {
	lostAsSource       bool // The disk was last given up while it was the source of a resync.
	lostInRun          int  // This is Node.run when lostAsSource was set.
	failedAsLastCopy   bool // A failed write or flush made the disk Inconsistent while the other was not good.
	passesOn           bool // The disk was last attached with "on-io-error pass_on".
	metaFailed         bool // The disk last ceased to be UpToDate because its meta data could not be written.
	awaitsInvalidation bool // The disk has accepted an invalidate, and has not changed its state since.
	resyncFailed       bool // The last resync to the disk has left blocks out.
	digestFailed       bool // A block could not be read for its digest.
	verifyFound        bool // A verify has marked blocks that differ.
	forgotten          bool // A daemon has ended since metaFailed was set, and left no note for the next one.
	buriedOne          bool // The last new-current-uuid moved a bitmap UUID into the history.

	offered []unit.Sector // The blocks that it has offered to the source of a resync (offers.go).

	n            *Node
	num          uint16
	disk         *Disk
	meta         *Disk       // meta holds the meta data. It is the same as disk if they are internal.
	sums         *storedSums // It is nil unless the disk is attached, and keeps checksums.
	vote         voteFile
	shape        md.Shape
	place        mdfile.Location
	layout       md.Layout // The layout and the ring of the meta data that are attached.
	ring         actlog.Ring
	logExtents   []unit.Extent // The activity log on disk names these extents.
	attached     bool
	had          bool        // The disk was attached when the core died.
	unmade       unit.Sector // This many sectors at the disk's end are hidden until it is enlarged.
	found        uint64      // The last attach found this generation on the disk.
	logs         bool        // A journalling application has written, and will flush next.
	inflight     int
	repairsInRun int                  // This is Node.run + 1 while the daemon has bad sectors repaired, or 0.
	repairLoops  int                  // How often the daemon has begun that. Only the last loop goes on.
	repairs      []*job               // The repairs of bad sectors that this node has begun.
	ios          []replication.DiskIO // These operations on the data area are in flight.
	tags         [depth]tag
	Limits       replication.QueueLimits

	Applied mdfile.Applied // Applied is what the last attach replayed from the activity log.
}

// tag is a slot of the block device for one request in flight.
type tag struct {
	busy bool
	op   *operation
	mem  []uint64
}

// Attach does what the daemon does to attach: it flushes the disk, reads the meta data, applies
// the activity log, loads the bitmap, and tells the core.
func (v *Volume) Attach(conf replication.DiskConf) *Pending {
	if v.attached {
		p := &Pending{Done: true, Code: state.SSInTransientState, Text: "attached"}
		return p
	}
	if conf.DiskFlushes && v.disk.Volatile && !v.flushBeforeAttach() {
		return &Pending{Done: true, Code: state.SSUnknownError, Text: "the flush has failed"}
	}
	v.disk.trust.hasFailed = false
	v.passesOn = conf.OnIOError == replication.EPPassOn
	f, err := mdfile.Open(v.place)
	if err == nil {
		_, err = f.Super.Check(v.place.Placement, v.place.Capacity, int(v.n.ID))
	}
	if err == nil {
		v.Applied, err = f.ApplyAL()
	}
	if err == nil {
		if ring, _ := f.ReplayAL(); ring.Valid > 0 {
			err = errors.New("the activity log is marked as clean, and has transactions")
		}
	}
	var bm *bitmap.Bitmap
	if err == nil {
		bm, err = v.n.w.loadBitmap(f, min(f.Layout.MaxData, v.disk.sectors()))
	}
	if err != nil {
		v.n.w.failf("node %d: attach of volume %d: %v", v.n.ID, v.num, err)
	}
	if v.Applied.Extents > 0 {
		v.n.tracef("activity log of volume %d: %d extents, %d bits", v.num, v.Applied.Extents, v.Applied.Bits)
	}
	v.layout, v.ring, v.logExtents = f.Layout, f.Super.Ring, nil
	limits := v.Limits
	limits.VolatileCache = v.disk.Volatile
	v.attached, v.found = true, f.Super.CurrentUUID&^uuid.PrimaryBit
	v.startSums()
	p := v.n.Command(replication.Command{Kind: replication.CmdAttach, Vol: int(v.num), Attach: &replication.Attach{
		Super: f.Super, Layout: f.Layout, Bitmap: bm, Limits: limits, Conf: conf, ALSeq: f.ALSeq(),
		Pages: make([]byte, replication.MetaPages*md.BlockSize), MaxSize: min(f.Layout.MaxData, v.disk.sectors()-v.unmade)}})
	p.then = append(p.then, func(p *Pending) {
		if !p.Code.OK() {
			v.detached()
		}
	})
	return p
}

// readLayout reads from the superblock how the meta data are laid out now.
func (v *Volume) readLayout() {
	if f, err := mdfile.Open(v.place); err == nil {
		v.layout, v.ring = f.Layout, f.Super.Ring
	}
}

// flushBeforeAttach flushes the disk, and tells the core if that fails.
func (v *Volume) flushBeforeAttach() bool {
	if v.disk.FlushErrors == 0 || !v.n.w.rng.Chance(v.disk.FlushErrors) {
		v.disk.flush(len(v.disk.cache))
		return true
	}
	v.n.tracef("I/O error: flush of volume %d before its attach", v.num)
	v.disk.failFlush(0)
	v.n.Command(replication.Command{Kind: replication.CmdFlushFailed, Vol: int(v.num)})
	return false
}

// Detach tells the core to detach the disk. The disk is closed when the core reports the state Diskless.
func (v *Volume) Detach(force bool) *Pending {
	return v.n.Command(replication.Command{Kind: replication.CmdDetach, Vol: int(v.num), Force: force})
}

func (v *Volume) detached() {
	if v.inflight > 0 {
		v.n.w.failf("node %d: volume %d is detached with %d I/Os in flight", v.n.ID, v.num, v.inflight)
	}
	v.attached = false
	v.letSumsGo()
}

// die applies the death of the process to the volume's disks, or a power cut if power is true.
func (v *Volume) die(power bool) {
	for _, d := range v.disks() {
		if power {
			d.powerCut()
		} else {
			d.processKilled()
		}
	}
	v.had = v.attached
	v.attached, v.inflight, v.ios, v.sums = false, 0, nil, nil
}

// abandon removes the block device. The requests in flight are never answered.
func (v *Volume) abandon() {
	for i := range v.tags {
		if t := &v.tags[i]; t.busy {
			v.truth().abandon(t.op)
			if second := v.second(); second != nil && t.op.isWrite() {
				second.endWrite(t.op, false)
			}
			t.busy, t.op = false, nil
		}
	}
}

func (v *Volume) forget(id replication.IOID) {
	for i := range v.ios {
		if v.ios[i].ID == id {
			v.ios = append(v.ios[:i], v.ios[i+1:]...)
			return
		}
	}
}

// checkOverlap fails the run if a write overlaps another write in flight, because a disk may do the two in either
// order.
func (v *Volume) checkOverlap(io *replication.DiskIO) {
	if io.Op == replication.OpRead || io.Op == replication.OpFlush {
		return
	}
	for i := range v.ios {
		o := &v.ios[i]
		if o.Op == replication.OpRead || o.Op == replication.OpFlush {
			continue
		}
		if o.Sector < io.Sector+unit.SectorsOf(uint64(io.Bytes)) && io.Sector < o.Sector+unit.SectorsOf(uint64(o.Bytes)) {
			v.n.w.failf("node %d: writes %d+%d and %d+%d bytes of volume %d at the same time", v.n.ID, o.Sector, o.Bytes, io.Sector, io.Bytes, v.num)
		}
	}
}

// status returns the core's status of this volume, and of the volume's replication to the first peer.
func (v *Volume) status() (d replication.DeviceStatus, p replication.PeerDeviceStatus) {
	s := v.n.Core.Status()
	for _, x := range s.Devices {
		if x.Vol == int(v.num) {
			d = x
		}
	}
	for _, c := range s.Conns {
		for _, x := range c.Devices {
			if x.Vol == int(v.num) {
				return d, x
			}
		}
	}
	return d, p
}

// Disk returns the state of the disk.
func (v *Volume) Disk() state.Disk {
	if v.n.Core == nil {
		return state.Diskless
	}
	d, _ := v.status()
	return d.Disk
}

// Repl returns the replication state toward the first peer.
func (v *Volume) Repl() state.Repl {
	if v.n.Core == nil {
		return state.Off
	}
	_, p := v.status()
	return p.Repl
}
