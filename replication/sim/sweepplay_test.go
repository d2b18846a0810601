package sim

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file plays one case of the sweep: its layout, its faults, and the judgement afterwards.
//
// After the faults the sweep promotes whoever may be promoted, restarts all nodes, and repairs the cluster. The nodes keep
// a record, and the checks are those of cluster runs.
//
// After a fault in "resize --size", the sweep gives the size by hand to a node that missed it, as an operator has to. If
// that was a shrink, it first demotes the Primary. A volume that a story adds has no record at first, so it is checked by
// DRBD's promise. The other volume has to keep its record, one writer and fresh reads, but the operator may help with the
// repair.

// sweepBlocks is the size of the sweep's volume in blocks of 4 KiB. One request reads all of it.
const sweepBlocks = 16

// layout is a cluster under quorum majority, before the story begins.
type layout struct {
	name      string
	disks     int  // The first nodes have disks.
	nodes     int  // The others have none.
	user      int  // The node whose applications write in the story.
	idle      bool // Nobody is Primary at the beginning.
	redundant bool // quorum-minimum-redundancy is majority, and requests wait for quorum where else they fail.
	yielding  bool // Requests wait for quorum, and a Primary that was replaced gives way under force-secondary.

	unrecorded bool // The nodes keep no record, as beside kernel DRBD.
}

func layouts() (all []*layout) {
	for _, shape := range []layout{
		{name: "2+1", disks: 2, nodes: 3},
		{name: "2+1 client", disks: 2, nodes: 3, user: nC},
		{name: "3", disks: 3, nodes: 3},
		{name: "3+1 client", disks: 3, nodes: 4, user: nD},
	} {
		idle, redundant, yielding := shape, shape, shape
		idle.name, idle.idle = shape.name+" idle", true
		redundant.name, redundant.redundant = shape.name+" redundant", true
		yielding.name, yielding.yielding = shape.name+" yielding", true
		all = append(all, &shape, &idle)
		if shape.user < shape.disks {
			all = append(all, &redundant, &yielding)
		}
	}
	return all
}

// fault is something that goes wrong at one moment.
type fault struct {
	name string
	do   func(*scene)
}

// sweepStall is how long a stream is held up. All other packets overtake it, and no ping times out.
const sweepStall = Second / 5

func faultsIn(l *layout) (all []fault) {
	add := func(do func(*scene), format string, args ...any) {
		all = append(all, fault{fmt.Sprintf(format, args...), do})
	}
	for a := range l.nodes {
		add(func(s *scene) { s.kill(s.Nodes[a], true) }, "power %d", a)
		add(func(s *scene) { s.crash(s.Nodes[a]) }, "crash %d", a)
		add(func(s *scene) { s.isolate(s.Nodes[a]) }, "isolate %d", a)
		if a < l.disks {
			add(func(s *scene) { s.Nodes[a].vols[0].Detach(true) }, "disk %d", a)
			add(func(s *scene) { s.Nodes[a].vols[0].disk.full = true }, "full %d", a)
		}
		for b := range l.nodes {
			if a != b {
				add(func(s *scene) { s.linkOf(s.Nodes[a], s.Nodes[b]).loseAt(s.Nodes[a]) }, "%d loses %d", a, b)
				add(func(s *scene) { s.stall(s.Nodes[a], s.Nodes[b], wire.Data, sweepStall) }, "stall data %d %d", a, b)
				add(func(s *scene) { s.stall(s.Nodes[a], s.Nodes[b], wire.Control, sweepStall) }, "stall control %d %d", a, b)
			}
			if a < b {
				add(func(s *scene) { s.linkOf(s.Nodes[a], s.Nodes[b]).Cut() }, "cut %d %d", a, b)
			}
		}
		if a > 0 && l.nodes == 4 {
			add(func(s *scene) { s.halve(nodes.Of(0, a)) }, "halves 0 %d", a)
		}
	}
	if !l.unrecorded {
		add((*scene).fillAllDisks, "all full")
	}
	return all
}

// scene is the cluster of one case.
type scene struct {
	*clusterRun
	user        *Node // Its applications write.
	peer, third *Node // peer has a disk; third is another disk if there is one, else a node without.
	block       int   // The next write goes here.
	reports     map[heardReport]bool
}

