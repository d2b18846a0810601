package sim

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// turmoil plays one chapter of a full run, which is a few dozen steps. The random choices of a step
// depend only on the seed and on the step's number, so that Shrink can leave steps out.
func (s *Story) turmoil(chapter int) {
	s.dice = s.diceOf(1<<40 + chapter)
	for range 20 + s.dice.Intn(60) {
		if s.Steps > 0 && s.stepCount >= s.Steps {
			break
		}
		s.stepCount++
		if s.muted[s.stepCount] {
			continue
		}
		s.dice = s.diceOf(s.stepCount)
		if s.stepCount%3 == 0 {
			s.covered()
		}
		s.know()
		for range s.dice.Intn(6) {
			s.applications()
			s.Run(s.dice.Between(0, 3e6))
		}
		s.corruptChecksummedBlocks()
		s.secondPrimary()
		s.remake()
		switch {
		case s.dice.Chance(0.2):
			s.something()
		case s.dice.Chance(0.15):
			s.somethingElse()
		}
		s.venture()
		s.Run([]int64{1e5, 1e6, 20e6, 300e6, 2e9, 15e9}[s.dice.Intn(6)])
	}
	s.dice = s.diceOf(1<<41 + chapter)
}

// diceOf returns the random generator of a step or a chapter.
func (s *Story) diceOf(n int) *Rand {
	r := &Rand{s.Seed<<20 ^ uint64(n)}
	return &Rand{r.Uint64()}
}

// more adds to a configuration a random choice of the options that only full runs have.
func (c *PairConfig) more(r *Rand) {
	c.Seen = &replication.Coverage{}
	if r.Chance(0.2) {
		c.Net.IntegrityAlg = "crc32c"
	}
	if r.Chance(0.3) {
		c.Net.VerifyAlg = "sha1"
	}
	if r.Chance(0.1) {
		c.Disk.OnIOError = replication.EPPassOn
	}
	if r.Chance(0.2) {
		c.Net.CsumsAlg = "sha1"
	}
	if r.Chance(0.2) {
		c.Disk.RSDiscardGran = []uint32{4096, 65536, 1 << 20}[r.Intn(3)]
	}
	if c.Net.Protocol == replication.ProtocolA && r.Chance(0.5) {
		c.Net.OnCongestion, c.Net.CongFill = replication.OCPullAhead, unit.Sector(r.Between(64, 1024))
	}
	c.SlowHandlers = r.Chance(0.1)
}

// faults are the kinds of trouble that full runs add.
var faults = []struct {
	name string
	do   func(s *Story, n *Node, v *Volume)
}{
	{"one-way partition", func(s *Story, n *Node, _ *Volume) { s.alone(); s.Link.CutTo(n); s.later(20e9, s.Link.Heal) }},
	{"half-open connection", func(s *Story, n *Node, _ *Volume) { s.alone(); s.Link.HalfOpen(n) }},
	{"slow network", func(s *Story, _ *Node, _ *Volume) { s.slowNetwork() }},
	{"slow handshake", func(s *Story, _ *Node, _ *Volume) { s.Link.Shake = 3e9; s.later(20e9, func() { s.Link.Shake = 2e6 }) }},
	{"slow reader", func(s *Story, n *Node, _ *Volume) { n.deaf = true; s.later(8e9, n.listen) }},
	{"bit flip under digests", func(s *Story, _ *Node, _ *Volume) { s.alone(); s.Link.flip = s.Conf.Net.IntegrityAlg != "" }},
	{"process paused", func(s *Story, n *Node, _ *Volume) { n.Pause(s.dice.Between(1e6, 15e9)) }},
	{"clock jump", func(s *Story, n *Node, _ *Volume) { n.skew += s.dice.Between(1e6, 100e9) }},
	{"slow disk", func(s *Story, _ *Node, v *Volume) { v.disk.slow(s, s.dice.Between(5e6, 500e6)) }},
	{"stuck disk", func(s *Story, _ *Node, v *Volume) { v.disk.stick(s.dice.Between(1e9, 20e9)) }},
	{"latent read error", func(s *Story, _ *Node, v *Volume) { s.spoil(v, &v.disk.unreadable) }},
	{"bad sectors", func(s *Story, _ *Node, v *Volume) { s.spoil(v, &v.disk.unwritable) }},
	{"no space", func(s *Story, _ *Node, v *Volume) { s.fillUp(v) }},
	{"power cut of both nodes", func(s *Story, _ *Node, _ *Volume) { s.blackout() }},
	{"command given twice", func(s *Story, _ *Node, _ *Volume) { s.again() }},
	{"verify", func(s *Story, n *Node, v *Volume) { s.verify(n, v) }},
	{"disk options", func(s *Story, n *Node, v *Volume) { s.diskOptions(n, v) }},
	{"resource options", func(s *Story, n *Node, _ *Volume) { s.resOptions(n) }},
	{"outdate", func(s *Story, n *Node, v *Volume) { s.outdate(n, v) }},
}

func (s *Story) somethingElse() {
	f := &faults[s.dice.Intn(len(faults))]
	n := s.Nodes[s.dice.Intn(2)]
	s.tracef("fault: %s, n%d", f.name, n.ID)
	s.Cover["fault "+f.name]++
	f.do(s, n, n.vols[s.dice.Intn(len(n.vols))])
}

