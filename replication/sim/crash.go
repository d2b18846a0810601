package sim

import (
	"fmt"
	"hash/maphash"
	"runtime/debug"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

// CrashReport counts what CrashImages has checked. An image is one state in which a power cut may leave the meta data.
type CrashReport struct {
	Moments int // Moments at which a power cut of both nodes was simulated.
	Images  int // Images that were attached.
	Pairs   int // Pairs of images whose bits were compared with the differences in the data.
	Torn    int // Images with a partly written block in the activity log.
	Twice   int // Images from a second power cut, during the attach after the first.
	Mixed   int // Torn superblocks whose UUIDs come from two versions.
	Revived int // Pairs of images that were booted and had to become equal.
	Split   int // Booted pairs that ended in a split brain, which is left to an operator.

	// Unrelated counts the booted pairs in which a torn superblock has lost the nodes' common generation. The bitmap
	// UUID was moved to the history, but the sector with the history was not written. As with DRBD, an operator has to
	// decide which data to keep.
	Unrelated int
}

// Add adds the counts of o to r.
func (r *CrashReport) Add(o CrashReport) {
	r.Moments += o.Moments
	r.Images += o.Images
	r.Pairs += o.Pairs
	r.Torn += o.Torn
	r.Twice += o.Twice
	r.Mixed += o.Mixed
	r.Revived += o.Revived
	r.Split += o.Split
	r.Unrelated += o.Unrelated
}

func (r CrashReport) String() string {
	return fmt.Sprintf("%d images (%d torn, %d with UUIDs of two versions, %d of a second cut) at %d moments, %d pairs compared, %d brought up, %d of them in split brain, %d unrelated",
		r.Images, r.Torn, r.Mixed, r.Twice, r.Moments, r.Pairs, r.Revived, r.Split, r.Unrelated)
}

// crash is a pair's run that is checked at many moments for what a power cut of both nodes could leave, in every order
// of writes that the flushes allow. The checks work on copies, so the run goes on undisturbed.
type crash struct {
	*Story
	rng    Rand // The checks have their own generator, so that they do not change the run.
	report CrashReport
	want   int             // How many images to check.
	chance float64         // The probability of a check after an event, while meta data are not yet stable.
	known  map[uint64]bool // Hashes of the pairs of superblocks that have been booted.
}

const (
	imagesPerCut  = 40 // The approximate limit on images for one order of a node's writes.
	revivesPerCut = 2  // The limit on covered pairs of images that are booted for one moment.
)

// CrashImages simulates the run of a seed until it has checked want images, but for at most three chapters. It returns
// the counts and the first failure, which is nil if all checks passed.
//
// A durable write is in an image only with all that was completed before it began. Everything else since the last flush
// may be there or not, sector by sector. Each image has to pass these checks:
//
//   - It can be attached, also after a second cut during the attach.
//   - Its UUIDs and flags are of one version.
//   - Its activity log names the extents of before a transaction or those after it, and no more than it has slots.
//   - Each block in which it may differ from an image of the other node has a bit on one of them. If a bit is missing,
//     a pair with those superblocks is booted, because a full sync may be due.
//   - A pair that is booted from images becomes equal again, and lacks nothing that was reported stable.
//
// Two outcomes of a booted pair are counted and printed, and do not fail: a split brain that both nodes report, and
// unrelated data after a torn superblock. Both need an operator, and their data are not checked. With v09 meta data the
// history may be older or newer than the UUIDs, because it lies in another sector, as with DRBD.
//
// The images have v08 and v09, internal and external meta data, and activity logs of one, two and four stripes. They lack
// writes that are torn within a sector, indexed meta data (which have another layout and the same order), a move of meta
// data by resize, and a second connected peer. Moves and the offline tools have tests of their own that interrupt them: "go
// test -run Interrupted ./replication/sim ./replication/md/mdfile".
func CrashImages(seed uint64, want int, log func(string)) (report CrashReport, fail *Failure) {
	c := &crash{Story: newCrashStory(seed), rng: Rand{seed ^ 0xc4a5}, want: want, known: map[uint64]bool{}}
	c.chance = []float64{0.03, 0.1, 0.3}[c.rng.Intn(3)]
	c.Log = log
	if log != nil {
		for _, line := range c.Trace() {
			log(line)
		}
	}
	defer func() {
		report = c.report
		switch r := recover().(type) {
		case nil:
		case enough:
		case *Failure:
			fail = r
			fail.Trace = c.Trace()
		default:
			fail = &Failure{What: fmt.Sprintf("panic: %v\n%s", r, debug.Stack()), Trace: c.Trace()}
		}
	}()
	c.begin()
	c.probe = c.observe
	for range 3 {
		c.trouble()
		c.repair()
	}
	return
}

// enough is the panic value that ends a run once enough images have been checked.
type enough struct{}

// newCrashStory draws a pair with a random format and place of the meta data, and with more extents than al-extents.
// Its disks have no I/O errors; the runs of Simulate cover those.
func newCrashStory(seed uint64) *Story {
	r := Rand{seed ^ 0xc0de}
	conf := DefaultPair()
	conf.Sectors = unit.Sector(r.Between(9, 14) * 8192)
	if r.Chance(0.3) {
		conf.Sectors += unit.Sector(r.Between(1, 4000))
	}
	conf.MD, conf.Slots = md.V09, uint32(1+r.Intn(2)*r.Intn(7))
	if r.Chance(0.4) {
		conf.MD, conf.Slots = md.V08, 1
	}
	conf.Meta.External = r.Chance(0.4)
	conf.Meta.Ring = []actlog.Ring{{}, {}, {Stripes: 2, StripeBlocks: 8}, {Stripes: 4, StripeBlocks: 4}}[r.Intn(4)]
	conf.Volatile = r.Chance(0.85)
	conf.Net.Protocol = replication.Protocol([]int{1, 2, 3, 3}[r.Intn(4)])
	conf.Net.MaxEpochSize = []uint32{2048, 20, 3}[r.Intn(3)]
	conf.Disk.ALExtents = 7
	growLog(seed, &conf)
	conf.PeerDev.ResyncRate = []uint32{40 << 10, 400 << 10}[r.Intn(2)]
	s := &Story{Pair: NewPair(seed, conf), Seed: seed, Chapters: 1, load: []float64{0.3, 0.6, 0.9}[r.Intn(3)]}
	s.dice = &s.rng
	s.stintBitmaps(seed)
	for _, n := range s.Nodes {
		n.Fence = func() int32 { return s.fence(s.Other(n)) }
		n.Demoted = func() { s.ask(n) }
		for _, v := range n.vols {
			v.disk.Max = []int64{400e3, 4e6, 20e6}[r.Intn(3)]
		}
	}
	s.tracef("seed %d: %d sectors, meta data %v with %d slots, external %v, ring %v, cache %v, protocol %d", seed, conf.Sectors, conf.MD,
		conf.Slots, conf.Meta.External, conf.Meta.Ring, conf.Volatile, conf.Net.Protocol)
	return s
}

// observe is called after each event. At random, it checks what a power cut at this moment could leave.
func (c *crash) observe() {
	if c.report.Images >= c.want {
		panic(enough{})
	}
	a, b := c.A.vols[0], c.B.vols[0]
	chance := c.chance
	if !a.meta.unsettled() && !b.meta.unsettled() {
		chance /= 50 // The meta data are stable, so only the data are uncertain.
	}
	if !c.rng.Chance(chance) {
		return
	}
	c.report.Moments++
	base := differing(a.disk.stable.data, b.disk.stable.data)
	left := revivesPerCut
	as, bs := c.survivors(a), c.survivors(b)
	for i := range as {
		for k := range bs {
			left -= c.compare(base, &as[i], &bs[k], left)
		}
	}
}

// survivor holds the data and the images of meta data that a power cut may leave, for one order of a node's writes.
type survivor struct {
	v      *Volume
	data   map[unit.Sector][]uint64
	images []*attached
}

// survivors returns what a power cut may leave of a volume. External meta data are on a separate device, so their
// writes are not ordered with the writes of data.
func (c *crash) survivors(v *Volume) []survivor {
	var all []survivor
	for _, m := range v.meta.cuts() {
		s := survivor{v: v, data: m.data}
		if v.meta != v.disk {
			s.data = v.disk.cutAt(0, nil).data
		}
		exact := c.exact(v, &m)
		m.images(&c.rng, imagesPerCut, map[uint64]bool{}, func(meta []byte) {
			s.images = append(s.images, c.attach(v, meta, exact))
			c.report.Images++
		})
		all = append(all, s)
	}
	return all
}

// differing returns the blocks in which two disks differ.
func differing(a, b []uint64) bits {
	d := newBits(max(len(a), len(b)))
	for s := range min(len(a), len(b)) {
		if a[s] != b[s] {
			d.set(s / unit.SectorsPerBit)
		}
	}
	return d
}

// mayDiffer returns the blocks in which two survivors may differ.
func mayDiffer(base bits, a, b *survivor) bits {
	d := base.clone()
	one := func(x, y *survivor) {
		for s := range x.data {
			if !certainlyEqual(x.values(s), y.values(s)) {
				d.set(int(s) / unit.SectorsPerBit)
			}
		}
	}
	one(a, b)
	one(b, a)
	return d
}

// values returns what a sector may hold.
func (s *survivor) values(at unit.Sector) []uint64 {
	if l, ok := s.data[at]; ok {
		return l
	}
	return s.v.disk.stable.data[at : at+1]
}

func certainlyEqual(a, b []uint64) bool {
	for _, x := range a {
		for _, y := range b {
			if x != y {
				return false
			}
		}
	}
	return true
}

// compare checks whether the bits of each pair of images cover the blocks that may differ. An uncovered block is not
// yet a failure, because a full sync may be due, so compare boots that pair to find out. The superblocks decide on a
// full sync, so it boots one such pair for each two superblocks. It also boots covered pairs whose superblocks have not
// been booted together before. The budget limits how many of those it boots, and it returns their number.
func (c *crash) compare(base bits, a, b *survivor, budget int) (revived int) {
	need := mayDiffer(base, a, b)
	bootedUncovered := map[uint64]bool{}
	for _, x := range a.images {
		open := need.without(x.cover)
		for _, y := range b.images {
			c.report.Pairs++
			bare := open.without(y.cover)
			key := x.super ^ y.super<<1
			switch {
			case !bare.empty() && !bootedUncovered[key]:
				bootedUncovered[key] = true
			case revived < budget && !c.known[key]:
				revived++
			default:
				continue
			}
			c.known[key] = true
			c.revive(a, b, x, y, bare)
		}
	}
	return revived
}

// superHash tells superblocks apart.
func superHash(block []byte) uint64 { return maphash.Bytes(imageSeed, block) }