// result is what came of a case.
type result struct {
	points int
	cover  Coverage
	fail   *Failure
}

func newScene(l *layout, volumes int) *scene {
	conf := DefaultPair()
	conf.Volumes = volumes
	conf.Disk.DiskSize = sweepBlocks * unit.SectorsPerBit
	conf.Sectors = 2 * conf.Disk.DiskSize
	conf.Res.Quorum.Nodes, conf.Net.VerifyAlg = replication.QuorumMajority, "sha1"
	if l.redundant {
		conf.Res.Quorum.Redundancy, conf.Res.Quorum.Suspend, conf.Res.OnNoData = replication.QuorumMajority, true, replication.OnDSuspendIO
	}
	if l.yielding {
		conf.Res.Quorum.Suspend, conf.Res.OnNoData, conf.Res.ForceSecondary = true, replication.OnDSuspendIO, true
		conf.Net.RRConflict = uint32(uuid.ASBRetryConnect)
	}
	s := &scene{clusterRun: &clusterRun{dice: &Rand{1}, guarded: true, comparesDisks: true}, reports: map[heardReport]bool{}}
	s.inhabit(3, l.nodes, conf)
	if l.unrecorded {
		s.withoutRecords()
	}
	for id := l.disks; id < l.nodes; id++ {
		s.clients |= nodes.Of(id)
	}
	others := slices.Delete(slices.Clone(s.Nodes), l.user, l.user+1)
	s.user, s.peer, s.third = s.Nodes[l.user], others[0], others[1]
	return s
}

// play plays the case, and gives its trace to log unless that is nil.
func (c sweepCase) play(log func(string)) (r result) {
	s := newScene(c.layout, c.story.volumes())
	s.Conf.Net.TwoPrimaries, s.migrating = c.story.two, c.story.two
	s.Log, s.quiet = log, log == nil
	r.fail = s.attempt(func() {
		s.begin(true)
		s.ancestry.begin(s.Nodes[0])
		s.awaitRecord()
		if s.user != s.Nodes[0] {
			s.Do(s.Nodes[0], demotion)
		}
		s.write(s.user)
		if c.layout.idle {
			s.Do(s.user, demotion)
		}
		if c.story.before != nil {
			c.story.before(s)
		}
		s.Run(10e6)
		r.points = s.playWithFaults(c)
		s.evaluate()
	})
	r.cover = s.Cover
	return r
}

// playWithFaults plays the story and counts its points: the moments at which a packet has arrived or a
// request has been answered. Pings are no points, and neither is a P_PEER_REPORT, which only takes effect
// with the P_STATE behind it.
func (s *scene) playWithFaults(c sweepCase) (points int) {
	last := int64(0)
	point := func() {
		if s.now == last {
			return // A fault comes after everything that happens at this time.
		}
		last = s.now
		points++
		for _, strike := range c.strikes {
			if f := c.faults[strike.fault]; strike.at == points {
				s.after(1, func() {
					s.tracef("fault: %s", f.name)
					f.do(s)
				})
			}
		}
	}
	s.received = func(to *Node, p *wire.Packet) {
		if p.Code != wire.PPing && p.Code != wire.PPingAck && p.Code != wire.PPeerReport && (p.Code != wire.PVote || s.isNews(to, p)) {
			point()
		}
	}
	s.answering = func(v *Volume, op *operation, data []uint64) {
		s.answer(v, op, data)
		point()
	}
	s.tracef("story: %s", c.story.name)
	c.story.play(s)
	s.Run(5e6)
	s.received, s.answering = nil, s.answer
	return points
}

// isNews reports whether a P_VOTE says anything that its sender has not told the node before.
func (s *scene) isNews(to *Node, p *wire.Packet) bool {
	report, _, _ := record.DecodeReport(p.Bytes)
	report.VoteCounts, report.Seen, report.Ticks = record.Counts{}, record.Counter{}, 0 // They change at each tick, and nothing waits for them.
	key := heardReport{to, report}
	isNews := !s.reports[key]
	s.reports[key] = true
	return isNews
}

