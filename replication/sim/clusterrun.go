package sim

import (
	"cmp"
	"fmt"
	"runtime/debug"
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md"
)

// No run of a cluster does the following:
//
//   - Without quorum, or with fencing or two Primaries: promoting a node that lacks answered writes, or beside a Primary
//     that it can't see: Nothing in such a configuration knows better than the operator.
//   - "primary --force" on a disk that lacks answered writes, and --discard-my-data on the node that has them: The command
//     gives up those data.
//   - invalidate or a new disk while other nodes lack data, except in the repairs that clustercheck.go lists: It may
//     destroy the only copy.
//   - Without a record: a promotion before a new disk of day 0 has met its peers: That disk calls itself UpToDate, and
//     nothing knows better (docs/internals/cluster.md).
//   - del-peer on a node without an attached disk, and forget-peer on only some nodes, under quorum: The node then counts
//     other voters than its peers do.
//   - resume-io under a fencing policy: It tells the node that the peer is fenced.
//   - A flush under protocol A or B: It promises the peers only an order there, which the runs of pairs check.
//
// These are not the operator's fault, and cluster runs still lack them:
//
//   - There are no kernel nodes, and no node works without any configured peer.
//   - No link breaks between two Primaries that keep no record.
//   - The only good disk is detached by force only in runs with free promotion.
//   - The only good disk gets no I/O errors without a record, after a vote was lost, or under pass_on. In those runs no
//     disk begins to fail while a daemon is paused, a stream is held up, or an invalidate, disconnect, detach, outdate or
//     resize is under way, because the other copy may be about to go.
//   - No run loses a vote while disks fail.
//   - Faults in the middle of a resize are left to aimed runs and the sweep.

// clusterRun is a random run of a cluster of 2 to 7 nodes.
type clusterRun struct {
	*Cluster
	dice      *Rand
	errorDice *Rand // errorDice chooses how disks fail. If it is nil, disks only run out of space.
	mix       mix
	aim       *aim // aim is nil unless the run is aimed.
	ancestry  ancestry
	agreement agreement

	// guarded is true in the runs that rely on quorum majority and protocol C, where operators promote any node at any
	// time. In other runs they first check that a promotion is safe, as a cluster manager with fencing does.
	guarded   bool
	eager     bool               // Each node of this guarded run tries to become Primary when it sees no Primary.
	rose      map[*Node]uint64   // When the node was promoted, by the oracle's clock.
	roseAt    map[*Node]int64    // When the node was promoted, by the world's clock.
	ousted    map[*Volume]uint64 // When a promotion or another node's write replaced this Primary (oracle's clock).
	voted     map[uint16][]*Node // By volume: who voted for the generation of the last answered write.
	flushedIn map[uint16]uint64  // By volume: the generation in which the last flush was answered.
	partners  map[*Node]*partnership

	// promised is true while a guarded cluster keeps its record. No known fault is tolerated then.
	promised     bool
	awaitsRecord bool // A record has ended, and the next repair must lead to a new one.
	lostVote     lostVote
	givenUp      []givenUp
	forced       *Node // The operator is running primary --force on this node.

	// firstVolumePromised says that volume 0 keeps its record, although another volume has none.
	firstVolumePromised bool

	// sizesToleratedUntil is the time until which a connection may end because the sizes differed.
	sizesToleratedUntil int64

	preset uint64 // The day-0 generation that new disks are given, or 0 for none.

	comparesDisks bool // Invariants DirtyBits and CompleteGeneration are checked during the run. Stories that damage a disk leave this off.
	hasRaces      bool // The run consists of races in place of chapters.
	isSick        bool // The run consists of sick chapters.
	hasCorruption bool // Disks decay, and are scrubbed.
	isRepairing   bool
	hasStalls     bool  // Single streams of connections are held up.
	stalledUntil  int64 // The last of those stalls ends at this time.
}

const (
	clusterChapters = 4
	maxDeclined     = 1000 // More declined resync offers than this mean that a bitmap is sent over and over.
)

