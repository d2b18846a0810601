package sim

import (
	"slices"
	"sync"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/transport/wire"
)

// This file has runs that consist of races. In a race a few writes reach some disks long before the others, and short
// troubles fall into that time, mostly during a resync. Other runs seldom get there: their resyncs are short, their
// troubles last long, and later writes cover up what was lost.
//
// A race has up to four troubles. No disk stays slow for more than 100 seconds of a repair.

const racesPerRun = 8

// raceTroubles names the troubles of a race. A frequent one is listed several times.
var raceTroubles = []string{
	"link reset", "link reset", "link reset", "link lost at one end", "link lost at one end", "disconnect", "peer removed and added",
	"node killed", "power cut", "engine replaced", "process paused", "down", "switch-over", "switch-over", "migration",
	"detach", "detach", "disk fails", "slow disk", "slow disk", "invalidate", "resync paused", "verify", "volume grown",
}

// raceOpenings names the troubles that come before a race. Most of them lead to a resync.
var raceOpenings = []string{"invalidate", "invalidate", "invalidate", "detach", "link lost at one end", "node killed", "disk replaced", "verify"}

// equipForRaces makes resyncs slow. In half of the runs it also raises ping-timeout, so that a connection survives a
// stall of its pings.
func (s *clusterRun) equipForRaces(conf *PairConfig) {
	conf.PeerDev.ResyncRate, conf.PeerDev.CPlanAhead = uint32(conf.Sectors)>>s.dice.Intn(4), 0
	// Half of the runs have external meta data, because a write of internal meta data flushes the disk and would hide
	// a missing flush.
	conf.Meta.External = s.dice.Chance(0.5)
	if s.dice.Chance(0.5) {
		conf.Net.PingTimeo = 100
	}
}

// race plays one race and then repairs the cluster. The cluster is whole before and afterwards.
func (s *clusterRun) race() {
	if len(s.inUse()) == 0 || s.dice.Chance(0.3) {
		// The higher of two random node-ids favours the clients, which are the last nodes.
		s.switchOver(s.Nodes[max(s.anyNode().ID, s.anyNode().ID)])
		s.Run(Second)
	}
	slow := s.anyNode().vols[0]
	slow.disk.delay, slow.meta.metaLingers = s.drawDelays(), []int64{0, 0, 20e6, 300e6}[s.dice.Intn(4)]
	s.briefTrouble(raceOpenings)
	for i := range 1 + s.dice.Intn(4) {
		if i == 0 || s.dice.Chance(0.5) {
			s.holdUpOneNode()
		}
		s.workBriefly()
		s.briefTrouble(raceTroubles)
	}
	if s.dice.Chance(0.2) {
		s.cutAllPower()
	}
	// The delays last into the repair. They end after a while, because a resync of a large volume would take too long.
	endDelays := sync.OnceFunc(func() { slow.disk.delay, slow.meta.metaLingers = nil, 0 })
	s.after(100*Second, endDelays)
	s.repair()
	endDelays()
	s.resumePromise()
}

// drawDelays returns a Disk.delay that holds up some operations of one kind, or none.
func (s *clusterRun) drawDelays() func(replication.Op) int64 {
	kind := []replication.Op{replication.OpFlush, replication.OpFlush, replication.OpWrite, replication.OpRead}[s.dice.Intn(4)]
	share := []float64{0, 0.1, 0.5}[s.dice.Intn(3)]
	return func(op replication.Op) int64 {
		if op != kind || !s.dice.Chance(share) {
			return 0
		}
		return s.dice.Between(1e6, Second)
	}
}

// cutAllPower has the applications work for a while, and then takes the power from all nodes at once.
func (s *clusterRun) cutAllPower() {
	for range s.dice.Intn(12) {
		s.workBriefly()
	}
	s.tracef("trouble: all nodes lose power")
	for _, n := range s.Nodes {
		s.kill(n, true)
	}
}

// holdUpOneNode stalls either a stream or a disk for a while. It prefers a stream on which the Primary sends.
func (s *clusterRun) holdUpOneNode() {
	from, lasts := s.anyNode(), []int64{Second / 3, 2 * Second, 4 * Second, 8 * Second}[s.dice.Intn(4)]
	if all := s.inUse(); len(all) > 0 && s.dice.Chance(0.5) {
		from = all[0]
	}
	if to := s.other(from); s.dice.Chance(0.2) {
		to.vols[0].disk.stick(lasts)
	} else {
		s.stall(from, to, []wire.Stream{wire.Data, wire.Data, wire.Control}[s.dice.Intn(3)], lasts)
	}
	s.stalledUntil = max(s.stalledUntil, s.now+lasts)
}

// workBriefly has the applications make a few requests, and lets some time pass.
func (s *clusterRun) workBriefly() {
	s.applications()
	s.Run([]int64{2e5, 2e6, 150e6, 150e6, 700e6}[s.dice.Intn(5)])
	s.resumeAll()
}

// briefTrouble has one of the named troubles happen, and mostly repairs it at once.
func (s *clusterRun) briefTrouble(names []string) {
	s.checkAllDifferences()
	s.checkCurrentDisks()
	name := names[s.dice.Intn(len(names))]
	s.cause(&troubles[slices.IndexFunc(troubles, func(t trouble) bool { return t.name == name })], s.anyNode())
	s.workBriefly()
	if s.dice.Chance(0.1) {
		// In this time a disk without a better source resyncs from a unstable source: a peer whose data are better than its
		// own, but cannot make it UpToDate.
		s.Run(9 * Second)
	}
	if s.dice.Chance(0.8) {
		s.endFaults()
		s.attachAll()
		s.connectAll(nil)
		s.workBriefly()
	}
}
