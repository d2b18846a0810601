package slow

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// Options say what is measured, and for how long.
type Options struct {
	Run      *regexp.Regexp // Only cells whose slow/COLUMN/ROW matches are measured.
	Time     time.Duration  // How long a rate is measured.
	MostOps  int            // If it is not 0, that ends earlier: after so many ops for each that is under way at once.
	Unit     time.Duration  // How long a wait takes that is counted.
	Database string         // What MakeDatabase has written, if NeedsDatabase.
	Say      func(format string, args ...any)

	Profiled func(name string, load func() error) error // It runs the load of a rate under a profiler, and may be nil.
}

// A column is a profile. One that counts waits says only whether the disks have a cache.
type column struct {
	lab.Profile
	title  string
	counts bool
	scale  int // If it is not 0, the column has the rows that scale, at so many times their usual size.
}

var columns = []column{
	{Profile: lab.NVMe, title: "NVMe, 25 Gbit/s"},
	{Profile: lab.SSD, title: "SATA SSD, gigabit"},
	{Profile: lab.HDD, title: "spinning disks, gigabit"},
	{Name: "cache", title: "with a volatile cache", counts: true},
	{Name: "nocache", NoCache: true, title: "without", counts: true},
	{Name: "usual", title: fmt.Sprintf("%d GiB, %d files", usualGiB, usualFiles), scale: 1},
	{Name: "tenfold", title: "ten times that", scale: 10},
}

func (o *Options) wants(c column, r row) bool {
	return (!c.counts || r.counted) && (c.scale > 0) == r.scales && o.Run.MatchString("slow/"+c.Name+"/"+r.name)
}

func (o *Options) wantsRows(is func(row) bool) bool {
	return slices.ContainsFunc(columns, func(c column) bool {
		return slices.ContainsFunc(rows, func(r row) bool { return is(r) && o.wants(c, r) })
	})
}

// WantsAny reports whether Run matches a cell.
func (o *Options) WantsAny() bool { return o.wantsRows(func(row) bool { return true }) }

// NeedsDatabase reports whether pgbench is measured.
func (o *Options) NeedsDatabase() bool {
	return o.wantsRows(func(r row) bool { return r.name == "pgbench" })
}

// Part returns a regexp for those of the wanted cells that scale, or for the others. It is "" if there are none.
func (o *Options) Part(scales bool) string {
	var names []string
	for _, r := range rows {
		for _, c := range columns {
			if r.scales == scales && o.wants(c, r) {
				names = append(names, c.Name+"/"+r.name)
			}
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "slow/(" + strings.Join(names, "|") + ")$"
}

type run struct {
	Options
	ctx   context.Context
	cells Cells
}

// Run measures. All columns with the same kind of cache share their subjects.
func Run(ctx context.Context, o Options, stand Stand) (Cells, error) {
	r := &run{Options: o, ctx: ctx}
	for _, noCache := range []bool{true, false} {
		for _, nodes := range []int{2, 3} {
			var tasks []task
			for _, w := range commitsLast() {
				for _, c := range columns {
					if c.NoCache == noCache && w.cluster == (nodes == 3) && o.wants(c, w) {
						tasks = append(tasks, task{w, c})
					}
				}
			}
			if len(tasks) == 0 {
				continue
			}
			if err := stand(tasks[0].column.Instant(), nodes, func(all []*Subject) error { return r.measureAll(tasks, all) }); err != nil {
				return nil, err
			}
		}
	}
	return r.cells, nil
}

// commitsLast orders the rows. After commits urbd gives FUA to some more writes, and those would be all that a row measures.
func commitsLast() []row {
	commits := func(r row) bool { return r.flushes || r.run != nil }
	return slices.Concat(slices.DeleteFunc(slices.Clone(rows), commits), slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return !commits(r) }))
}

type task struct {
	row    row
	column column
}

func (r *run) measureAll(tasks []task, subjects []*Subject) error {
	memory, err := pages(streamBytes + blockBytes)
	if err != nil {
		return err
	}
	defer unix.Munmap(memory)
	rand.Read(memory)
	var players []*player
	for _, s := range subjects {
		players = append(players, &player{Subject: s, run: r, data: memory[:streamBytes], room: memory[streamBytes:]})
	}
	for _, t := range tasks {
		for _, p := range players {
			if t.column.counts && p.Name == Alone {
				continue
			}
			cell := &Cell{Row: t.row.name, Column: t.column.Name, Subject: p.Name}
			if err := errors.Join(r.ctx.Err(), p.measure(t, cell), p.Play(t.column.Instant())); err != nil {
				return fmt.Errorf("slow/%s/%s on %s: %w", cell.Column, cell.Row, p.Name, err)
			}
			r.Say("%s", cell)
			r.cells = append(r.cells, cell)
		}
	}
	return nil
}

func pages(n int) ([]byte, error) {
	return unix.Mmap(-1, 0, n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
}

// timer returns a function that is true as long as a measurement lasts.
func (r *run) timer(length time.Duration) (goOn func() bool) {
	end := time.Now().Add(length)
	return func() bool { return time.Now().Before(end) && r.ctx.Err() == nil }
}

func (p *player) measure(t task, cell *Cell) (err error) {
	if err := p.prepare(t.row); err != nil {
		return err
	}
	if t.row.protocolA && p.Protocol != nil {
		if err := p.Protocol("A"); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, p.Protocol("C")) }()
	}
	if t.column.counts {
		return p.countWaits(t, cell)
	}
	p.scale = t.column.scale
	measured := func(load func() (float64, error)) error { return p.measureRate(t, cell, load) }
	if t.row.run != nil {
		return t.row.run(p, measured)
	}
	if err := p.warmUp(t); err != nil {
		return err
	}
	return measured(func() (float64, error) {
		goOn := p.run.timer(p.run.Time)
		times, err := p.repeat(t.row, func(done int) bool {
			if t.row.ops > 0 {
				return done < t.row.ops && p.run.ctx.Err() == nil
			}
			return done == 0 || goOn() && (p.run.MostOps == 0 || done < p.run.MostOps*max(t.row.depth, 1))
		})
		if err != nil {
			return 0, err
		}
		cell.Longest = slices.Max(times) / time.Duration(t.slowdown())
		return float64(len(times)), nil
	})
}

