package checksum

import "math/bits"

// This file keeps a few numbers about every region, also while its index is not in memory.

type counts struct{ known, lacking, hinted uint64 }

// summary is what is remembered of a region.
type summary struct {
	known, lacking uint32
	hinted         uint8
	isSeen         bool // Its index has been read.
	isStale        bool // Its stored index may miss changes, so all its pages are hints when that is read.
}

func (s *summary) needsBackfill() bool { return s.lacking > 0 || s.hinted > 0 }

type census struct {
	summaries []summary
	total     counts
	surveyed  uint64 // All regions below this one are seen.
}

// fitToPlan makes room for the regions and the zones of the plan.
func (g *Guard) fitToPlan() {
	regions := int(g.plan.regions())
	g.summaries = append(g.summaries, make([]summary, regions-len(g.summaries))...)
	g.zone = append(g.zone, make([]zone, min(regions, zoneCount)-len(g.zone))...)
}

// recount brings the summary of a region up to date. The numbers of a listed region may be behind until then.
func (g *Guard) recount(r *region) {
	c := counts{hinted: uint64(bits.OnesCount64(r.hinted))}
	for page := range regionPages {
		if !r.isHinted(page) {
			c.known += uint64(r.known[page])
			c.lacking += uint64(r.lacking[page])
		}
	}
	g.setCounts(r.number, c)
}

func (g *Guard) setCounts(region uint64, c counts) {
	s := &g.summaries[region]
	wasBackfilled := s.isSeen && !s.needsBackfill()
	g.total.known += c.known - uint64(s.known)
	g.total.lacking += c.lacking - uint64(s.lacking)
	g.total.hinted += c.hinted - uint64(s.hinted)
	s.known, s.lacking, s.hinted, s.isSeen = uint32(c.known), uint32(c.lacking), uint8(c.hinted), true
	for g.surveyed < uint64(len(g.summaries)) && g.summaries[g.surveyed].isSeen {
		g.surveyed++
	}
	if wasBackfilled && s.needsBackfill() {
		g.host.NeedsBackfill()
	}
}

// survey answers a Survey.
func (g *Guard) survey(r *region) Result {
	if g.summaries[r.number].isStale { // The write of its index may have failed.
		g.noteChange(r)
	}
	g.recount(r)
	next := r.number + 1
	for next < uint64(len(g.summaries)) && g.summaries[next].isSeen && !g.summaries[next].needsBackfill() && !g.summaries[next].isStale {
		next++
	}
	pages := r.toBackfill()
	return Result{Lacks: pages != 0, Pages: pages, Next: next * RegionBytes}
}
