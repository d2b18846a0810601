package sim

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"iter"
	"slices"
	"sync"

	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/unit"
)

// This file plays the daemon's part in the repair of a block. It runs the shipped package internal/scrub/repair, as a
// coroutine that sleeps during each comparison.

// replacement is the write of a comparison that is under way on a node.
type replacement struct {
	mem     []uint64
	written func(errno int32)
}

// bytesOf returns the bytes that stand for the values of sectors.
func bytesOf(values []uint64) []byte {
	data := make([]byte, len(values)*unit.SectorSize)
	putValues(data, values)
	return data
}

// putValues is bytesOf for memory that is zero.
func putValues(data []byte, values []uint64) {
	for i, v := range values {
		binary.BigEndian.PutUint64(data[i*unit.SectorSize:], v)
	}
}

func valuesOf(data []byte) (values []uint64) {
	for sector := range slices.Chunk(data, unit.SectorSize) {
		values = append(values, binary.BigEndian.Uint64(sector))
	}
	return values
}

// comparisonBuffers are zero but for the values of their sectors. They save runs with scrubs a tenth of their time.
var comparisonBuffers = sync.Pool{New: func() any { return new([maxBulk]byte) }}

func digestOfComparison(values []uint64) []byte {
	buffer := comparisonBuffers.Get().(*[maxBulk]byte)
	defer comparisonBuffers.Put(buffer)
	putValues(buffer[:], values)
	sum := sha256.Sum256(buffer[:len(values)*unit.SectorSize])
	return sum[:]
}

var errJobEnded = errors.New("the run has ended")

// job is work of a daemon on the copies of a volume.
type job struct {
	incarnation int // That of its node.
	isDone      bool
}

// withCopies starts a job. It never goes on after its daemon has died.
func (v *Volume) withCopies(work func(context.Context, repair.Volume)) *job {
	n, incarnation, j := v.n, v.n.incarnation, &job{incarnation: v.n.incarnation}
	var next func() (struct{}, bool)
	goOn := func() { // The daemon takes some time, in which applications may write.
		n.w.after(n.w.rng.Between(0, 1e3<<n.w.rng.Intn(12)), func() {
			if n.incarnation == incarnation && n.Core != nil {
				next()
			}
		})
	}
	next, stop := iter.Pull(func(sleep func(struct{}) bool) {
		work(context.Background(), func(_ context.Context, r compare.Request, data []byte) (seen compare.Result, err error) {
			v.look(r, data, func(result compare.Result) { seen = result; goOn() })
			if !sleep(struct{}{}) {
				return seen, errJobEnded
			}
			return seen, nil
		})
		j.isDone = true
	})
	n.w.jobs = append(n.w.jobs, stop)
	goOn()
	return j
}

// endJobs frees the coroutines of a run.
func (w *World) endJobs() {
	for _, stop := range w.jobs {
		stop()
	}
}

// look does what Engine.Look does.
func (v *Volume) look(r compare.Request, data []byte, then func(compare.Result)) {
	n := v.n
	if r.Expected != nil {
		if n.replacing != nil || n.w.wouldSpreadCorruption(r.Expected, valuesOf(data)) {
			then(compare.Result{Outcome: compare.Dropped})
			return
		}
		n.replacing = &replacement{mem: valuesOf(data), written: func(errno int32) {
			n.replacing = nil
			if errno != 0 {
				n.w.Cover["the write of a repair fails"]++
				then(compare.Result{Outcome: compare.Dropped})
				return
			}
			then(compare.Result{Outcome: compare.Replaced})
		}}
	}
	incarnation := n.incarnation
	p := n.Command(replication.Command{Kind: replication.CmdCompare, Vol: int(v.num), Compare: &r})
	p.then = append(p.then, func(p *Pending) {
		seen := compare.Result{Outcome: compare.NoGoodDisk}
		if p.seen != nil {
			seen = *p.seen
		}
		if seen.Buf != 0 && n.incarnation == incarnation {
			copy(data, bytesOf(n.bufs[replication.BufID(seen.Buf)]))
			n.freeBuf(replication.BufID(seen.Buf))
		}
		n.w.Cover["look: "+outcomeNames[seen.Outcome]]++
		if seen.Outcome == compare.Replaced {
			return
		}
		if r.Expected != nil {
			n.replacing = nil
		}
		then(seen)
	})
}

var outcomeNames = [...]string{"seen", "replaced", "changed", "dropped", "no good disk", "unsupported", "not Primary", "out of range"}

// leastCopies is how many disks have to agree before one of them learns a checksum.
const leastCopies = 2

// scrub compares a range, and repairs each block as policy says.
func (v *Volume) scrub(r repair.Range, policy func(repair.Block) repair.Policy) *job {
	return v.withCopies(func(ctx context.Context, copies repair.Volume) {
		report, err := copies.Backfill(ctx, r, leastCopies)
		for _, b := range report.Blocks {
			if err == nil {
				_, err = copies.Repair(ctx, b, policy(b))
			}
		}
	})
}

// byEvidence is the policy of a daemon.
func byEvidence(repair.Block) repair.Policy {
	return repair.Policy{Save: func(repair.Change) error { return nil }}
}

func onlyUnreadable(repair.Block) repair.Policy { return repair.Policy{} }

// maxRepairs is how many bad sectors of a volume a node repairs at once.
const maxRepairs = 24

// repairBadSectors has a Primary repair what the disk cannot read, now and again later, as the daemons do by their notes.
func (v *Volume) repairBadSectors() {
	n, incarnation := v.n, v.n.incarnation
	if v.repairsInRun == incarnation+1 && n.w.sumDice == nil { // Only runs with checksums count on a prompt repair.
		return
	}
	v.repairsInRun = incarnation + 1
	v.repairLoops++
	loop, pause := v.repairLoops, int64(Second)
	var try func()
	try = func() {
		if n.incarnation != incarnation || n.Core == nil || v.repairLoops != loop {
			return
		}
		d, _ := v.status()
		if len(d.Unreadable) == 0 {
			v.repairsInRun = 0
			return
		}
		by := v
		if i := slices.IndexFunc(n.w.Nodes, func(o *Node) bool { return o.Core != nil && o.Core.Primary() }); i >= 0 {
			by = n.w.Nodes[i].volume(v.num)
		}
		by.repairs = slices.DeleteFunc(by.repairs, func(j *job) bool { return j.isDone || j.incarnation != by.n.incarnation })
		policy := onlyUnreadable
		if n.w.sumDice != nil {
			policy = byEvidence
		}
		for _, s := range d.Unreadable[:min(len(d.Unreadable), 8, maxRepairs-len(by.repairs))] {
			first, end := unit.Outward(s.From, s.End-s.From)
			by.repairs = append(by.repairs, by.scrub(repair.Range{Offset: first.Sector().Bytes(), Bytes: uint32((end - first).Sector().Bytes())}, policy))
		}
		pause = min(2*pause, 30*Second)
		n.w.after(pause, try)
	}
	n.w.after(n.w.rng.Between(1e5, 5e6), try)
}
