package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/unit"
)

// Oracle knows, for each sector of each volume, which values a read may return.
//
// The oracle treats a sector as a register. For each value written to the sector, it knows when the write began and
// when the write ended. A value may no longer be read once another write has been acknowledged that began after the
// value's own write had ended. A write that failed, or was in flight when its node died, replaces no value. Its own
// value may be read until a later write replaces it.
type Oracle struct {
	vols map[uint16]register
	// loose has, by volume, the sectors that a flush may make stable. A nil set means that a flush has to look at all
	// sectors.
	loose map[uint16]map[unit.Sector]bool
	owes  bool // The last loss of a cache was one that the Primary has to report.
	*common
}

// common is what the oracles of one world share.
type common struct {
	next  uint64       // next is the number of the latest write, and grows with each write.
	clock uint64       // clock advances when an operation begins or ends, so it has no ties.
	reads []*operation // These reads are in flight, the oldest first.
	two   bool         // There may be two Primaries.
}

// register has the versions of each sector. It ends at the last sector that was written, and has nil for
// the sectors before it that were not.
type register [][]version

// version is the value that one write gave to a sector. Lists of versions begin with the oldest.
type version struct {
	value  uint64
	begin  uint64
	end    uint64 // end has the value never while the write is in flight.
	acked  bool   // The write was acknowledged, and replaces all versions that ended before it began.
	stable bool   // The write has to survive a power cut.
	doubt  bool   // A disk that may already have done the write lost its cache before the answer.
	owed   bool   // The write was answered but may be lost, so its Primary's next flush must find it or fail.
	early  bool   // The write began before the nodes connected, so the other node may not get it.
	alone  bool   // The write was answered without the other node's disk.
	node   uint8

	// keepers are the Primaries that have to read the write, although another disk may have lost it with its cache.
	keepers nodes.Set
}

const never = ^uint64(0)

// operation is one request of an application.
type operation struct {
	vol     uint16
	node    uint8
	op      replication.Op
	fua     bool
	sector  unit.Sector
	n512    int
	number  uint64 // number identifies a write.
	begin   uint64
	Done    bool
	Errno   int32
	changes uint64 // This is World.changes when the request began.
	alone   bool   // The write was answered without the other node's disk.
	shared  bool   // The other node's oracle expects this write too.
	unsure  bool   // Oracle.end skips this read, as its node changed to other data or was replaced.
	ousted  uint64 // For a flush, this is when its Primary was replaced, or 0 if it was not.
	then    func(*operation)
	order   placeInOrder

	oneOfTwo bool // The flush began on one of the two Primaries of a migration.
}

func (op *operation) isWrite() bool {
	return op.op != replication.OpRead && op.op != replication.OpFlush
}

func newOracle() *Oracle {
	return &Oracle{vols: map[uint16]register{}, loose: map[uint16]map[unit.Sector]bool{}, common: &common{}}
}

// written returns the versions of a sector, or nil if it was never written.
func (r register) written(s unit.Sector) []version {
	if int(s) < len(r) {
		return r[s]
	}
	return nil
}

// all yields the sectors that were written, with their versions.
func (r register) all(yield func(unit.Sector, []version) bool) {
	for s, l := range r {
		if l != nil && !yield(unit.Sector(s), l) {
			return
		}
	}
}

// zeroes are the versions of a sector that was never written.
var zeroes = []version{{end: 1, acked: true, stable: true}}

// list returns the versions of a sector. The caller must not change them.
func (r register) list(s unit.Sector) []version {
	if l := r.written(s); l != nil {
		return l
	}
	return zeroes
}

func (r register) clone() register {
	to := make(register, len(r))
	for s, l := range r {
		to[s] = slices.Clone(l)
	}
	return to
}

// valueOf returns the value that op leaves in sector s. The value is different for each write and sector, except that
// discards and write-zeroes leave 0.
func (op *operation) valueOf(s unit.Sector) uint64 {
	if op.op != replication.OpWrite {
		return 0
	}
	return op.number<<24 | uint64(s)&0xffffff
}

