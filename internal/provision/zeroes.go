package provision

import (
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/replication/disk"
)

// This file makes a new volume read as zeroes. All disks are zeroed at once, so they are equal without a first resync.
//
// A disk is zeroed before it gets its meta data, and those get a stamp of their own. So a later run knows which disks are zero.

// assumedSpeed is the bytes per second by which the plan estimates a disk that has to write its zeroes.
const assumedSpeed = 200e6

// zeroStamp is the stamp of meta data on a disk that was zeroed.
func (c choices) zeroStamp(node string) uint64 { return c.stamp("zeroes\x00" + node) }

// wantsZeroes reports whether the volume is new, and no data shall stay.
func (p *plan) wantsZeroes() bool {
	return p.spec.keeper() == nil && !slices.ContainsFunc(p.members, p.inUse)
}

// zeroes reports whether this run zeroes the disk of m.
func (p *plan) zeroes(m *member) bool {
	return m.Disk != nil && p.wantsZeroes() && !p.prepared(m)
}

// spareRoomOf returns the part of a disk that init does not zero, and that the volume does not use because another disk is smaller.
func (p *plan) spareRoomOf(m *member) spareRoom {
	if m.Disk == nil || p.zeroes(m) || p.offer(m) <= p.volumeSize() {
		return spareRoom{}
	}
	return spareRoom{From: p.volumeSize(), IsKept: m.node.Keep}
}

// endsAsZeroes reports whether all disks of a node are zero when the resource comes up.
func (p *plan) endsAsZeroes(m *member) bool {
	for i, same := range m.further {
		if !p.further[i].endsAsZeroes(same) {
			return false
		}
	}
	return p.zeroes(m) || m.Disk != nil && p.wantsZeroes() && m.carrier().Stamp == p.zeroStamp(m.Name)
}

// skipsResync reports whether there are several disks, and all of them are zero.
func (p *plan) skipsResync() bool {
	return p.spec.disks() > 1 && !slices.ContainsFunc(p.members, func(m *member) bool { return m.Disk != nil && !p.endsAsZeroes(m) })
}

// checkZeroes refuses a new volume that would show what the disk of its source holds.
func (p *plan) checkZeroes() error {
	source := p.source()
	if source == nil || !p.wantsZeroes() || p.endsAsZeroes(source) {
		return nil
	}
	return fmt.Errorf("an earlier run has prepared the disks without zeroing them. Repeat it with --keep-data, or run 'urbdadm destroy %s' first", p.spec.Resource)
}

// showZeroes says how long the zeroes take, if a disk has to write them.
func (p *plan) showZeroes(w io.Writer) {
	var slowest *member
	for _, part := range p.parts() {
		for _, m := range part.members {
			if part.zeroes(m) && !m.ZeroesAtOnce && (slowest == nil || m.Disk.Size > slowest.Disk.Size) {
				slowest = m
			}
		}
	}
	if slowest == nil {
		return
	}
	fmt.Fprint(w, slowZeroesText(slowest.node.Disk, slowest.Name, slowest.Disk.Size))
	if p.start == nil {
		fmt.Fprintf(w, " With --keep-data %s the volume can be used at once, and shows what that disk holds.", p.source().node.name())
	}
	fmt.Fprintln(w)
}

func slowZeroesText(disk, node string, bytes uint64) string {
	takes := max(time.Duration(float64(bytes)/assumedSpeed)*time.Second, time.Second)
	return fmt.Sprintf("%s of %s may have to write each of its zeroes. That takes %v at %.0f MB/s.", disk, node, takes, assumedSpeed/1e6)
}

// A preparation is a disk that is getting its meta data, and perhaps zeroes before them.
type preparation struct {
	*member
	request request
	left    uint64
	err     error
}

// prepareDisks has all disks do their zeroes side by side, a piece in each round, and then make their meta data. stepStart
// makes those of a first volume that needs no zeroes.
func (p *plan) prepareDisks(out io.Writer) error {
	var open []*preparation
	for _, part := range p.parts() {
		for _, m := range part.members {
			if part.zeroes(m) || part != p {
				open = append(open, &preparation{member: m, request: part.request(stepMeta, m)})
			}
		}
	}
	for reported := time.Now().Add(2*time.Second - reportPeriod); len(open) > 0; {
		var round sync.WaitGroup
		for _, d := range open {
			round.Go(func() {
				var r *reply
				if r, d.err = d.ask(d.request); d.err == nil {
					d.left = r.Left
				}
			})
		}
		round.Wait()
		var progress []string
		for _, d := range open {
			if d.err != nil {
				return d.err
			} else if d.left > 0 {
				progress = append(progress, fmt.Sprintf("%s on %s", prose.Size(d.left), d.Name))
			}
		}
		open = slices.DeleteFunc(open, func(d *preparation) bool { return d.left == 0 })
		if len(open) > 0 && time.Since(reported) > reportPeriod {
			reported = time.Now()
			fmt.Fprintf(out, "Left to zero: %s.\n", prose.List(progress, "and"))
		}
	}
	return nil
}

// getsZeroedDisks reports whether the agent is confined. Whoever confines an agent makes and enlarges its disk, with zeroes. A
// hole would take the room that it has set aside.
func (a *agent) getsZeroedDisks() bool { return a.only != nil }

// zeroAWhile zeroes the data disk for about a second, and returns the bytes that are left.
func (a *agent) zeroAWhile() (left uint64, err error) {
	if a.getsZeroedDisks() {
		return 0, nil
	}
	if a.blanker == nil {
		a.blanker = disk.NewBlanker(a.claimed.data.File, 0, a.claimed.data.size)
	}
	for began := time.Now(); ; {
		if left, err = a.blanker.Step(); err != nil || left == 0 || time.Since(began) > time.Second {
			return left, err
		}
	}
}
