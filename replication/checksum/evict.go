package checksum

// This file makes room in the cache. A hand goes round all slots, and takes those that no request has needed since its last
// round.

// makeRoom reports whether n blocks are free. If they are not, I/O is under way after which more are.
func (g *Guard) makeRoom(n int) bool {
	for len(g.free) < n {
		if !g.takeMemory() {
			g.evictUntil(n + freeAhead)
			break
		}
	}
	return len(g.free) >= n
}

// takeMemory reports whether the Guard has got one more block.
func (g *Guard) takeMemory() bool {
	mem := g.memory.Take()
	if mem != nil {
		g.free = append(g.free, mem)
		g.held++
		g.planRound()
	}
	return mem != nil
}

// evictUntil frees slots, or begins to write them, until n blocks are free or soon will be.
func (g *Guard) evictUntil(n int) {
	for inVain := 0; inVain < len(g.slots) && len(g.free)+g.leaving < n && g.leaving < mostLeaving; {
		g.hand++
		if g.hand >= len(g.slots) {
			g.hand = 0
		}
		inVain++
		if g.wearDown(g.slots[g.hand]) {
			inVain = 0
		}
	}
}

// wearDown brings a slot one step nearer to its eviction, and reports whether that has had an effect already.
func (g *Guard) wearDown(s *slot) bool {
	switch r := s.region; {
	case s.pins > 0 || s.isWriting || s.state == reading:
		return false
	case s.isUsed:
		s.isUsed = false
	case s.page != isIndex:
		g.evictPage(s)
	case !r.isListed:
		g.evict(s)
	default:
		g.storeInHurry()
		return false
	}
	return true
}

func (g *Guard) evictPage(p *slot) {
	if p.isDirty {
		g.writePage(p)
	}
	p.isLeaving = p.isWriting
	if p.isLeaving {
		g.leaving++
	} else {
		g.evict(p)
	}
}

func (g *Guard) evict(s *slot) {
	g.evictions++
	last := g.slots[len(g.slots)-1]
	g.slots[s.at], last.at = last, s.at
	g.slots = g.slots[:len(g.slots)-1]
	g.free = append(g.free, s.mem)
	if r := s.region; s.page == isIndex {
		delete(g.regions, r.number)
		g.hasAllIndexes = g.hasAllIndexes && r.isVoid
	} else {
		r.pages[s.page] = nil
		r.pins--
		*s = slot{}
		g.spare = append(g.spare, s)
	}
}

// One call of shed is kept short, and the next one follows soon.
const (
	mostShed  = 1024
	shedEvery = 20e6
)

// shed gives back memory that others need.
func (g *Guard) shed() {
	g.shedAt = 0
	surplus := min(g.memory.Surplus(), g.held-LeastBlocks, mostShed)
	if surplus <= 0 {
		return
	}
	g.evictUntil(surplus)
	for ; surplus > 0 && len(g.free) > 0; surplus-- {
		g.memory.Give(g.takeFree())
		g.held--
	}
	g.shedAt = g.host.Now() + shedEvery
}
