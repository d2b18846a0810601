package create

import (
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/protocol"
)

// This file makes a new volume read as zeroes. All disks are zeroed in parallel, so they are equal without a first
// resync. A disk is zeroed before it gets its meta data, and those then get a special stamp (device UUID). So a
// repeated command knows which disks are zero already.

// wantsZeroes reports whether the volume is new, and no data shall stay.
func (p *plan) wantsZeroes() bool {
	return p.spec.KeptNode() == nil && !slices.ContainsFunc(p.members, p.inUse)
}

// zeroes reports whether this run zeroes the disk of m.
func (p *plan) zeroes(m *member) bool {
	return m.Disk != nil && p.wantsZeroes() && !p.prepared(m)
}

// spareRoomOf returns the part of a disk that init does not zero, and that the volume does not use because another disk is smaller.
func (p *plan) spareRoomOf(m *member) protocol.SpareRoom {
	if m.Disk == nil || p.zeroes(m) || p.capacity(m) <= p.volumeSize() {
		return protocol.SpareRoom{}
	}
	return protocol.SpareRoom{From: p.volumeSize(), IsKept: m.node.Keep}
}

// endsAsZeroes reports whether all disks of a node are zero when the resource comes up.
func (p *plan) endsAsZeroes(m *member) bool {
	for i, same := range m.extraVolumes {
		if !p.extraVolumes[i].endsAsZeroes(same) {
			return false
		}
	}
	return p.zeroes(m) || m.Disk != nil && p.wantsZeroes() && m.MetaDevice().Stamp == p.zeroStamp(m.Name)
}

// skipsResync reports whether there are several disks, and all of them are zero.
func (p *plan) skipsResync() bool {
	return p.spec.Disks() > 1 && !slices.ContainsFunc(p.members, func(m *member) bool { return m.Disk != nil && !p.endsAsZeroes(m) })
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
	fmt.Fprint(w, provision.SlowZeroesText(slowest.node.Disk, slowest.Name, slowest.Disk.Size))
	if p.restore == nil {
		fmt.Fprintf(w, " With --keep-data %s the volume can be used at once, and shows what that disk holds.", p.source().node.Name())
	}
	fmt.Fprintln(w)
}

// A preparation is a disk that is getting its meta data, and perhaps zeroes before them.
type preparation struct {
	*member
	request protocol.Request
	left    uint64
	err     error
}

// prepareDisks zeroes all disks in parallel, a chunk per round, and then creates their meta data. StepStart creates
// those of a first volume that needs no zeroes.
func (p *plan) prepareDisks(out io.Writer) error {
	var open []*preparation
	for _, part := range p.parts() {
		for _, m := range part.members {
			if part.zeroes(m) || part != p {
				open = append(open, &preparation{member: m, request: part.request(protocol.StepMeta, m)})
			}
		}
	}
	for reported := time.Now().Add(2*time.Second - provision.ReportPeriod); len(open) > 0; {
		var round sync.WaitGroup
		for _, d := range open {
			round.Go(func() {
				var r *protocol.Reply
				r, d.err = d.ask(d.request)
				if d.err == nil {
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
		if len(open) > 0 && time.Since(reported) > provision.ReportPeriod {
			reported = time.Now()
			fmt.Fprintf(out, "Left to zero: %s.\n", prose.List(progress, "and"))
		}
	}
	return nil
}
