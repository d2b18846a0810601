package sumcrash

import (
	"maps"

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
	l.newGuard([]int{checksum.LeastBlocks, checksum.LeastBlocks, 64, 1000}[l.dice.IntN(4)])
}

func (l *life) newGuard(blocks int) {
	if l.memory != nil {
		l.memory.free()
	}
	l.tracef("a new Guard with %d blocks: %+v, faults %+v", blocks, l.plan, l.faults)
	l.memory = &memory{limit: blocks, scratch: make([]byte, (3+l.dice.IntN(3))*blockBytes)}
	l.requests, l.settling, l.stalled, l.hadErrors, l.isStopping, l.isStopped = nil, 0, 0, false, false, false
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
	before := maps.Clone(l.hasSum)
	l.excuseOpenRegions()
	l.Cover["images"]++
	l.Cover["sums that a crash may lose"] += len(before) - len(l.hasSum)
	var lost []uint64
	for _, n := range l.used {
		if before[n] && !l.hasSum[n] {
			lost = append(lost, n)
		}
	}
	switch l.dice.IntN(30) {
	case 0:
		l.letOthersWrite()
	case 1:
		l.growBy([]uint64{indexSpacing, 2 * indexSpacing, 1000, regionBlocks}[l.dice.IntN(4)])
	case 2, 3, 4, 5:
		l.damageSums()
		lost = nil
	}
	l.audit(lost)
}

// stop takes the seal out of the superblock under load, as a resize does.
func (l *life) stop() {
	l.tracef("Stop")
	l.Cover["a stop under load"]++
	l.editMeta(func(f *mdfile.File) { f.Super.Seal = md.SealWanted })
	l.mayLoseSeal, l.isStopping = true, true
	l.excuse(l.used)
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
	if l.drain(); !l.memory.isStillSpoilt() {
		failf("the Guard has used its memory after its stop")
	}
}

// damageSums has an index or a page rot, or get what belongs to another region.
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
		if l.disk.read(from+i*blockBytes, l.buffer[:], false); from == to {
			l.flipUsedByte(l.buffer[:])
		}
		l.overwrite(to+i*blockBytes, l.buffer[:])
	}
	l.excuse(l.blocksOf(to))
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

// audit looks all sums up, with a Guard of its own and without faults. A survey has to name the regions of the blocks
// that have lost their sums.
func (l *life) audit(lost []uint64) {
	l.faults = faults{rot: l.faults.rot}
	l.readPlan()
	l.newGuard(1000)
	clear(l.sumsSeen)
	for _, r := range l.placesInOrder() {
		l.ask(checksum.Request{Kind: checksum.Lookup, Off: r.block * blockBytes, Bytes: r.blocks * blockBytes})
	}
	l.Cover["sums that a crash has left"] += len(l.sumsSeen)
	l.auditWithoutGuard(l.used[l.dice.IntN(len(l.used))])
	lacks := map[uint64]bool{}
	for off := uint64(0); off < l.plan.Start; off += checksum.RegionBytes {
		lacks[off/checksum.RegionBytes] = l.ask(checksum.Request{Kind: checksum.Survey, Off: off}).Lacks
	}
	if known := l.guard.Stats().Known; known != uint64(len(l.sumsSeen)) {
		failf("the Guard counts %d sums, and has %d", known, len(l.sumsSeen))
	}
	for _, n := range lost {
		if !l.sumsSeen[n] && !lacks[n/regionBlocks] {
			failf("block %d has lost its sum in a crash, and a survey does not name its region", n)
		}
	}
}

// auditWithoutGuard checks that a program which only reads the disk finds the same sum of a block as a Guard.
func (l *life) auditWithoutGuard(n uint64) {
	found, want := checksum.Unknown, checksum.Unknown
	read := func(block []byte, at uint64) bool {
		l.disk.read(at, block, true)
		return true
	}
	if page := l.plan.StoredPage(n*blockBytes, read); page != nil {
		found = checksum.At(page, int(n%pageBlocks))
	}
	if l.sumsSeen[n] {
		want = l.disk.sumOf(n, l.buffer[:])
	}
	if found != want {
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

// learnAll ends a life. Without faults every block that is not zero gets a sum, and keeps it through a power cut.
func (l *life) learnAll() {
	l.attach()
	for _, r := range l.placesInOrder() {
		if result := l.ask(checksum.Request{Kind: checksum.Learn, Off: r.block * blockBytes, Bytes: r.blocks * blockBytes}); result != (checksum.Result{}) {
			failf("without faults the blocks from %d on are not learnt: %+v", r.block, result)
		}
	}
	l.pause()
	l.disk.dropCache()
	l.audit(nil)
	for _, n := range l.used {
		if !l.hasSum[n] && !l.disk.block(n).isZero(false) {
			failf("block %d has no sum in the end", n)
		}
	}
	for _, region := range l.usedRegions() {
		if l.ask(checksum.Request{Kind: checksum.Survey, Off: region * checksum.RegionBytes}).Lacks {
			failf("region %d is learnt, and a survey still names it", region)
		}
	}
}
