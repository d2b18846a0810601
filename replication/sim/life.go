package sim

import (
	"fmt"
	"runtime/debug"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// Options say which life is lived.
type Options struct {
	Seed     uint64
	Chapters int    // 0: a full life, of at least FullTime and FullIOs, with all kinds of faults
	Looks    int    // of a full life: it ends after this one; 0: all
	Mute     []int  // looks of a full life at which nothing happens
	Level    uint32 // of the protocol that the nodes speak; 0: 101
	Cautious bool   // of a pair's full life: it is not a bold one, whatever its seed (see venture.go)
	Dense    bool   // The life has no thin disks, tiny reserve or growing log, whatever its seed. Older regressions need that.

	// In a pair's life with KeepsCaches, a flush that fails does not lose the cache. Older regressions need that.
	KeepsCaches bool

	// In a cluster's life with OnlyFullDisks, a disk fails only for want of space, and only while another one has
	// its data. Older regressions need that.
	OnlyFullDisks bool

	// A cluster's life with Skewed draws its troubles from a mix of its own, and not evenly.
	Skewed bool
	// A cluster's life with Aimed has most of its troubles at moments in which states change, and bolder operators.
	Aimed bool

	// V08 gives a cluster two disks with v08 meta data. All its other nodes are clients.
	V08 bool
	// Far puts one disk of a cluster at another site: all its connections have allow-remote-read no. The nodes
	// always keep a record, because DRBD's count gives each site a quorum of its own.
	Far bool
	// Stalls has single streams of a cluster's connections held up for as long as five seconds.
	Stalls bool

	// Races gives a cluster with a record only short troubles, which fall between the arrivals of a write on its disks.
	Races bool
	// Lossy has the network lose segments, so that any packet may hold up its stream for a fifth of a second.
	Lossy bool
	// An aimed life that is calm has no promoters after its faults, and never fills the history. Older regressions need that.
	calm bool

	Log func(string) // every trace line, if set
}

// A full life lasts at least this long, in ns, and has so many requests.
const (
	FullTime = 600 * Second
	FullIOs  = 2000
)

func (o *Options) full() bool { return o.Chapters == 0 }

// Life is what a story came to.
type Life struct {
	Cover Coverage
	Fail  *Failure // nil: all was well
	Looks int
	Time  int64 // ns
	IOs   int

	Digest uint64 // of everything that happened: the same life has the same
}

// Story is a random life of a pair: what operators, applications, disks and
// the network do is drawn from the seed.
type Story struct {
	*Pair
	Options
	dice   *Rand        // what is going to happen is drawn from it
	look   int          // how often it was looked whether something happens
	muted  map[int]bool // looks
	seen   *replication.Seen
	load   float64 // chance of a request per look
	solo   [2]bool // the node may be promoted without asking the other: it has everything
	errors bool    // disks may fail
	late   bool    // disks may open late, see late.go

	bold          bool // see venture.go
	fencingBroken bool // fence-peer handlers fail
}

// Simulate lives the story of a seed with a number of chapters of trouble, after
// each of which everything is repaired and has to become equal again. It returns
// what it found, nil if all is well.
func Simulate(seed uint64, chapters int, log func(string)) (Coverage, *Failure) {
	l := Live(Options{Seed: seed, Chapters: chapters, Log: log})
	return l.Cover, l.Fail
}

// Live lives a story.
func Live(o Options) (l Life) {
	s := newStory(o)
	if o.Level >= 124 && o.Seed%10 == 9 {
		s.Link.other = wire.Level{Version: 101, Features: s.Link.Features & wire.Features84}
	}
	s.World.Log = o.Log
	s.World.losses = lossesOf(o)
	s.World.quiet = o.Log == nil && o.full()
	defer func() {
		l.Cover, l.Looks, l.Time, l.IOs, l.Digest = s.Cover, s.look, s.now, s.requests, uint64(s.digest)
		s.seen.Each(func(name string, n int) { l.Cover[name] += n })
		switch r := recover().(type) {
		case nil:
		case *Failure:
			l.Fail = r
			r.Trace = s.Trace()
		default:
			l.Fail = &Failure{What: fmt.Sprintf("panic: %v\n%s", r, debug.Stack()), Trace: s.Trace()}
		}
	}()
	s.begin()
	if s.full() {
		s.probe = func() {
			if s.Events%64 == 0 {
				s.bounds()
			}
		}
	}
	for i := 0; s.goesOn(i); i++ {
		s.tracef("chapter %d", i+1)
		if s.full() {
			s.turmoil(i)
		} else {
			s.trouble()
		}
		s.repair()
	}
	return
}

// goesOn tells whether there is another chapter.
func (s *Story) goesOn(chapter int) bool {
	if !s.full() {
		return chapter < s.Chapters
	}
	if s.Looks > 0 {
		return s.look < s.Looks
	}
	return s.now < FullTime || s.requests < FullIOs
}

// speak has the nodes agree on a level.
func (c *PairConfig) speak(level uint32) {
	if level == 0 {
		return
	}
	if c.Level = level; level >= 110 {
		c.Features |= wire.FF2PCV2 | wire.FFStanding | wire.FFTally | wire.FFLeftBehind
	}
}

func newStory(o Options) *Story {
	seed := o.Seed
	r := Rand{seed ^ 0x5eed}
	conf := DefaultPair()
	conf.Volumes = 1 + r.Intn(4)/3
	conf.Sectors = unit.Sector(r.Between(1, 5)*8192 + r.Between(0, 1)*r.Between(1, 4000))
	conf.MD = md.V09
	if r.Chance(0.3) {
		conf.MD = md.V08
	} else if r.Chance(0.3) {
		conf.Slots = 3
	}
	conf.Volatile = r.Chance(0.7)
	conf.Net.Protocol = replication.Protocol([]int{1, 2, 3, 3, 3, 3}[r.Intn(6)])
	conf.Net.UseRLE = r.Chance(0.7)
	conf.Net.MaxEpochSize = []uint32{2048, 20, 3}[r.Intn(3)]
	conf.Disk.ALExtents = []uint32{7, 9, 67}[r.Intn(3)]
	conf.Disk.OnIOError = []replication.OnIOError{replication.EPDetach, replication.EPDetach, replication.EPCallHelper}[r.Intn(3)]
	if r.Chance(0.5) {
		conf.Res.OnNoData = replication.OnDSuspendIO
	}
	conf.PeerDev.ResyncRate = []uint32{4 << 10, 40 << 10, 400 << 10}[r.Intn(3)]
	if r.Chance(0.3) {
		conf.PeerDev.CPlanAhead = 0
	}
	if r.Chance(0.2) {
		conf.Features = 0
	}
	if r.Chance(0.3) {
		conf.Net.Fencing = []replication.Fencing{replication.FPResource, replication.FPStonith}[r.Intn(2)]
	}
	if r.Chance(0.3) {
		conf.Disk.DiskSize = conf.Sectors * 3 / 4
	}
	widen(seed, &conf)
	if !o.Dense {
		growLog(seed, &conf)
	}
	conf.speak(o.Level)
	late := false
	if o.full() {
		conf.more(&Rand{seed ^ 0xfa17})
		conf.twoPrimaries(&Rand{seed ^ 0x2b7})
		late = conf.lateDisks(&Rand{seed ^ 0x17f41}) // a number that leaves the lives in pair_test.go as they are
	}
	s := &Story{Pair: NewPair(seed, conf), Options: o, seen: conf.Seen, late: late, bold: o.full() && !o.Cautious && isBold(seed)}
	if conf.Net.TwoPrimaries || late {
		s.truths, s.policies = newTruths(s.Pair), conf.Net.TwoPrimaries
	}
	if o.full() && !o.Dense {
		s.thinOut(seed, &s.Conf)
	}
	s.dice = &s.rng
	if !o.Dense {
		s.stintBitmaps(seed)
	}
	for _, n := range s.Nodes {
		n.Fence = func() int32 { return s.fence(s.Other(n)) }
		n.Demoted = func() { s.ask(n) }
	}
	s.load = []float64{0.1, 0.5, 0.9}[r.Intn(3)]
	if o.full() {
		s.load = max(s.load, 0.4)
	}
	s.errors = r.Chance(0.5)
	if r.Chance(0.3) {
		s.Link.Window = 16 << 10
	}
	for _, n := range s.Nodes {
		for _, v := range n.vols {
			v.disk.Max = []int64{100e3, 400e3, 20e6}[r.Intn(3)]
		}
	}
	s.muted = map[int]bool{}
	for _, look := range o.Mute {
		s.muted[look] = true
	}
	s.tracef("seed %d: protocol %d, %d volumes of %d sectors, meta data %v, cache %v, al-extents %d, features %x, on-no-data %d, fencing %d", seed,
		conf.Net.Protocol, conf.Volumes, conf.Sectors, conf.MD, conf.Volatile, conf.Disk.ALExtents, conf.Features, conf.Res.OnNoData, conf.Net.Fencing)
	return s
}