// begin notes that an operation was given to a node.
func (o *Oracle) begin(op *operation) {
	o.clock++
	op.begin = o.clock + 1
	o.clock++
	if op.op == replication.OpRead {
		o.reads = append(o.reads, op)
	}
	if !op.isWrite() {
		return
	}
	o.next++
	op.number = o.next
	o.expect(op, false)
}

// expect records that a write is in flight, unless the oracle already has it as in flight.
func (o *Oracle) expect(op *operation, early bool) {
	r := o.vols[op.vol]
	if more := int(op.sector) + op.n512 - len(r); more > 0 {
		r = append(r, make(register, more)...)
		o.vols[op.vol] = r
	}
	for i := range op.n512 {
		s := op.sector + unit.Sector(i)
		l := r[s]
		if l == nil {
			l = append(make([]version, 0, 2), zeroes...)
		}
		if at := slices.IndexFunc(l, func(v version) bool { return v.begin == op.begin }); at >= 0 {
			if l[at].end == never {
				continue
			}
			l = slices.Delete(l, at, at+1)
		}
		r[s] = append(l, version{value: op.valueOf(s), begin: op.begin, end: never, early: early, node: op.node})
	}
}

// allow lets an unanswered write of a node take effect from now on, until that node is out of reach.
func (o *Oracle) allow(vol uint16, node uint8, from unit.Sector, data []uint64) {
	o.clock++
	r := o.vols[vol]
	for i, value := range data {
		if s := from + unit.Sector(i); r.written(s) != nil {
			r[s] = append(r[s], version{value: value, begin: o.clock, end: never, node: node})
		}
	}
}

// end notes that an operation was answered, and checks what was read.
func (o *Oracle) end(w *World, op *operation, data []uint64) {
	o.clock++
	o.forgetRead(op)
	r := o.vols[op.vol]
	switch {
	case op.op == replication.OpFlush:
		if op.Errno == 0 {
			o.flushed(op, r)
		}
	case op.op == replication.OpRead:
		for i := range op.n512 {
			if op.Errno == 0 && !op.unsure {
				o.checkRead(w, op, op.sector+unit.Sector(i), data[i])
			}
		}
	default:
		o.endWrite(op, op.Errno == 0)
	}
}

// abandon ends an operation that will never be answered.
func (o *Oracle) abandon(op *operation) {
	o.clock++
	o.forgetRead(op)
	if op.isWrite() {
		o.endWrite(op, false)
	}
}

func (o *Oracle) forgetRead(op *operation) {
	for i := range o.reads {
		if o.reads[i] == op {
			o.reads = append(o.reads[:i], o.reads[i+1:]...)
			return
		}
	}
}

func (o *Oracle) endWrite(op *operation, acked bool) {
	r := o.vols[op.vol]
	for i := range op.n512 {
		s := op.sector + unit.Sector(i)
		l := r.written(s)
		if l == nil {
			continue // Only the other node's oracle knows of this write.
		}
		for k := range l {
			if l[k].begin == op.begin && l[k].end == never {
				acked := acked && !l[k].early
				l[k].end, l[k].stable, l[k].alone = o.clock, acked && op.fua, op.alone
				l[k].acked = acked && (op.fua || !l[k].doubt)
				l[k].owed = acked && !l[k].acked && o.owes
			}
		}
		if acked && !op.fua && o.loose[op.vol] != nil {
			o.loose[op.vol][s] = true
		}
		r[s] = o.prune(l)
	}
}

// prune drops the versions that no read can return any more, even after a power cut. These are the versions that a
// stable version replaced before the oldest read in flight began.
func (o *Oracle) prune(l []version) []version {
	before := o.clock + 1
	if len(o.reads) > 0 {
		before = o.reads[0].begin
	}
	keep := l[:0]
	for i := range l {
		if !replaced(l, i, func(v *version) bool { return v.acked && v.stable && v.end < before }) {
			keep = append(keep, l[i])
		}
	}
	return keep
}

