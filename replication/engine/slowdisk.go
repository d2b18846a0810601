package engine

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/unit"
)

// This file reports to the core what distinguishes a slow disk from a dead one: progress within a long operation, and
// read errors that come late. The core forgets a disk's bad sectors at the detach, so the volume saves them for a
// reattach.

const (
	// progressMattersAfter is the age in ns from which the parts of an operation are told to the core.
	progressMattersAfter = 100e6
	// maxSavedErrors keeps a disk whose whole queue has timed out from using up its error budget.
	maxSavedErrors = 32
)

// DiskProgress implements disk.Watcher.
func (v *volume) DiskProgress(id uint64) {
	e := v.e
	if x := &e.ios.all[id]; x.lost == nil && e.now-x.begun >= progressMattersAfter {
		e.event(replication.EvDiskProgress).Vol = v.vol
		e.step()
	}
}

// ReadFailed implements disk.Watcher.
func (v *volume) ReadFailed(id uint64, off, n uint64) {
	s := compare.Span{From: unit.SectorsOf(off), End: unit.SectorsOf(off + n)}
	switch x := &v.e.ios.all[id]; {
	case x.meta: // The read was for checksums.
	case x.lost != nil:
		v.saveError(s)
	case v.e.now-x.begun >= replication.SlowError:
		v.reportSlowError(s)
	}
}

func (v *volume) saveError(s compare.Span) {
	if len(v.savedErrors) < maxSavedErrors && !slices.Contains(v.savedErrors, s) {
		v.savedErrors = append(v.savedErrors, s)
	}
}

// saveListedErrors saves the bad ranges that the core has listed for a disk that is about to be left behind. It leaves
// room for the errors that are yet to come.
func (v *volume) saveListedErrors() {
	v.savedErrors = nil
	for _, d := range v.e.status().Devices {
		if d.Vol == int(v.vol) {
			v.savedErrors = slices.Clone(d.Unreadable[:min(len(d.Unreadable), maxSavedErrors/2)])
		}
	}
}

// reportSavedErrors gives the saved errors to the core after a reattach. If the reattach has failed, the core ignores
// them.
func (v *volume) reportSavedErrors() {
	for _, s := range v.savedErrors {
		v.reportSlowError(s)
	}
}

func (v *volume) reportSlowError(s compare.Span) {
	ev := v.e.event(replication.EvSlowReadError)
	ev.Vol, ev.Sector, ev.Bytes = v.vol, s.From, uint32((s.End - s.From).Bytes())
	v.e.step()
}