// RunCluster simulates one random run of a cluster. It ignores the options that are for pairs: Chapters, Steps, Mute,
// Level, Cautious and KeepsCaches.
func RunCluster(o Options) (l Result) {
	s := newClusterRun(o)
	if !o.Dense {
		s.thinOut(o.Seed, &s.Conf)
		s.allowFalseAlarms(o.Seed)
		s.stintBitmaps(o.Seed)
		growLog(o.Seed, &s.Conf)
	}
	if !o.OnlyFullDisks {
		s.varyDiskErrors(o.Seed)
	}
	if o.Skewed {
		s.mix = skewedMix(o.Seed)
	}
	if o.Aimed {
		s.takeAim(o.Seed, o.calm)
	}
	if o.Checksums {
		s.keepSums(o.Seed)
	}
	s.hasCorruption = o.Corruption || o.Checksums
	if s.hasCorruption || o.Sick {
		s.repairsBadSectors = true
		defer s.endJobs()
	}
	s.losses = lossesOf(o)
	s.Log, s.quiet = o.Log, o.Log == nil
	s.watchBounds()
	l.Fail = s.attempt(s.run)
	l.Cover, l.Time, l.IOs, l.Digest = s.Cover, s.now, s.requests, uint64(s.digest)
	return l
}

// awaitRecord waits until a guarded cluster has made its first record.
func (s *clusterRun) awaitRecord() {
	if !s.guarded || s.keepsNoVotes || s.areKernels() {
		return
	}
	lacksRecord := func(n *Node) bool {
		return slices.ContainsFunc(n.Core.Status().Devices, func(d replication.DeviceStatus) bool { return d.Promise != replication.PromiseRecord })
	}
	s.await("a record", func() bool { return !slices.ContainsFunc(s.Nodes, lacksRecord) && s.idle() })
	s.promised = true
}

// isPromised reports whether a volume is checked by the promise of a record.
func (s *clusterRun) isPromised(v *Volume) bool {
	return s.promised || s.firstVolumePromised && v.num == 0
}

// attempt runs a story and returns its failure, or nil. A known fault or a situation that is out of scope ends the
// story without a failure, and is counted in the coverage.
func (s *clusterRun) attempt(story func()) (fail *Failure) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case outOfScope:
			s.tracef("%v", r)
			s.Cover[string(r)]++
		case knownFault:
			s.tracef("%v", r)
			s.Cover[r.String()]++
		case *Failure:
			fail, r.Trace = r, s.Trace()
		default:
			fail = &Failure{What: fmt.Sprintf("panic: %v\n%s", r, debug.Stack()), Trace: s.Trace()}
		}
	}()
	story()
	return nil
}

func (s *clusterRun) run() {
	s.tracef("%d nodes, clients %b, guarded %v, protocol %d, %+v, day 0 %v, fencing %d, two %v", len(s.Nodes), s.clients, s.guarded, s.Conf.Net.Protocol, s.Conf.Res,
		s.preset != 0, s.Conf.Net.Fencing, s.Conf.Net.TwoPrimaries)
	if s.preset != 0 {
		s.beginAtFirstDay()
	} else {
		s.begin(s.dice.Chance(0.5))
	}
	s.ancestry.begin(s.Nodes[0])
	s.awaitRecord()
	part, parts := s.chapter, clusterChapters
	if s.hasRaces {
		part, parts = s.race, racesPerRun
	} else if s.isSick {
		part = s.sickChapter
	}
	for range parts {
		part()
	}
	if n := s.Cover["repl WFBitMapS -> Established"]; n > maxDeclined {
		s.failf("%d offers of a resync were declined", n)
	}
}

// chapter tries one piece of planned work, causes many troubles, and then repairs the cluster.
func (s *clusterRun) chapter() {
	[]func(*Node){s.replaceDisk, s.grow, s.migrate}[s.dice.Intn(3)](s.anyNode())
	for range 10 + s.dice.Intn(30) {
		s.observe()
	}
	s.healBesidePromoters()
	s.repair()
	s.resumePromise()
	if s.hasCorruption {
		s.scrubWholeCluster()
	}
	if all := s.inUse(); s.sumDice != nil && len(all) == 1 {
		s.proveSums(all[0], s.repair)
	}
}