// replaced reports whether any version that satisfies the predicate by began after version i had ended.
func replaced(l []version, i int, by func(*version) bool) bool {
	for k := range l {
		if l[k].begin > l[i].end && by(&l[k]) {
			return true
		}
	}
	return false
}

// candidate tells whether version i may be what the sector holds now.
func candidate(l []version, i int) bool {
	return !replaced(l, i, func(v *version) bool { return v.acked })
}

// covers reports whether a flush has to make a write stable. The write must have ended before the flush began. With two
// Primaries a flush covers only its own node's writes, and the flush of a replaced Primary does not cover the writes of
// its successor.
func (o *Oracle) covers(flush *operation, write *version) bool {
	isSuccessors := flush.ousted != 0 && write.begin >= flush.ousted
	return write.end < flush.begin && (write.node == flush.node || !o.two && !flush.oneOfTwo && !isSuccessors)
}

// flushed marks as stable the answered writes that a flush covers.
func (o *Oracle) flushed(op *operation, r register) {
	vol := op.vol
	if o.loose[vol] == nil {
		all := map[unit.Sector]bool{}
		for s := range r.all {
			all[s] = true
		}
		if o.loose == nil {
			o.loose = map[uint16]map[unit.Sector]bool{}
		}
		o.loose[vol] = all
	}
	for s := range o.loose[vol] {
		l, left := r[s], false
		for k := range l {
			if l[k].owed && l[k].end < op.begin && l[k].node == op.node {
				l[k].acked, l[k].owed = true, false
			}
			l[k].stable = l[k].stable || l[k].acked && o.covers(op, &l[k])
			left = left || l[k].acked && !l[k].stable || l[k].owed
		}
		r[s] = o.prune(l)
		if !left {
			delete(o.loose[vol], s)
		}
	}
}

// powerCut allows the loss of writes that were acknowledged but not flushed, and of writes without FUA that are still
// in flight. The disk that lost power may be the one whose data the nodes keep.
func (o *Oracle) powerCut() { o.loseUnflushed(false) }

// loseUnflushed allows the loss of unflushed writes, as described at powerCut. If owed is true, a later flush by the
// Primary of those writes may succeed only if the writes have survived after all.
func (o *Oracle) loseUnflushed(owed bool) {
	o.owes = owed
	for _, r := range o.vols {
		for _, l := range r {
			for k := range l {
				l[k].mayBeLost(owed)
			}
		}
	}
}

// loseSectors is loseUnflushed for the n sectors of a volume that a write in a lost cache covers. The Primaries in
// keepers still have those data on their own disks, so their reads have to go on finding the answered writes.
func (o *Oracle) loseSectors(vol uint16, from unit.Sector, n int, owed bool, keepers nodes.Set) {
	o.owes = owed
	for s := from; s < from+unit.Sector(n); s++ {
		l := o.vols[vol].written(s)
		for k := range l {
			if l[k].acked && !l[k].stable {
				l[k].keepers = keepers
			}
			l[k].mayBeLost(owed)
		}
	}
}

// mayBeLost notes that a cache is gone which may have held the version.
func (v *version) mayBeLost(owed bool) {
	v.owed = owed && (v.owed || v.acked && !v.stable)
	v.acked = v.acked && v.stable
	v.doubt = v.end == never
}

// release notes that a node may from now on read other data of a volume than those of its own disk.
func (o *Oracle) release(vol uint16, node uint8) {
	for _, l := range o.vols[vol] {
		for k := range l {
			l[k].keepers &^= nodes.Of(int(node))
		}
	}
}

// forgive is called when the applications of a node begin anew. Their flushes say nothing of earlier writes.
func (o *Oracle) forgive(node uint8) {
	if !o.owes {
		return
	}
	for _, r := range o.vols {
		for _, l := range r {
			for k := range l {
				l[k].owed = l[k].owed && l[k].node != node
			}
		}
	}
}

// clone returns an oracle that begins with the same knowledge.
func (o *Oracle) clone() *Oracle {
	c := &Oracle{vols: map[uint16]register{}, loose: map[uint16]map[unit.Sector]bool{}, owes: o.owes, common: o.common}
	for vol, r := range o.vols {
		c.vols[vol] = r.clone()
	}
	for vol, l := range o.loose {
		c.loose[vol] = maps.Clone(l)
	}
	return c
}

