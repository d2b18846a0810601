package sim

// This file aims the troubles of a cluster's life at the moments in which states change. A handshake, a transaction
// or a new generation takes about a millisecond, and a trouble after a pause of fixed length seldom meets one.

// aim is what a life needs to wait for such a moment.
type aim struct {
	dice    *Rand
	changes int        // How many states have changed on all nodes so far.
	last    *Node      // The node on which a state has changed last.
	calm    bool       // See Options.calm.
	errands []*trouble // The further troubles that this life has.

	hasFilledHistory bool // An errand has begun more generations than the meta data remember.
}

// takeAim makes a life an aimed one. In half of these lives new disks begin without a set bit. In half of them the
// handlers before a resync take time, which lets troubles fall between the exchange of bitmaps and the resync.
func (s *saga) takeAim(seed uint64, calm bool) {
	s.aim = &aim{dice: &Rand{seed ^ 0xa13ed}, calm: calm}
	s.chooseErrands()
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

// note counts a change of a state. A life that is not aimed has no aim, and counts nothing.
func (a *aim) note(n *Node) {
	if a != nil {
		a.changes++
		a.last = n
	}
}

// awaitChange runs until a few more states have changed, and perhaps for the time of a few packets after that. It
// returns the node that the next trouble is to hit, or nil if any node will do.
func (s *saga) awaitChange() *Node {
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
