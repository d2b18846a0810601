package sumcrash

import (
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// This file has what happens between two Guards: crashes, damage, and the audit of what is left.

// overwrite writes durably past the Guard.
func (l *life) overwrite(off uint64, data []byte) {
	l.disk.writes++
	for at := 0; at < len(data); at += sectorBytes {
		l.disk.put(off+uint64(at), data[at:min(at+sectorBytes, len(data))], true)
	}
}

func (l *life) attach() {
	l.readPlan()
	l.drawPeers()
	l.newGuard([]int{checksum.LeastBlocks, checksum.LeastBlocks, 64, 1000}[l.dice.IntN(4)])
}

func (l *life) newGuard(blocks int) {
	if l.memory != nil {
		l.memory.free()
	}
	l.tracef("a new Guard with %d blocks: %+v, faults %+v, peers %+v, final %v", blocks, l.plan.Area, l.faults, l.peers, l.isFinal)
	scratch := mostScratch
	if l.chance(0.1) {
		scratch = (3 + 2*l.dice.IntN(16)) * blockBytes
	}
	l.memory = &memory{limit: blocks, scratch: spareScratch.Get().(*[mostScratch]byte)[:scratch]}
	l.requests, l.settling, l.hadErrors, l.isStopping, l.isStopped = nil, 0, false, false, false
	for _, k := range l.known {
		k.hasParted, k.isTold, k.mayBeDisputed = false, false, false
	}
	atOnce := l.faults.atOnce
	l.faults.atOnce = 0 // Done needs the Guard.
	l.guard = checksum.New(l.plan, l, l.memory)
	l.faults.atOnce = atOnce
}

// crash ends the Guard in some way, and audits what is left. A disk that is given up is like one whose daemon is killed.
func (l *life) crash() {
	if l.chance(0.1) {
		l.stop()
	}
	l.interrupt()
	if l.chance(0.7) {
		l.tracef("power cut")
		l.disk.dropCache()
	} else { // An attach flushes the disk first.
		l.tracef("killed")
		l.disk.flushAll()
	}
	if l.movingTo != nil {
		l.Cover["a crash in a move"]++
	}
	l.doubtOpenRegions()
	l.movingTo, l.mayLabelBeOld = nil, false
	l.noteStored()
	l.Cover["images"]++
	switch l.dice.IntN(30) {
	case 0:
		l.letOthersWrite()
	case 1:
		if !l.isHuge() { // A program moves the meta data, and leaves the sums behind.
			l.storeEpoch(md.ChecksumsWanted)
			l.growBy(l.drawGrowth() + 16)
			l.lose(l.used)
		}
	case 2, 3, 4, 5:
		l.damageSums()
	case 6, 7:
		l.moveStored()
	case 8, 9, 10, 11, 12, 13:
		l.writeAs05()
	}
	l.audit()
}

// stop takes the epoch out of the superblock under load, as a resize does.
func (l *life) stop() {
	l.tracef("Stop")
	l.Cover["a stop under load"]++
	l.editMeta(func(f *mdfile.File) { f.Super.ChecksumEpoch = md.ChecksumsWanted })
	l.mayLoseEpoch, l.isStopping = true, true
	l.doubt(l.used)
	l.settling++
	l.guard.Stop(func() {
		for _, f := range l.flying {
			if f.IsOwn {
				failf("the Guard has stopped, and the disk still has its I/O")
			}
		}
		l.settling--
		l.isStopped = true
		l.memory.spoil()
	})
	for range 5 {
		l.startAny()
	}
	l.drain()
	if !l.memory.isStillSpoilt() {
		failf("the Guard has used its memory after its stop")
	}
}

// damageSums corrupts an index or a page, or overwrites it with what belongs to another region.
func (l *life) damageSums() {
	blockOf := func(n uint64, isPage bool) uint64 {
		at := l.plan.Start + n/regionBlocks*indexSpacing*blockBytes
		if isPage {
			at += (1 + n%regionBlocks/pageBlocks) * blockBytes
		}
		return at
	}
	isPage := l.chance(0.5)
	from, to := blockOf(l.used[l.dice.IntN(len(l.used))], isPage), blockOf(l.used[l.dice.IntN(len(l.used))], isPage)
	if l.chance(0.5) {
		from = to
	}
	l.tracef("the sums at %d get those at %d", to, from)
	for i := uint64(0); i < indexSpacing && (i == 0 || !isPage && from != to && max(from, to)+i*blockBytes < l.plan.LabelAt()); i++ {
		if l.disk.blocks[from/blockBytes+i] == nil {
			continue
		}
		l.disk.read(from+i*blockBytes, l.buffer[:], false)
		if from == to {
			l.flipUsedByte(l.buffer[:])
		}
		l.overwrite(to+i*blockBytes, l.buffer[:])
	}
	if blocks, _ := l.blocksOf(to); !isPage && from == to {
		l.doubt(blocks)
	} else {
		l.lose(blocks)
	}
}

// flipUsedByte changes a byte that is not zero, if it finds one.
func (l *life) flipUsedByte(block []byte) {
	at := l.dice.IntN(len(block))
	for tries := 0; block[at] == 0 && tries < 4*len(block); tries++ {
		at = l.dice.IntN(len(block))
	}
	block[at] ^= 2
}

// ask has one request done.
func (l *life) ask(r checksum.Request) checksum.Result {
	l.start(r)
	l.drain()
	return l.lastResult
}

// audit looks all sums up, with a Guard of its own and without faults. A survey has to name the page of each block that has
// data and no sure sum.
func (l *life) audit() {
	l.faults, l.peers, l.isFinal = faults{corruption: l.faults.corruption}, nil, false
	l.readPlan()
	l.newGuard(1000)
	clear(l.sumsSeen)
	for _, first := range l.regionsOf05 { // Its indexes count the sums of zeroes too, until their pages are read.
		if first < l.end {
			l.ask(checksum.Request{Kind: checksum.ReadAhead, Off: first * blockBytes, Bytes: blockBytes})
		}
	}
	for _, r := range l.placesInOrder() {
		l.ask(checksum.Request{Kind: checksum.Lookup, Off: r.block * blockBytes, Bytes: r.blocks * blockBytes})
	}
	l.Cover["sums that a crash has left"] += len(l.sumsSeen)
	if !l.plan.IsNew {
		l.auditWithoutGuard(l.used[l.dice.IntN(len(l.used))])
	}
	known, pages := l.auditTail(), map[uint64]uint64{}
	for _, region := range l.usedRegions() {
		pages[region] = l.ask(checksum.Request{Kind: checksum.Survey, Off: region * checksum.RegionBytes}).Pages
	}
	for _, n := range l.used {
		switch k := l.known[n]; {
		case l.sumsSeen[n] != checksum.Unknown && l.sumsSeen[n] != checksum.Of(zeroes[:]):
			known++
		case l.disk.block(n).isZero(false):
		case pages[n/regionBlocks]&(1<<(n%regionBlocks/pageBlocks)) == 0 && !k.isUnlisted:
			failf("block %d has data and no sum, and a survey does not name its page", n)
		case k.isRight:
			l.Cover["hints that a crash has left"]++
		}
	}
	if counted := l.guard.Stats().Known; counted != known {
		failf("the Guard counts %d sums, and has %d", counted, known)
	}
}

// auditTail checks the blocks behind the volume that share its last page, and returns how many have a sum of data. They were
// meta data before the disk grew.
func (l *life) auditTail() (known uint64) {
	end := min(l.plan.Start/blockBytes, (l.end+pageBlocks-1)/pageBlocks*pageBlocks)
	if end == l.end {
		return 0
	}
	l.ask(checksum.Request{Kind: checksum.Lookup, Off: l.end * blockBytes, Bytes: uint32(end-l.end) * blockBytes})
	for n := l.end; n < end; n++ {
		if sum := checksum.At(l.lastMem, int(n-l.end)); sum == checksum.Unknown {
			continue
		} else if sum != l.disk.sumOf(n, l.buffer[:]) {
			failf("false alarm: block %d behind the volume has a sum that does not fit it", n)
		}
		if !isZero(l.buffer[:]) {
			known++
		}
	}
	return known
}

// auditWithoutGuard checks that a program which only reads the disk finds the same sum of a block as a Guard.
func (l *life) auditWithoutGuard(n uint64) {
	found := checksum.Unknown
	read := func(block []byte, at uint64) bool {
		l.disk.read(at, block, true)
		return true
	}
	if page := l.plan.StoredPage(n*blockBytes, read); page != nil {
		found = checksum.At(page, int(n%pageBlocks))
	}
	if want := l.sumsSeen[n]; found != want {
		failf("without a Guard block %d has the sum %x, and with one %x", n, found, want)
	}
}

// run is a range of blocks of places.
type run struct {
	block  uint64
	blocks uint32
}

func (l *life) placesInOrder() (runs []run) {
	for _, n := range l.used {
		if last := len(runs) - 1; last >= 0 && runs[last].block+uint64(runs[last].blocks) == n {
			runs[last].blocks++
		} else {
			runs = append(runs, run{n, 1})
		}
	}
	return runs
}

// backfillAll ends a life without faults, beside a peer that agrees. After a Relearn each block with data has a sure sum, and
// keeps it through a power cut. The life takes only a few pages, because a Relearn reads 4 MiB.
func (l *life) backfillAll() {
	l.attach()
	l.peers = []peer{{isFaultless: true}}
	for _, n := range l.used {
		l.disk.block(n).heal()
	}
	l.discardUnusedRegion()
	for _, n := range l.used {
		if l.known[n].mayBeTainted {
			l.ask(checksum.Request{Kind: checksum.Write, Off: n * blockBytes, Bytes: blockBytes})
		}
	}
	for range 4 {
		n := l.used[l.dice.IntN(len(l.used))]
		if result := l.ask(l.lessonOf(n)); result != (checksum.Result{}) {
			failf("without faults the page of block %d is not learnt: %+v", n, result)
		}
	}
	for _, r := range l.placesInOrder() {
		if result := l.ask(checksum.Request{Kind: checksum.Backfill, Off: r.block * blockBytes, Bytes: r.blocks * blockBytes}); result != (checksum.Result{}) {
			failf("without faults the blocks from %d on are not learnt: %+v", r.block, result)
		}
	}
	l.surveyOpenRegions()
	l.settle()
	l.drain()
	l.disk.dropCache()
	l.audit()
	l.auditBackfill()
}

// discardUnusedRegion checks that a discard takes no room in the area.
func (l *life) discardUnusedRegion() {
	for first := uint64(0); first+regionBlocks <= l.end; first += regionBlocks {
		if l.disk.blocks[l.plan.Start/blockBytes+first/regionBlocks*indexSpacing] == nil && !l.plan.IsOpen(first*blockBytes) {
			l.drain()
			writes := l.areaWrites
			l.ask(checksum.Request{Kind: checksum.Discard, Off: first*blockBytes + sectorBytes, Bytes: checksum.RegionBytes - blockBytes})
			l.pass(mostUnstored)
			if l.areaWrites != writes {
				failf("a discard of the region of block %d, which has no index, takes room in the area", first)
			}
			return
		}
	}
}

// auditBackfill checks that the Host hears of the first block of a region that lacks its sum.
func (l *life) auditBackfill() {
	if !l.ask(checksum.Request{Kind: checksum.Survey}).Lacks {
		l.wasToldOfBackfill = false
		l.ask(checksum.Request{Kind: checksum.Forget, Bytes: blockBytes})
		if !l.wasToldOfBackfill || l.guard.Stats().Lacking == 0 {
			failf("a block lacks its sum, and nobody hears of that")
		}
	}
}
