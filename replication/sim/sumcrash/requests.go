package sumcrash

import (
	"encoding/binary"
	"slices"

	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/compare"
)

// This file draws the places of a life, and the requests.

const (
	pageBlocks   = blockBytes / checksum.SumBytes
	regionBlocks = checksum.RegionBytes / blockBytes
	placeBlocks  = 4 // A place is so many blocks in a row. Only places get data.
	valueBytes   = 8 // Only so many bytes of a sector of data are not zero.
)

// drawPlaces chooses where the life has data. Many places lie across the end of a page or of a region.
func (l *life) drawPlaces() {
	end := l.plan.Start / blockBytes
	l.end, l.places = end, []uint64{0, end - placeBlocks}
	for range []int{1, 6, 30, 90}[l.dice.IntN(4)] {
		unit := []uint64{1, pageBlocks, regionBlocks}[l.dice.IntN(3)]
		at := l.dice.Uint64N(end) / unit * unit
		l.places = append(l.places, min(max(at, placeBlocks)-l.dice.Uint64N(placeBlocks), end-placeBlocks))
	}
	for _, first := range l.places[:len(l.places)/4+1] { // One read may ask twice, and two regions may share a bit of the label.
		for _, twin := range []uint64{first + compare.QuestionBlocks, first % (zoneCount * regionBlocks), first + zoneCount*regionBlocks} {
			if twin != first && twin+placeBlocks <= end {
				l.places = append(l.places, twin)
			}
		}
	}
	for _, first := range l.places {
		for n := range uint64(placeBlocks) {
			l.used, l.known[first+n] = append(l.used, first+n), new(knowledge)
		}
	}
	slices.Sort(l.used)
	l.used = slices.Compact(l.used)
}

// usedBetween returns the blocks of places in a range of blocks.
func (l *life) usedBetween(first, end uint64) []uint64 {
	from, _ := slices.BinarySearch(l.used, first)
	to, _ := slices.BinarySearch(l.used, end)
	return l.used[from:to]
}

func (l *life) usedIn(r *checksum.Request) []uint64 { return l.usedBetween(touched(r)) }

func touched(r *checksum.Request) (first, end uint64) {
	return r.Off / blockBytes, (r.Off + uint64(r.Bytes) + blockBytes - 1) / blockBytes
}

func overlap(a, b *checksum.Request) bool {
	firstA, endA := touched(a)
	firstB, endB := touched(b)
	return firstA < endB && firstB < endA
}

func covers(r *checksum.Request, block uint64) bool {
	return r.Off <= block*blockBytes && (block+1)*blockBytes <= r.Off+uint64(r.Bytes)
}

func isChange(k checksum.Kind) bool {
	return k == checksum.Write || k == checksum.Discard || k == checksum.WriteZeroes || k == checksum.Clear || k == checksum.Forget
}

// request is one that has not ended.
type request struct {
	checksum.Request
	hadSums                []uint64 // These of its blocks had to have a sum at its start.
	hadHints               []uint64 // These had to have their sum at least as a hint.
	isOverlaid             bool     // Another request has changed one of its blocks meanwhile.
	sharedFirst, sharedEnd uint64   // The blocks of those requests lie between these.
	wasCorrupt             bool
	isUpset                bool // An error may have kept it from giving sums.
	mayBeStale             bool // The disk has dropped its cache meanwhile.
	hasBadEdge             bool // The disk has failed to read a block of which it wants a part.
	misread                []uint64
	hasMismatch            bool
}

var kinds = []checksum.Kind{
	checksum.Write, checksum.Write, checksum.Write, checksum.Write, checksum.Write, checksum.Write, checksum.Write, checksum.Write,
	checksum.Read, checksum.Read, checksum.Read, checksum.Read, checksum.Examine, checksum.Backfill, checksum.Backfill, checksum.FindHole,
	checksum.Discard, checksum.WriteZeroes, checksum.Clear, checksum.Lookup, checksum.Forget, checksum.Survey, checksum.Probe,
	checksum.Read, checksum.Read, checksum.Vouch,
}

// startAny starts a request, often at the place of the last one.
func (l *life) startAny() {
	if l.chance(l.wanders) {
		l.place = l.places[l.dice.IntN(len(l.places))]
	}
	r := checksum.Request{Kind: kinds[l.dice.IntN(len(kinds))], FUA: l.chance(0.1)}
	if l.chance(0.015) {
		r.Kind = checksum.BackfillPage
	} else if l.chance(0.004) {
		r.Kind = checksum.ReadAhead
	}
	step := uint64(blockBytes)
	if r.Kind != checksum.Lookup && r.Kind != checksum.Vouch && l.chance(0.25) {
		step = sectorBytes
	}
	steps := placeBlocks * blockBytes / step
	first := l.dice.Uint64N(steps)
	from, end := l.place*blockBytes+first*step, l.place*blockBytes+(first+1+l.dice.Uint64N(steps-first))*step
	switch r.Kind {
	case checksum.Examine, checksum.Backfill, checksum.Vouch:
	case checksum.Write:
		if l.chance(0.1) {
			l.guard.Prepare(l.places[l.dice.IntN(len(l.places))] * blockBytes)
		}
	case checksum.Read:
		if l.known[l.place+compare.QuestionBlocks] != nil && l.chance(0.2) {
			end = min(end+compare.QuestionBlocks*blockBytes, l.end*blockBytes)
		}
	case checksum.Forget:
		if l.chance(0.1) {
			from, end = l.widen(from, end, checksum.PageBytes)
		}
	case checksum.BackfillPage:
		r = l.lessonOf(from / blockBytes)
		from, end = r.Off, r.Off+uint64(r.Bytes)
	case checksum.Survey, checksum.ReadAhead:
		from = from / checksum.RegionBytes * checksum.RegionBytes
		end = from + blockBytes
	case checksum.Lookup:
		from, end = l.widen(from, end, checksum.MostBytes)
	default:
		from, end = l.widen(from, end, []uint64{16 << 20, 512 << 20, 1<<32 - blockBytes}[l.dice.IntN(3)])
	}
	r.Off, r.Bytes, r.FUA = from, uint32(end-from), r.FUA && isChange(r.Kind) && r.Kind != checksum.Forget
	l.start(r)
}

