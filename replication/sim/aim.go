package sim

// This file times the troubles of a cluster's run so that they happen while states change. A handshake, a transaction
// or a new generation takes about a millisecond, so a trouble after a fixed pause would seldom interrupt any of them.
//
// Aimed runs leave some things out. No disk is rolled back and no node is replaced unless the cluster is whole and no handler
// refuses resyncs. No image is restored that is from before a resize. A client gets a new disk, and not its former one,
// once the history has been filled. A run that sets disks back never switches al-updates off. A node is not promoted while
// it lacks a volume. Quorum is not switched off while a generation has been begun that is on no disk. Two Primaries write
// to separate halves of a volume whenever one of them has no disk. A volume must not outgrow a small disk, but that is
// checked only if all other disks have met the small one. No volume shrinks, and internal meta data never move. A
// connection may be refused for its size after the option size was raised, or beside a larger disk of day 0; the operator
// then repeats the resize.

// aim is the state of an aimed run, in which most troubles wait for a change of state.
type aim struct {
	dice       *Rand
	changes    int        // How many states have changed on all nodes so far.
	last       *Node      // The node on which a state has changed last.
	calm       bool       // See Options.calm.
	oneOffJobs []*trouble // The further troubles that this run has.

	hasFilledHistory bool // A one-off job has begun more generations than the meta data remember.
}

// takeAim turns a run into an aimed run. In about half of the aimed runs, new disks begin without a set bit.
// Independently of that, in half of them the handlers before a resync take time, so that troubles can fall between the
// exchange of bitmaps and the resync.
func (s *clusterRun) takeAim(seed uint64, calm bool) {
	s.aim = &aim{dice: &Rand{seed ^ 0xa13ed}, calm: calm}
	s.chooseOneOffJobs()
	s.discards = true
	if s.aim.dice.Chance(0.5) {
		s.leaveRoomToGrow()
	}
	if s.aim.dice.Chance(0.7) {
		s.askShell(seed)
	}
	if s.aim.dice.Chance(0.5) && s.reserve == nil {
		s.attachAsLarge()
	}
	if s.aim.dice.Chance(0.5) {
		return
	}
	atMost := []int64{1e6, 50e6, 2 * Second}[s.aim.dice.Intn(3)]
	for _, n := range s.Nodes {
		n.before, n.beforeAtMost = &Rand{seed ^ 0xbef0 + uint64(n.ID)}, atMost
	}
}

// note counts a change of state on node n. If the run is not aimed, a is nil and note does nothing.
func (a *aim) note(n *Node) {
	if a != nil {
		a.changes++
		a.last = n
	}
}

// awaitChange runs until a few more states have changed, and perhaps for the time of a few packets after that. It
// returns the node that the next trouble is to hit, or nil if any node will do.
func (s *clusterRun) awaitChange() *Node {
	a := s.aim
	if a == nil {
		return nil
	}
	for left := 1 + a.dice.Intn(1<<a.dice.Intn(5)); left > 0; left-- {
		seen := a.changes
		if !s.Until(3*Second, func() bool { return a.changes > seen }) {
			return nil
		}
	}
	if a.dice.Chance(0.6) {
		s.Run(a.dice.Between(0, 600e3))
	}
	if a.dice.Chance(0.5) {
		return a.last
	}
	return nil
}
