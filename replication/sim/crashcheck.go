package sim

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// attached is an image of meta data after an attach.
type attached struct {
	meta  []byte // The meta data as they were before the attach.
	cover bits   // The blocks that a resync would copy.
	super uint64 // The hash of the superblock.
	mixed bool   // The superblock is torn: its history and its bitmap UUID come from different versions.
}

// exact lists the contents that an image may validly have. They come from the untorn versions of each block.
type exact struct {
	supers  []md.Superblock // The versions of the superblock, oldest first.
	extents [][]unit.Extent // The extents in the activity log before and after each write to the log.
}

// exact collects the superblocks and activity logs that the images of the cut m may validly have.
func (c *crash) exact(v *Volume, m *cut) *exact {
	e := &exact{}
	l, _ := v.shape.Layout()
	e.version(v, l, m.meta)
	whole := bytes.Clone(m.meta)
	for i := 0; i < len(m.choices); { // Apply each version of one block at a time.
		block := m.choices[i].off / md.BlockSize
		end, n := i, 0
		for ; end < len(m.choices) && m.choices[end].off/md.BlockSize == block; end++ {
			n = max(n, len(m.choices[end].versions))
		}
		for k := 1; k < n; k++ {
			for _, ch := range m.choices[i:end] {
				copy(whole[ch.off:], ch.versions[min(k, len(ch.versions)-1)])
			}
			e.version(v, l, whole)
		}
		for _, ch := range m.choices[i:end] {
			copy(whole[ch.off:], ch.versions[0])
		}
		i = end
	}
	return e
}

func (v *Volume) metaBase() uint64 { return v.meta.base.Bytes() }

// version adds the superblock and the activity log of one untorn state of the meta data to e.
func (e *exact) version(v *Volume, l md.Layout, meta []byte) {
	base := v.metaBase()
	sb, err := md.Decode(meta[l.Superblock-base:][:md.BlockSize])
	if err != nil {
		v.n.w.failf("node %d: a superblock that was written as a whole: %v", v.n.ID, err)
	}
	e.supers = append(e.supers, sb)
	r, err := actlog.Replay(meta[l.AL-base:][:l.ALBytes], sb.Ring)
	if err != nil {
		v.n.w.failf("node %d: an activity log that was written as a whole: %v", v.n.ID, err)
	}
	e.extents = append(e.extents, r.Extents)
}

// attach attaches an image as the daemon would, and checks the result. Sometimes it also simulates a second power cut
// during the attach, which must not lose any marked block.
func (c *crash) attach(v *Volume, meta []byte, e *exact) *attached {
	dev := newImage(v.metaBase(), meta)
	var again [][]byte
	if c.rng.Chance(1.0 / 24) {
		dev.synced = func() {
			for range 2 {
				again = append(again, dev.torn(&c.rng))
			}
		}
	}
	x := c.attachTo(v, dev, e)
	x.meta = meta
	for _, left := range again {
		c.report.Images++
		c.report.Twice++
		y := c.attachTo(v, newImage(dev.base, left), nil)
		if lost := x.cover.without(y.cover); !lost.empty() {
			c.failf("node %d, after a power cut during the attach after a power cut: block %d is not covered any more", v.n.ID, lost.first())
		}
	}
	return x
}

// attachTo attaches the meta data on dev. It checks the superblock and the activity log against e, unless e is nil.
func (c *crash) attachTo(v *Volume, dev *image, e *exact) *attached {
	x := &attached{}
	place := v.place
	place.Device = dev
	bad := func(format string, args ...any) {
		c.failf("node %d, after a power cut: %s", v.n.ID, fmt.Sprintf(format, args...))
	}
	f, err := mdfile.Open(place)
	if err == nil {
		_, err = f.Super.Check(place.Placement, place.Capacity, int(v.n.ID))
	}
	if err != nil {
		bad("%v", err)
	}
	x.super = superHash(dev.meta[f.Layout.Superblock-dev.base:][:md.BlockSize])
	if e != nil {
		x.mixed = c.checkSuper(&f.Super, e, bad)
		c.checkLog(f, e, bad)
	}
	if _, err = f.ApplyAL(); err != nil {
		bad("the activity log: %v", err)
	}
	bm, err := f.LoadBitmap()
	if err != nil {
		bad("the bitmap: %v", err)
	}
	c.coverOf(v, f, bm, x)
	return x
}

// coverOf sets x.cover to the blocks that are marked toward the peer. All blocks count as marked if the peer has no
// bitmap slot or a full sync is due.
func (c *crash) coverOf(v *Volume, f *mdfile.File, bm *bitmap.Bitmap, x *attached) {
	x.cover = newBits(int(v.disk.sectors())/unit.SectorsPerBit + 1)
	peer := c.Other(v.n).ID
	slot := int(f.Super.Peers[peer].BitmapIndex)
	if f.Super.Version == md.V08 {
		slot, peer = 0, 0
	}
	if slot < 0 || f.Super.Peers[peer].Flags&md.PeerFullSync != 0 {
		for i := range bm.Bits() {
			x.cover.set(int(i))
		}
		return
	}
	for i, ok := bm.FindNext(slot, 0); ok; i, ok = bm.FindNext(slot, i+1) {
		x.cover.set(int(i))
	}
}