// lessonOf returns the Relearn of a block's page.
func (l *life) lessonOf(n uint64) checksum.Request {
	return checksum.Request{Kind: checksum.BackfillPage, Off: n / pageBlocks * checksum.PageBytes, Bytes: checksum.PageBytes}
}

// widen makes some ranges larger, up to the given number of bytes.
func (l *life) widen(from, end, most uint64) (uint64, uint64) {
	if l.chance(0.7) {
		return from, end
	}
	more := (most - (end - from)) / blockBytes
	before := l.dice.Uint64N(more + 1)
	after := min(more-before, (l.end*blockBytes-end)/blockBytes)
	return from - min(before, from/blockBytes)*blockBytes, end + after*blockBytes
}

// start gives a request its memory, and the Guard the request.
func (l *life) start(asked checksum.Request) {
	l.lastID++
	r := &request{Request: asked, mayBeStale: l.hasUnreportedLoss()}
	r.ID = l.lastID
	switch r.Kind {
	case checksum.Write:
		r.Mem = make([]byte, r.Bytes)
		if l.chance(0.9) {
			for at := 0; at < len(r.Mem); at += sectorBytes {
				copy(r.Mem[at:], l.newValue())
			}
		}
	case checksum.Read, checksum.Examine, checksum.Backfill, checksum.Vouch:
		r.Mem = make([]byte, r.Bytes)
	case checksum.ReadAhead:
		r.Mem = make([]byte, 2*indexSpacing*blockBytes)
	case checksum.Lookup:
		r.Mem = make([]byte, r.Bytes/blockBytes*checksum.SumBytes)
	}
	if l.backfillsBlindly(r) {
		for _, n := range l.usedIn(&r.Request) {
			if b := l.disk.block(n); b.isCorrupt() {
				b.heal()
				for _, other := range l.requests {
					other.misread = append(other.misread, n)
				}
			}
		}
	}
	l.tracef("request %d: %s", r.ID, describeRange(&r.Request))
	l.noteStart(r)
	l.requests = append(l.requests, r)
	l.guard.Start(&r.Request)
}

func (l *life) newValue() []byte {
	l.lastValue++
	return binary.LittleEndian.AppendUint64(nil, l.lastValue)
}

// Finish implements checksum.Host.
func (l *life) Finish(id uint64, result checksum.Result) {
	i := slices.IndexFunc(l.requests, func(r *request) bool { return r.ID == id })
	if i < 0 {
		failf("request %d ends twice", id)
	}
	if slices.ContainsFunc(l.flying, func(f *flight) bool { return !f.IsOwn && f.ID == id }) {
		failf("request %d ends while the disk has it", id)
	}
	r := l.requests[i]
	l.requests = slices.Delete(l.requests, i, i+1)
	l.tracef("end of request %d: %+v", id, result)
	l.lastResult, l.lastMem = result, r.Mem
	l.judge(r, result)
	if l.isLoaded && l.chance(0.1) {
		l.startAny()
	}
}

// backfillsBlindly reports whether nothing can keep a request from learning what it reads. The life has no corruption there: all good
// disks have agreed on the blocks of a request to Learn.
func (l *life) backfillsBlindly(r *request) bool {
	return r.Kind == checksum.Backfill || r.Kind == checksum.BackfillPage && l.isFinal
}

// isBackfilling reports whether such a request has one of these blocks.
func (l *life) isBackfilling(x *checksum.Request) bool {
	return slices.ContainsFunc(l.requests, func(r *request) bool { return l.backfillsBlindly(r) && overlap(&r.Request, x) })
}

func (r *request) has(block uint64) bool {
	first, end := touched(&r.Request)
	return first <= block && block < end
}

func (l *life) isWantedBy(kind checksum.Kind, n uint64) bool {
	return slices.ContainsFunc(l.requests, func(r *request) bool { return r.Kind == kind && r.has(n) })
}

func (l *life) isWantedByChange(n uint64) bool {
	return slices.ContainsFunc(l.requests, func(r *request) bool { return isChange(r.Kind) && r.has(n) })
}

// corrupt has a sector of the present place read as another value, or its whole block as zeroes. Zeroes might fit the entry of
// a block whose sum was never stored.
func (l *life) corrupt() {
	n := l.place + l.dice.Uint64N(placeBlocks)
	if l.isBackfilling(&checksum.Request{Off: n * blockBytes, Bytes: blockBytes}) {
		return
	}
	l.tracef("block %d is corrupted", n)
	for _, r := range l.requests {
		r.wasCorrupt = r.wasCorrupt || r.has(n)
	}
	b := l.disk.block(n)
	if b.isZero(false) || !l.known[n].isRight || l.chance(0.7) {
		b.sectors[l.dice.IntN(blockSectors)].corruption = l.newValue()
		return
	}
	for i := range b.sectors {
		b.sectors[i].corruption = []byte{}
	}
	b.hasZeroCorruption = true
}