type heardReport struct {
	by     *Node
	report record.Report
}

// crash kills a daemon and starts the next one. A Primary's block device stays, and its requests wait.
func (s *scene) crash(n *Node) {
	switch {
	case n.Core == nil:
	case n.open() || s.resuming[n]:
		s.replaceEngine(n)
	default:
		s.kill(n, false)
		s.Restart(n)
	}
}

// fillAllDisks has all disks refuse writes from now on, as equal thin pools do.
func (s *scene) fillAllDisks() {
	for _, n := range s.Nodes {
		n.vols[0].disk.full = true
	}
}

// halve cuts all links between the given nodes and the others.
func (s *scene) halve(half nodes.Set) {
	for _, l := range s.links {
		if half.Has(int(l.a.ID)) != half.Has(int(l.b.ID)) {
			l.Cut()
		}
	}
}

// requestTimeout is how long the story waits for a request. A node that is asked notices a loss within it.
const requestTimeout = 3 * Second

// tryPromotion promotes the node if the cluster allows it, as a promoter would.
func (s *scene) tryPromotion(n *Node) {
	if n.Core == nil || n.Core.Primary() || n.rising() {
		return
	}
	r := n.Command(promotion)
	r.then = append(r.then, func(r *Pending) {
		s.resuming[n] = s.resuming[n] && !r.OK()
		s.wake()
	})
	s.Until(requestTimeout, func() bool { return r.Done })
}

// submit has the applications of a Primary make a request, and waits for its answer.
func (s *scene) submit(n *Node, op replication.Op, block, blocks int, fua bool) {
	if n.Core == nil || !n.open() {
		return
	}
	incarnation := n.incarnation
	if r := n.vols[0].Submit(op, unit.Sector(block*unit.SectorsPerBit), blocks*unit.SectorsPerBit, fua, func(*operation) { s.wake() }); r != nil {
		s.Until(requestTimeout, func() bool { return r.Done || n.incarnation != incarnation })
	}
}

// write promotes the node if it can, and writes the next block. Every second write has FUA, and so must
// outlast a power loss.
func (s *scene) write(n *Node) {
	s.tryPromotion(n)
	s.block++
	s.submit(n, replication.OpWrite, s.block%sweepBlocks, 1, s.block%2 == 0)
}

// evaluate promotes whoever may be promoted: as the fault has left the cluster, and again with all nodes
// running and all disks attached. Each Primary reads the whole volume, which the oracle checks, and the
// Primaries write in turn, which saga.answer checks. Then all is repaired, and has to become equal.
func (s *scene) evaluate() {
	s.tracef("judging")
	s.promoteAll()
	s.endDiskErrors()
	if slices.ContainsFunc(s.Nodes, func(n *Node) bool { return n.Core == nil || !s.client(n) && !n.vols[0].attached }) {
		s.tracef("judging with all nodes and disks")
		s.restartAll()
		s.attachAll()
		s.promoteAll()
	}
	s.giveSize()
	s.healAll()
	s.connectAll(nil)
	if isRising := func(n *Node) bool { return n.Core != nil && n.rising() }; s.migrating && slices.ContainsFunc(s.Nodes, isRising) {
		// The applications of the repair write anywhere, which two Primaries must not do if one is a client.
		s.within(60*Second, func() bool { return !slices.ContainsFunc(s.Nodes, isRising) })
	}
	for range 2 { // A replaced Primary may be left beside two others, so the migration can take two demotions to end.
		if all := s.inUse(); s.migrating && len(all) > 1 {
			s.within(Second, s.InSync)
			s.endMigration(all[0])
		}
	}
	s.repair()
}

func (s *scene) promoteAll() {
	for _, pause := range []int64{0, Second} { // The first round makes the nodes notice what they have lost.
		s.Run(pause) // Connections that can be made are made in this time.
		for _, n := range s.Nodes {
			s.tryPromotion(n)
			s.submit(n, replication.OpRead, 0, sweepBlocks, false)
		}
	}
	for range len(s.inUse()) {
		for _, n := range s.inUse() {
			s.write(n)
		}
	}
}
