package checksum

// This file carries out a ReadAhead. One long read brings many indexes and pages, for each of which a request would have to
// seek. The request pins nothing, so what it brings counts only if nothing has left the cache meanwhile: what was never in
// memory has not been written.

// regionPlaces is how many blocks of the area one region has.
const regionPlaces = 1 + regionPages

// AheadBytes is the most memory that a ReadAhead should get. A spinning disk reads that in a twentieth of a second.
const AheadBytes = 32 * regionPlaces * BlockBytes

func (g *Guard) readAhead(o *op) {
	first := o.touched.first / regionBlocks
	place := placeOf(first, isIndex)
	switch {
	case o.pending > 0:
	case g.hasAllIndexes || g.mover != nil:
		g.finish(o, Result{Next: g.plan.Start})
	case !o.isStarted:
		places := min(uint64(len(o.main.Mem))/BlockBytes, g.plan.places()-place)
		o.main.Kind, o.main.Off, o.main.Mem = Read, g.plan.at(place), o.main.Mem[:places*BlockBytes]
		o.isStarted, o.evictions = true, g.evictions
		o.pending++
		g.issueOwn(&o.main)
	case o.errno != 0 || o.evictions != g.evictions:
		g.finish(o, Result{Errno: o.errno, Next: g.plan.Start})
	default:
		number := first
		for mem := o.main.Mem; len(mem) > 0; mem = mem[min(len(mem), regionPlaces*BlockBytes):] {
			if !g.takeAhead(number, mem) {
				number = g.plan.regions()
				break
			}
			number++
		}
		g.finish(o, Result{Next: number * RegionBytes})
	}
}

// takeAhead puts the index and the sure pages of a region into the cache, and reports whether that had the room.
func (g *Guard) takeAhead(number uint64, stored []byte) bool {
	r := g.regions[number]
	if r == nil {
		if !g.hasSpareRoom() {
			return false
		}
		r = g.regionOf(number)
		copy(r.mem, stored)
		r.io.Off = g.plan.at(placeOf(number, isIndex))
		g.takeIndex(r, 0)
	}
	for page := 0; r.state == ready && page < regionPages && (page+1)*BlockBytes < len(stored); page++ {
		if _, isUniform := uniformSum(r.hashes[page]); isUniform || r.isHinted(page) || r.pages[page] != nil {
			continue
		}
		if !g.hasSpareRoom() {
			return false
		}
		p := g.pageOf(r, page)
		copy(p.mem, stored[(page+1)*BlockBytes:])
		g.takePage(p)
	}
	return true
}

// hasSpareRoom reports whether a block is free that no request waits for. It evicts nothing.
func (g *Guard) hasSpareRoom() bool { return g.starved == 0 && (len(g.free) > 0 || g.takeMemory()) }