// Faults returns the names of all kinds of trouble.
func Faults() (names []string) {
	for i := range faults {
		names = append(names, faults[i].name)
	}
	return names
}

// alone ends all disk errors before a network fault begins, because the two together may lose data.
func (s *Story) alone() { s.endDiskErrors() }

// later schedules f for a random time between 1 ms and d ns from now.
func (s *Story) later(d int64, f func()) { s.after(s.dice.Between(1e6, d), f) }

func (s *Story) slowNetwork() {
	l := s.Link
	l.Min, l.Max = 1e6, s.dice.Between(5e6, 200e6)
	s.later(10e9, func() { l.Min, l.Max = 20e3, 300e3 })
}

// mayLoseDisk reports whether the run may make the disk of v fail. The peer must be in reach, and must have the same
// data on healthy disks.
func (s *Story) mayLoseDisk(v *Volume) bool {
	for _, o := range s.Other(v.n).vols {
		if o.disk.ill() {
			return false
		}
	}
	return s.errors && s.InSync() && !s.Link.dead() && !s.Link.flip && (s.Conf.Net.Protocol == replication.ProtocolC || !v.n.Core.Primary())
}

// spoil has I/O of some sectors fail from now on.
func (s *Story) spoil(v *Volume, what *[]sectorRange) {
	if !s.mayLoseDisk(v) {
		return
	}
	from := unit.Sector(s.dice.Intn(len(v.disk.now.data) / 8))
	if s.dice.Chance(0.7) {
		from %= 256
	}
	*what = append(*what, sectorRange{from, from + 1 + unit.Sector(s.dice.Intn(64))})
}

// fillUp makes a disk behave for a while like a thin disk that has run out of space.
func (s *Story) fillUp(v *Volume) {
	if s.mayLoseDisk(v) {
		v.disk.full = true
		s.later(2e9, func() { v.disk.full = false })
	}
}

// blackout cuts the power of both nodes at once. Flushed writes have to survive.
func (s *Story) blackout() {
	s.know()
	s.endDiskErrors()
	if s.Conf.Volatile {
		s.lostCache(s.A)
		s.lostCache(s.B)
	}
	if p := s.Primary(); p != nil {
		s.solo[s.Other(p).ID] = false // A write that is flushed on the Primary may not be flushed on the peer.
	}
	for _, n := range s.Nodes {
		if n.Core == nil {
			n.reset()
		}
		n.Kill(true)
	}
}

// again repeats each node's last command, unless the repeat could do harm for which only the operator is to blame. For
// example, it never repeats primary --force, which declares any disk good.
func (s *Story) again() {
	for _, n := range s.Nodes {
		if n.Core != nil && n.exposed == nil && n.lastCmd != nil && s.sane(n, n.lastCmd.Kind) && (n.lastCmd.Kind != replication.CmdPrimary || !n.lastCmd.Force) {
			n.Command(*n.lastCmd)
		}
	}
}

// sane reports whether a careful operator could give n a command of this kind now. A promotion is ruled out if the peer
// is Primary, is being promoted, or has applications that wait for a new engine, because n may be unable to see that.
// invalidate and outdate are ruled out if they might give up the only good data.
func (s *Story) sane(n *Node, kind replication.CmdKind) bool {
	p := s.Primary()
	switch kind {
	case replication.CmdPrimary:
		return (p == nil || p == n) && !s.Other(n).rising() && s.Other(n).exposed == nil
	case replication.CmdInvalidate, replication.CmdOutdate:
		return p != nil && p != n && s.solo[p.ID] && !s.rivals(n)
	}
	return true
}

func (s *Story) verify(n *Node, v *Volume) {
	if n.Core != nil && s.Conf.Net.VerifyAlg != "" && s.InSync() {
		n.Command(replication.Command{Kind: replication.CmdVerify, Peer: s.Other(n).ID, Vol: int(v.num), Stop: replication.VerifyFrom})
	}
}

func (s *Story) diskOptions(n *Node, v *Volume) {
	if n.Core != nil {
		conf := s.diskConf(v)
		conf.ALExtents = []uint32{7, 9, 67}[s.dice.Intn(3)]
		n.Command(replication.Command{Kind: replication.CmdDiskOpts, Vol: int(v.num), Disk: &conf})
	}
}

func (s *Story) resOptions(n *Node) {
	if n.Core != nil {
		opts := s.Conf.Res
		opts.OnNoData = []replication.OnNoData{replication.OnDIOError, replication.OnDSuspendIO}[s.dice.Intn(2)]
		n.Command(replication.Command{Kind: replication.CmdResOpts, Res: &opts})
	}
}

// outdate tells a Secondary to mark its disk as Outdated. The node refuses the command while it is connected.
func (s *Story) outdate(n *Node, v *Volume) {
	if o := s.Primary(); n.Core != nil && o != nil && o != n && s.solo[o.ID] && v.Disk() == state.UpToDate {
		n.Command(replication.Command{Kind: replication.CmdOutdate, Vol: int(v.num)})
	}
}
