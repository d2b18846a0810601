package sim

import (
	"fmt"
	"runtime/debug"

	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// Options select the run to simulate. A run is one simulation from one seed. It consists of chapters, each of which ends
// with a repair. A chapter consists of steps, at which a fault or a command may happen.
type Options struct {
	Seed     uint64
	Chapters int    // The number of chapters. 0 means a full run: all faults, at least FullTime and FullIOs.
	Steps    int    // A full run ends after this many steps. 0 means no limit.
	Mute     []int  // Nothing happens at these steps of a full run.
	Level    uint32 // The protocol level that the nodes speak. 0 means 101.
	Cautious bool   // A pair's full run is never bold, whatever its seed (see venture.go).
	Dense    bool   // The run has no thin disks, tiny bitmap reserve or growing log. Older regressions need that.

	// In a pair's run with KeepsCaches, a flush that fails does not lose the cache. Older regressions need that.
	KeepsCaches bool

	// In a cluster's run with OnlyFullDisks, a disk fails only for want of space, and only while another one has
	// its data. Older regressions need that.
	OnlyFullDisks bool

	// A cluster's run with Skewed draws its troubles from a mix of its own, and not evenly.
	Skewed bool
	// A cluster's run with Aimed has most of its troubles at moments in which states change, and bolder operators.
	Aimed bool

	// V08 gives a cluster two disks with v08 meta data. All its other nodes are clients.
	V08 bool
	// Far puts one disk of a cluster at another site: all its connections have allow-remote-read no. The nodes
	// always keep a record, because DRBD's count gives each site a quorum of its own. No vote is lost and no node is
	// replaced, because both sites could then write. The far node never becomes a client.
	Far bool
	// Kernels has the nodes of a cluster offer only DRBD's features, so that they take each other for kernels.
	Kernels bool
	// Stalls has single streams of a cluster's connections held up for as long as five seconds.
	Stalls bool

	// Wide gives a cluster's volume more extents than its activity log has slots, whatever the seed.
	Wide bool

	// Races gives a cluster with a record only short troubles, which fall between the arrivals of a write on its disks.
	Races bool

	// Sick gives a cluster with a record only faults that stay, and asks the healthy nodes for progress meanwhile.
	Sick bool
	// Corruption gives a cluster's disks bad sectors and silent corruption, and has scrubs meet all other troubles.
	Corruption bool
	// Checksums has most disks keep checksums, and lets every read meet corruption. A cluster's run then has all of
	// Corruption too.
	Checksums bool
	// Lossy has the network lose segments, so that any packet may hold up its stream for a fifth of a second.
	Lossy bool
	// An aimed run with calm has no promoters after its faults, and never fills the history of generations. Older
	// regressions need that.
	calm bool

	Log func(string) // If Log is set, it is called with every line of the trace.
}

// A full run lasts at least FullTime simulated nanoseconds, and has at least FullIOs requests.
const (
	FullTime = 600 * Second
	FullIOs  = 2000
)

func (o *Options) full() bool { return o.Chapters == 0 }

// Result is the result of a simulated run.
type Result struct {
	Cover Coverage
	Fail  *Failure // Fail is nil if all checks passed.
	Steps int
	Time  int64 // The simulated duration, in ns.
	IOs   int

	Digest uint64 // A checksum of the cores' effects. Repeating a run gives the same checksum.
}

// Story is a random run of a pair: what operators, applications, disks and
// the network do is drawn from the seed.
type Story struct {
	*Pair
	Options
	dice      *Rand        // The generator that chooses what happens next.
	stepCount int          // The number of steps so far (see Options).
	muted     map[int]bool // The looks at which nothing happens.
	seen      *replication.Coverage
	load      float64 // The probability that applications submit a request when they have the chance.
	solo      [2]bool // By node: the node has all the data, so it may be promoted without its peer.
	errors    bool    // Disks may fail.
	late      bool    // Disks may open late (see late.go).

	bold          bool // The run has the riskier commands and faults of venture.go.
	fencingBroken bool // The fence-peer handlers fail.
}

// Simulate simulates a pair's run from a seed, with the given number of chapters. After each chapter the pair is repaired,
// and its disks have to become equal. Simulate returns the coverage and the failure, which is nil if all checks passed.
func Simulate(seed uint64, chapters int, log func(string)) (Coverage, *Failure) {
	l := RunPair(Options{Seed: seed, Chapters: chapters, Log: log})
	return l.Cover, l.Fail
}

// RunPair simulates the run of a pair that o selects, and returns the result.
func RunPair(o Options) (l Result) {
	s := newStory(o)
	if o.Checksums {
		s.keepSums(o.Seed)
		defer s.endJobs()
	} else if o.Level >= 124 && o.Seed%10 == 9 {
		s.Link.other = dialect{101, s.Link.Features & wire.Features84, s.Link.Release}
	}
	s.World.Log = o.Log
	s.World.losses = lossesOf(o)
	s.World.quiet = o.Log == nil && o.full()
	defer func() {
		l.Cover, l.Steps, l.Time, l.IOs, l.Digest = s.Cover, s.stepCount, s.now, s.requests, uint64(s.digest)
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
		s.watchBounds()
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
	if o.Checksums {
		s.proveSums(s.Primary(), s.repair)
	}
	return
}

// goesOn tells whether there is another chapter.
func (s *Story) goesOn(chapter int) bool {
	if !s.full() {
		return chapter < s.Chapters
	}
	if s.Steps > 0 {
		return s.stepCount < s.Steps
	}
	return s.now < FullTime || s.requests < FullIOs
}

// speak sets the protocol level of both nodes, and the features that go with that level. Level 0 keeps the default.
func (c *PairConfig) speak(level uint32) {
	if level == 0 {
		return
	}
	c.Level = level
	if level >= 110 {
		c.Features, c.Release = c.Features|wire.FF2PCV2, release.Current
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
		conf.Features, conf.Release = 0, 0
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
		late = conf.lateDisks(&Rand{seed ^ 0x17f41}) // This constant leaves the runs in pair_test.go unchanged.
	}
	s := &Story{Pair: NewPair(seed, conf), Options: o, seen: conf.Seen, late: late, bold: o.full() && !o.Cautious && isBold(seed)}
	if conf.Net.TwoPrimaries || late {
		s.truths, s.policies = newTruths(s.Pair), conf.Net.TwoPrimaries
	}
	if o.full() && !o.Dense {
		s.thinOut(seed, &s.Conf)
		s.allowFalseAlarms(seed)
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
