// Package interval tracks which ranges of sectors are busy, and which requests hold them.
package interval

import "github.com/urbd/urbd/replication/unit"

// Kind says what sort of request holds an interval.
type Kind uint8

const (
	Write     Kind = 1 << iota // An application's write, until it is answered.
	PeerWrite                  // A peer's write, from its arrival until it is on our disk.
	Resync                     // A resync source's read, until its answer is queued, or a resync target's write.
	Request                    // A resync target's request that the source has not answered yet.
	Read                       // A read for a peer's application. No other request waits for it.
	Verify                     // A block of an online verify, from request to result. Our applications wait for it.
	Compare                    // A range that a comparison reads on all disks. Our applications wait for it.
	Any       = Write | PeerWrite | Resync | Request | Verify | Compare
)

const (
	regionShift = 8                         // This shift converts sectors to regions of 128 KiB.
	maxRegions  = 1<<(20-9-regionShift) + 1 // A request of up to 1 MiB touches at most this many regions.
	buckets     = 1 << bucketBits           // The size of the hash table of regions.
	bucketBits  = 10
)

// interval is a range of sectors that is busy.
type interval struct {
	from, end unit.Sector
	stamp     uint64 // An interval that was added later has a higher stamp.
	owner     uint32
	kind      Kind
	big       bool // The interval is too large for the buckets, and is listed in Set.big instead.
	used      bool
	prev      [maxRegions]int32 // For each region, the previous node in its bucket, or -1 at the head.
	next      [maxRegions]int32
}

// Set holds the busy ranges of a volume. The cost of adding, removing or looking up a range grows with the number of
// 128 KiB regions in the range, and with the number of busy ranges nearby. A Set allocates only when it holds more
// ranges than ever before.
type Set struct {
	all   []interval
	free  []int32
	big   []int32
	heads [buckets]int32 // Each bucket's first node. A node is handle*maxRegions + the region's index in the interval.
	n     int
	stamp uint64
}

// Init makes room for n ranges.
func (t *Set) Init(n int) {
	*t = Set{all: make([]interval, 0, n), free: make([]int32, 0, n), big: make([]int32, 0, 16)}
	for i := range t.heads {
		t.heads[i] = -1
	}
}

func regionsOf(from, end unit.Sector) (first, n uint64) {
	first = uint64(from) >> regionShift
	return first, uint64(end-1)>>regionShift - first + 1
}

func (t *Set) bucket(region uint64) *int32 {
	return &t.heads[region*0x9e3779b97f4a7c15>>(64-bucketBits)]
}

// Add marks the range [from, end) as busy, and returns a handle for Remove. The range must not be empty. owner is a
// number by which the caller identifies the request that holds the range.
func (t *Set) Add(from, end unit.Sector, kind Kind, owner uint32) int32 {
	if from >= end {
		panic("interval: an empty range")
	}
	h := t.take()
	t.stamp++
	v := &t.all[h]
	v.from, v.end, v.kind, v.owner, v.stamp, v.used = from, end, kind, owner, t.stamp, true
	first, n := regionsOf(from, end)
	v.big = n > maxRegions
	if v.big {
		t.big = append(t.big, h)
		return h
	}
	for i := range n {
		t.link(h, int32(i), t.bucket(first+i))
	}
	return h
}

func (t *Set) take() int32 {
	t.n++
	if k := len(t.free) - 1; k >= 0 {
		h := t.free[k]
		t.free = t.free[:k]
		return h
	}
	t.all = append(t.all, interval{})
	return int32(len(t.all) - 1)
}

func (t *Set) link(h, i int32, head *int32) {
	v, node := &t.all[h], h*maxRegions+i
	v.prev[i], v.next[i] = -1, *head
	if *head >= 0 {
		t.all[*head/maxRegions].prev[*head%maxRegions] = node
	}
	*head = node
}

// Remove releases the range for which Add has returned the handle h.
func (t *Set) Remove(h int32) {
	v := &t.all[h]
	if !v.used {
		panic("interval: a range ended twice")
	}
	v.used = false
	t.n--
	t.free = append(t.free, h)
	if v.big {
		t.forgetBig(h)
		return
	}
	first, n := regionsOf(v.from, v.end)
	for i := range int32(n) {
		prev, next := v.prev[i], v.next[i]
		if prev >= 0 {
			t.all[prev/maxRegions].next[prev%maxRegions] = next
		} else {
			*t.bucket(first + uint64(i)) = next
		}
		if next >= 0 {
			t.all[next/maxRegions].prev[next%maxRegions] = prev
		}
	}
}

func (t *Set) forgetBig(h int32) {
	for i, k := range t.big {
		if k == h {
			t.big[i] = t.big[len(t.big)-1]
			t.big = t.big[:len(t.big)-1]
			return
		}
	}
}

// Overlaps reports whether a busy range of one of the given kinds overlaps [from, end).
func (t *Set) Overlaps(from, end unit.Sector, kinds Kind) bool {
	return t.overlapsOlder(from, end, kinds, ^uint64(0))
}

// OverlapsBefore reports whether the range with the handle h overlaps an older range of one of the given kinds.
func (t *Set) OverlapsBefore(h int32, kinds Kind) bool {
	v := &t.all[h]
	return t.overlapsOlder(v.from, v.end, kinds, v.stamp)
}

func (t *Set) overlapsOlder(from, end unit.Sector, kinds Kind, stamp uint64) bool {
	if from >= end || t.n == 0 {
		return false
	}
	first, n := regionsOf(from, end)
	if n > maxRegions {
		for i := range t.all {
			if t.all[i].used && t.all[i].blocks(from, end, kinds, stamp) {
				return true
			}
		}
		return false
	}
	for _, h := range t.big {
		if t.all[h].blocks(from, end, kinds, stamp) {
			return true
		}
	}
	for r := first; r < first+n; r++ {
		for node := *t.bucket(r); node >= 0; {
			v := &t.all[node/maxRegions]
			if v.blocks(from, end, kinds, stamp) {
				return true
			}
			node = v.next[node%maxRegions]
		}
	}
	return false
}

func (v *interval) blocks(from, end unit.Sector, kinds Kind, stamp uint64) bool {
	return v.kind&kinds != 0 && v.from < end && from < v.end && v.stamp < stamp
}

// Owner returns the owner of a range of the given kind that starts exactly at the sector from. Several ranges may
// match, so Owner returns the first owner that wanted accepts. It does not search the ranges in Set.big.
func (t *Set) Owner(from unit.Sector, kind Kind, wanted func(idx uint32) bool) (idx uint32, ok bool) {
	for node := *t.bucket(uint64(from) >> regionShift); node >= 0; {
		v := &t.all[node/maxRegions]
		if v.from == from && v.kind == kind && wanted(v.owner) {
			return v.owner, true
		}
		node = v.next[node%maxRegions]
	}
	return 0, false
}

// Each calls f for each range of the given kind that overlaps [from, end). It scans the whole set.
func (t *Set) Each(from, end unit.Sector, kind Kind, f func(first, last unit.Sector, owner uint32)) {
	for i := range t.all {
		if v := &t.all[i]; v.used && v.kind == kind && v.from < end && from < v.end {
			f(v.from, v.end, v.owner)
		}
	}
}

// Len returns how many ranges are busy.
func (t *Set) Len() int { return t.n }