// leave ends, without an acknowledgement, all writes in flight from a node that is now out of reach.
func (o *Oracle) leave(node uint8) {
	o.clock++
	for _, r := range o.vols {
		for _, l := range r {
			for k := range l {
				if l[k].end == never && l[k].node == node {
					l[k].end = o.clock
				}
			}
		}
	}
}

// alone looks for a write that node began after the time since and answered without its peer. It returns the sector and
// its versions, or nil versions if there is no such write. A write does not count if other, the content of the peer's
// disk, has its value or a later one. Such a write is not lost, whatever the node knew when it answered.
func (o *Oracle) alone(vol uint16, node uint8, since uint64, other []uint64) (unit.Sector, []version) {
	for s, l := range o.vols[vol].all {
		for i := range l {
			v := &l[i]
			if v.node != node || !v.acked || !v.alone || v.begin <= since {
				continue
			}
			if !slices.ContainsFunc(l, func(x version) bool { return x.begin >= v.begin && int(s) < len(other) && x.value == other[s] }) {
				return s, l
			}
		}
	}
	return 0, nil
}

// checkRead fails the run unless a read has returned a value that the sector may have held at some time during the
// read.
func (o *Oracle) checkRead(w *World, op *operation, s unit.Sector, got uint64) {
	if !o.mayRead(op, s, got) {
		w.failf("read of volume %d sector %d returned %x, which is not what was written last: %s", op.vol, s, got, printVersions(o.vols[op.vol].list(s)))
	}
}

// mayRead reports whether a read may return a value for a sector.
func (o *Oracle) mayRead(op *operation, s unit.Sector, got uint64) bool {
	l := o.vols[op.vol].list(s)
	mustBeSeen := func(v *version) bool { return (v.acked || v.keepers.Has(int(op.node))) && v.end < op.begin }
	for i := range l {
		if l[i].value == got && !replaced(l, i, mustBeSeen) {
			return true
		}
	}
	return false
}

// missingSector looks for a sector of the write op in which data, the content of a disk, has an older value.
func (o *Oracle) missingSector(op *operation, data []uint64) (s unit.Sector, isMissing bool) {
	r := o.vols[op.vol]
	for s = op.sector; s < op.sector+unit.Sector(op.n512); s++ {
		isNoOlder := func(x version) bool { return x.value == data[s] && x.end > op.begin }
		if int(s) >= len(data) || !slices.ContainsFunc(r.list(s), isNoOlder) {
			return s, true
		}
	}
	return 0, false
}

// check fails the run if data, the content of a disk that should be up to date, lacks an acknowledged write.
func (o *Oracle) check(w *World, vol uint16, data []uint64, who string) {
	if s, l, ok := o.lost(vol, data); !ok {
		w.failf("%s: volume %d sector %d holds %x: an acknowledged write was lost: %s", who, vol, s, data[s], printVersions(l))
	}
}

// lost looks for a sector of data that holds a value which the oracle does not allow. ok is true if there is none.
// Sectors that were never written, or that lie beyond the end of data, are not checked.
func (o *Oracle) lost(vol uint16, data []uint64) (s unit.Sector, l []version, ok bool) {
	for s, l := range o.vols[vol].all {
		if int(s) >= len(data) {
			continue
		}
		ok := false
		for i := range l {
			ok = ok || l[i].value == data[s] && candidate(l, i)
		}
		if !ok {
			return s, l, false
		}
	}
	return 0, nil, true
}

func printVersions(l []version) string {
	var b strings.Builder
	for i := range l {
		fmt.Fprintf(&b, " %x[%d..%d", l[i].value, l[i].begin, int64(l[i].end))
		if l[i].acked {
			b.WriteString(" acked")
		}
		if l[i].stable {
			b.WriteString(" stable")
		}
		b.WriteString("]")
	}
	return b.String()
}