// inhabit creates the saga's cluster and installs the hooks that check it. The cores run with nothing configured.
func (s *clusterRun) inhabit(seed uint64, n int, conf PairConfig) {
	s.Cluster = NewCluster(seed, n, conf)
	s.Conf.Sectors = cmp.Or(conf.Disk.DiskSize, conf.Sectors)
	s.rose, s.ousted, s.voted = map[*Node]uint64{}, map[*Volume]uint64{}, map[uint16][]*Node{}
	s.roseAt = map[*Node]int64{}
	s.partners, s.flushedIn = map[*Node]*partnership{}, map[uint16]uint64{}
	s.moved, s.answering, s.voting = s.transition, s.answer, s.checkVote
	for _, node := range s.Nodes {
		node.Fence = func() int32 { return s.outdate(node) }
	}
}

// ClusterSize returns how many nodes the cluster has that RunCluster makes from a seed.
func ClusterSize(seed uint64) int {
	_, n := drawSize(seed)
	return n
}

// drawSize draws the number of nodes of a run, and returns the generator from which the run draws the rest.
func drawSize(seed uint64) (dice *Rand, nodes int) {
	dice = &Rand{seed ^ 0xc105}
	sizes := []int{2, 2, 2, 3, 3, 3, 3, 3, 3, 3, 4, 4, 4, 5, 5, 6, 7}
	return dice, sizes[dice.Intn(len(sizes))]
}

func newClusterRun(o Options) *clusterRun {
	seed := o.Seed
	dice, n := drawSize(seed)
	s := &clusterRun{dice: dice, mix: evenMix(), guarded: dice.Chance(0.55) || o.Far || o.Races || o.Sick, hasRaces: o.Races, isSick: o.Sick, hasStalls: o.Stalls, comparesDisks: true}
	conf := DefaultPair()
	conf.Sectors, conf.Volumes, conf.Volatile = 2048, 1+dice.Intn(5)/4, dice.Chance(0.7)
	if n == 3 && dice.Chance(0.1) || o.Wide {
		conf.Sectors, conf.Volumes, conf.Disk.ALExtents = 10*8192, 1, 7
	} else if dice.Chance(0.3) {
		conf.PeerDev.ResyncRate, conf.PeerDev.CPlanAhead = 1024, 0
	}
	conf.Net.VerifyAlg, conf.Meta.External = "sha1", dice.Chance(0.2)
	if dice.Chance(0.2) {
		conf.Disk.ReadBalancing = uint8(1 + dice.Intn(5))
	}
	conf.Net.PingInt = []uint32{2, 10}[dice.Intn(2)]
	conf.Res.OnNoData = replication.OnNoData(dice.Intn(2))
	conf.Res.Quorum.Suspend = dice.Chance(0.5)
	switch {
	case s.guarded:
		conf.Res.Quorum.Nodes = replication.QuorumMajority
		s.eager = dice.Chance(0.6)
		if dice.Chance(0.4) {
			conf.Res.Quorum.Redundancy = replication.QuorumMajority
		}
	case dice.Chance(0.3):
		conf.Res.Quorum.Nodes = replication.QuorumMajority
	case dice.Chance(0.3):
		conf.Net.Protocol = replication.ProtocolA + replication.Protocol(dice.Intn(2))
		if conf.Net.Protocol == replication.ProtocolA && dice.Chance(0.5) {
			conf.Net.OnCongestion, conf.Net.CongFill = replication.OCPullAhead, 128
		}
	}
	if dice.Chance(0.15) {
		conf.Net.CsumsAlg = "sha1"
	}
	s.equip(&conf, n)
	// Only a record makes it safe to promote any node at any time while two Primaries are allowed. Kernels keep none.
	conf.Net.TwoPrimaries = conf.Net.TwoPrimaries || s.guarded && !o.Kernels && (&Rand{seed ^ 0x2b}).Chance(0.2)
	conf.Res.ForceSecondary = s.guarded && (&Rand{seed ^ 0xf05ec}).Chance(0.5)
	if o.Races {
		s.equipForRaces(&conf)
	}
	if o.Sick {
		equipForSickness(&conf)
	}
	if o.V08 {
		conf.MD, conf.Slots, s.preset = md.V08, 1, 0
		if n == 2 {
			conf.Res.Quorum.Nodes = replication.QuorumMajority // Nothing else can make these two nodes a cluster.
		}
	}
	s.inhabit(seed, n, conf)
	if dice.Chance(0.15) && !s.mayMigrateUnderRecord() && !o.Far && !o.Races && !o.Sick {
		s.withoutRecords()
	}
	if o.Kernels {
		s.takeEachOtherForKernels()
	}
	for id := n - 1; id >= 2 && (o.V08 || dice.Chance(0.45)); id-- {
		s.clients |= 1 << id
	}
	if o.Far {
		s.far = 1 << (seed % 2) // The first two nodes always begin with a disk.
	}
	return s
}