// checkSuper checks that the superblock equals one of the versions that were written. As with DRBD, a torn v09
// superblock may have the history of another version, and checkSuper then returns true. The current UUID and the peer's
// entry share the first sector, so they must always come from the same version.
func (c *crash) checkSuper(sb *md.Superblock, e *exact, bad func(string, ...any)) (mixed bool) {
	same := func(o *md.Superblock) bool {
		return sb.CurrentUUID == o.CurrentUUID && sb.Flags == o.Flags && sb.EffectiveSize == o.EffectiveSize &&
			slices.Equal(sb.Peers[:2], o.Peers[:2])
	}
	history := func(o *md.Superblock) bool { return sb.History == o.History }
	whole, half, other := false, false, false
	for i := range e.supers {
		o := &e.supers[i]
		whole = whole || same(o) && history(o)
		half, other = half || same(o), other || history(o)
	}
	switch {
	case whole:
	case sb.Version == md.V09 && half && other:
		c.report.Mixed++
		return true
	default:
		bad("the superblock is none that was written: current %016X, bitmap %016X, history %016X, flags %x", sb.CurrentUUID, sb.Peers[0].BitmapUUID,
			sb.History[:2], uint32(sb.Flags))
	}
	return false
}

// checkLog checks that the activity log lists either the extents from before a transaction or the extents from after
// it, and no more extents than the log has slots.
func (c *crash) checkLog(f *mdfile.File, e *exact, bad func(string, ...any)) {
	r, err := f.ReplayAL()
	if err != nil {
		bad("the activity log: %v", err)
	}
	if r.Torn > 0 {
		c.report.Torn++
	}
	if len(r.Extents) > int(f.Super.ALExtents) {
		bad("the activity log has %d slots and names %d extents", f.Super.ALExtents, len(r.Extents))
	}
	for _, l := range e.extents {
		if slices.Equal(l, r.Extents) {
			return
		}
	}
	bad("the activity log names %v, neither what was there before nor what was written: %v", r.Extents, e.extents)
}

// revive boots a new pair from the images x and y, with a random choice of the data that were not yet stable. The disks
// must become equal, and no write that was reported stable may be missing. A failure is only counted, and not reported,
// if both nodes found a split brain and neither is Primary, or both found unrelated data after a torn superblock. The
// set bare has the blocks that may differ and have no bit; it is used only for the trace.
func (c *crash) revive(a, b *survivor, x, y *attached, bare bits) {
	c.report.Revived++
	conf := c.Conf
	if s, ok := c.sizes[0]; ok {
		conf.Disk.DiskSize = s
	}
	p := NewPair(c.rng.Uint64(), conf)
	s := &Story{Pair: p, Seed: c.Seed, Chapters: 1, dice: &p.rng}
	p.oracle = c.oracle.afterPowerCut(conf.Volatile)
	c.install(p.A.vols[0], a, x)
	c.install(p.B.vols[0], b, y)
	for _, n := range p.Nodes {
		n.Fence = func() int32 { return s.fence(s.Other(n)) }
	}
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *Failure:
			if s.A.split && s.B.split && !p.solvable() {
				c.report.Split++
				return
			}
			if (x.mixed || y.mixed) && s.A.unrelated && s.B.unrelated {
				c.report.Unrelated++
				return
			}
			c.tracef("after a power cut of both nodes here, blocks without a bit from %d on:", bare.first())
			for _, line := range p.Trace() {
				c.tracef("    %s", line)
			}
			c.failf("after a power cut of both nodes: %s", r.What)
		default:
			panic(r)
		}
	}()
	s.Up(s.A)
	s.Up(s.B)
	s.repair()
}

// solvable reports whether one of the nodes is Primary. The roles then say which node has to give up its changes after
// a split brain.
func (p *Pair) solvable() bool { return p.A.Core.Primary() || p.B.Core.Primary() }

// install puts an image and some of the possible data on a disk.
func (c *crash) install(v *Volume, s *survivor, x *attached) {
	copy(v.disk.stable.data, s.v.disk.stable.data)
	for at := range s.v.disk.stable.data {
		if l, ok := s.data[unit.Sector(at)]; ok {
			v.disk.stable.data[at] = l[c.rng.Intn(len(l))]
		}
	}
	copy(v.meta.stable.meta, x.meta)
	for _, d := range v.disks() {
		d.now = d.stable.clone()
		d.cache = nil
	}
}

// afterPowerCut returns a copy of the oracle as it would be if both nodes lost power now.
func (o *Oracle) afterPowerCut(volatile bool) *Oracle {
	n := &Oracle{vols: map[uint16]register{}, common: &common{next: o.next, clock: o.clock + 1}}
	for vol, r := range o.vols {
		to := r.clone()
		for _, k := range to {
			for i := range k {
				if k[i].end == never {
					k[i].end, k[i].acked = n.clock, false
				}
			}
		}
		n.vols[vol] = to
	}
	n.clock++
	if volatile {
		n.powerCut()
	}
	return n
}