// habitOps is how many ops a subject gets to adapt to the load, before any is measured.
const habitOps = 6

// warmUp does those for a row that commits, and as many to forget the hardware of the last column. The others
// are the same from their first op on.
func (p *player) warmUp(t task) error {
	if !t.row.flushes {
		return nil
	}
	if err := p.Play(t.column.Profile); err != nil {
		return err
	}
	_, err := p.repeat(t.row, func(done int) bool { return done < 2*habitOps })
	return err
}

func (t task) slowdown() int { return max(t.column.Slowdown, t.row.slowdown, 1) }

// prepare brings the activity log into its usual state: it has the hot extents, and a miss has to evict another one.
func (p *player) prepare(r row) error {
	if r.outside && p.misses.Load() == 0 && p.Name != Alone {
		if _, err := p.repeat(row{op: (*player).miss, depth: 64}, func(done int) bool { return done < LogExtents }); err != nil {
			return err
		}
	}
	for extent := range int64(hotExtents) {
		if err := p.Volume.Write((firstHot+extent)*extentBytes, p.data[:blockBytes], false); err != nil {
			return err
		}
	}
	return p.Volume.Flush()
}

// repeat does a row's op as long as goOn says, and returns the time that each took.
func (p *player) repeat(r row, goOn func(done int) bool) (times []time.Duration, err error) {
	var others, workers errgroup.Group
	var ended atomic.Bool
	for range r.beside {
		others.Go(func() (err error) {
			for err == nil && !ended.Load() {
				err = p.write()
			}
			return err
		})
	}
	var mu sync.Mutex
	for range max(r.depth, 1) {
		workers.Go(func() (err error) {
			mu.Lock()
			defer mu.Unlock()
			for err == nil && goOn(len(times)) {
				mu.Unlock()
				began := time.Now()
				err = r.op(p)
				mu.Lock()
				p.lastEnd = time.Now()
				times = append(times, p.lastEnd.Sub(began))
			}
			return err
		})
	}
	err = workers.Wait()
	ended.Store(true)
	return times, errors.Join(err, others.Wait())
}

// measureRate plays the column's profile while load runs.
func (p *player) measureRate(t task, cell *Cell, load func() (ops float64, err error)) error {
	profile := t.column.Profile
	profile.Slowdown = t.slowdown()
	before, err := p.traffic()
	if err := errors.Join(err, p.Play(profile)); err != nil {
		return err
	}
	timed := func() (err error) {
		began := time.Now()
		p.ownRate, p.lastEnd = 0, time.Time{}
		cell.Ops, err = load()
		if p.lastEnd.IsZero() {
			p.lastEnd = time.Now()
		}
		cell.Rate = cmp.Or(p.ownRate, cell.Ops/p.lastEnd.Sub(began).Seconds()) * float64(profile.Slowdown)
		return err
	}
	if p.run.Profiled == nil {
		err = timed()
	} else {
		err = p.run.Profiled(cell.Column+"-"+cell.Row+"-"+p.Name, timed)
	}
	if err := errors.Join(err, p.Play(profile.Instant())); err != nil {
		return err
	}
	for {
		after, err := p.traffic()
		cell.Traffic = after.since(before)
		isBehind := t.row.protocolA && len(p.Disks) > 1 && cell.Peer.BytesWritten < int64(cell.Ops)*blockBytes
		if err := errors.Join(err, p.run.ctx.Err()); err != nil || !isBehind {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func (p *player) traffic() (t Traffic, err error) {
	t.Primary, err = p.Disks[0].Counts()
	if err != nil || len(p.Disks) == 1 {
		return t, err
	}
	if t.Peer, err = p.Disks[1].Counts(); err != nil {
		return t, err
	}
	t.Sent, err = p.Sent()
	return t, err
}

// countWaits measures an op in units, where only disks take time, where only links do, and where both do.
func (p *player) countWaits(t task, cell *Cell) error {
	const counted, taken = 7, 2 // The third fastest op is neither lucky nor held up by the machine.
	first := 0
	if t.row.flushes {
		first = habitOps
	}
	unit := p.run.Unit
	disk := fault.Speed{Access: unit, Flush: unit}
	cell.Waits = new(Waits)
	for _, x := range []struct {
		waits   *float64
		profile lab.Profile
	}{
		{&cell.Waits.Disk, lab.Profile{Disk: disk}},
		{&cell.Waits.Link, lab.Profile{RoundTrip: unit}},
		{&cell.Waits.All, lab.Profile{Disk: disk, RoundTrip: unit}},
	} {
		if err := p.Play(x.profile); err != nil {
			return err
		}
		times, err := p.repeat(t.row, func(done int) bool { return done < first+counted })
		if err != nil {
			return err
		}
		*x.waits = float64(slices.Sorted(slices.Values(times[first:]))[taken]) / float64(unit)
	}
	return nil
}