// equip draws the options for planned work, such as replacing a disk, growing a volume or migrating. Two nodes follow
// the rules of a cluster only with quorum or with disks of day 0, so without quorum they always get such disks.
func (s *clusterRun) equip(conf *PairConfig, nodes int) {
	if s.dice.Chance(0.3) || nodes == 2 && conf.Res.Quorum.Nodes == 0 {
		s.preset, conf.Slots = firstDay, uint32(nodes-s.dice.Intn(2))
	}
	if conf.Volumes == 1 && s.dice.Chance(0.4) {
		conf.Disk.DiskSize = conf.Sectors - 2*growth
	}
	if s.dice.Chance(0.2) {
		conf.Disk.RSDiscardGran = 16 << 10
	}
	conf.Net.TwoPrimaries = !s.guarded && conf.Net.Protocol == replication.ProtocolC && s.dice.Chance(0.4)
	if !s.guarded && s.dice.Chance(0.15) {
		conf.Net.Fencing = replication.FPResource
	}
}

// observe is one step of a chapter. Applications submit requests, the disks are checked, and one trouble or promotion
// happens, followed by a pause.
func (s *clusterRun) observe() {
	for range s.dice.Intn(4) {
		s.applications()
		s.Run(s.dice.Between(0, 1e6))
	}
	s.checkAllDifferences()
	s.checkCurrentDisks()
	s.stallSomeStream()
	if s.hasCorruption {
		s.decay()
	}
	s.corruptChecksummedBlocks()
	target := s.awaitChange()
	if len(s.inUse()) == 0 && s.dice.Chance(0.5) {
		s.promote(cmp.Or(target, s.anyNode()))
	} else {
		t := cmp.Or(s.aim.oneOffJob(), &troubles[s.mix.troubles[s.dice.Intn(len(s.mix.troubles))]])
		n := s.anyNode()
		if all := s.inUse(); len(all) > 0 && s.dice.Chance(0.25) {
			n = all[0]
		}
		s.cause(t, cmp.Or(target, n))
	}
	pause := s.mix.pauses[s.dice.Intn(len(s.mix.pauses))]
	if s.aim != nil && s.aim.dice.Chance(0.7) {
		pause = 0 // The next trouble should hit the changes of state that this trouble causes.
	}
	for range 4 {
		s.Run(pause / 4)
		s.runPromoters()
		if s.dice.Chance(0.4) {
			s.applications()
		}
	}
	s.resumeAll()
}

// cause has a trouble happen to a node.
func (s *clusterRun) cause(t *trouble, n *Node) {
	s.tracef("trouble: %s, n%d", t.name, n.ID)
	s.Cover["fault "+t.name]++
	t.do(s, n)
}

// runPromoters has some of the nodes that are connected to no Primary try to be promoted.
func (s *clusterRun) runPromoters() {
	for _, n := range s.Nodes {
		if s.eager && n.Core != nil && s.dice.Chance(0.3) && !n.seesPrimary() {
			s.promote(n)
		}
	}
}

func (s *clusterRun) anyNode() *Node { return s.Nodes[s.dice.Intn(len(s.Nodes))] }

// inUse returns the running nodes that are Primary, are being promoted, or whose applications wait for a new engine.
func (s *clusterRun) inUse() (all []*Node) {
	for _, n := range s.Nodes {
		if n.Core != nil && (n.Core.Primary() || n.rising() || s.resuming[n]) {
			all = append(all, n)
		}
	}
	return all
}

func (s *clusterRun) applications() {
	for _, n := range s.inUse() {
		for range s.dice.Intn(4) {
			if v := n.vols[s.dice.Intn(len(n.vols))]; n.open() && !s.isUnwanted(n) {
				s.request(v)
			}
		}
	}
}
