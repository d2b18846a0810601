package scrub

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
)

// This file handles an administrator's commands to start and stop a scrub or a one-off job, such as --undo. They only
// change the record, the control.Scrubs that the nodes exchange. The responsible node then sees the change, and starts
// or ends the job.

// Begin starts a scrub or a one-off job. It resumes an unfinished scrub with the same options, unless anew is set. It
// changes nothing if such a scrub is running already.
func (k *Manager) Begin(o control.ScrubOptions, anew bool) error {
	view := k.res.View()
	k.followData(view)
	defer k.Wake()
	k.mu.Lock()
	defer k.mu.Unlock()
	all := k.shown(&view)
	if all.OneOff != nil && all.OneOff.State == control.ScrubRunning {
		return errors.New("an --undo, a --bring-back, a --give-up or a --keep of a range is running. Wait for its end, or end it with --stop")
	}
	if err := view.checkPrograms(); err != nil {
		return fmt.Errorf("%w. Upgrade that node, or compare two disks with 'urbdadm verify'", err)
	}
	if o.IsOneOff() {
		return k.beginOneOff(&view, all, o)
	}
	if err := view.checkDisks(); err != nil {
		return fmt.Errorf("a scrub needs all disks, and %w. 'urbdadm health' says what to do", err)
	}
	if o.Keep != nil && !slices.ContainsFunc(view.Volumes, func(v Volume) bool { return v.Disks&nodeSet(*o.Keep) != 0 }) {
		return fmt.Errorf("%s has no disk. Name a node with a disk behind --keep", view.name(*o.Keep))
	}
	last := all.Latest
	goesOn := last != nil && last.State != control.ScrubFinished && !anew && isSameJob(last.Options, o)
	switch {
	case last.IsActive() && !goesOn && (anew || overwrites(o)):
		return errors.New("another scrub is under way. Wait for its end, or end it with --stop")
	case last.IsActive() && view.reaches(view.runner(last)) && (last.Options.Many || !o.Many || !goesOn):
	case goesOn || last.IsActive():
		s := *last
		s.Order, s.Node, s.State, s.Why, s.Ended = s.Order+1, view.Self, control.ScrubRunning, "", 0
		s.Options.Many = s.Options.Many || goesOn && o.Many
		k.known.Latest = &s
	default:
		k.known.Latest = newScrub(all, o, view.Self)
		_, k.known.Latest.Total = view.measure(control.ScrubPosition{})
	}
	return nil
}

func isSameJob(a, b control.ScrubOptions) bool {
	return a.Repair == b.Repair && (a.Keep == nil) == (b.Keep == nil) && (a.Keep == nil || *a.Keep == *b.Keep)
}

// newScrub returns the next scrub or one-off job. Its ID is above those of both kinds, because it names the files of saved blocks.
func newScrub(all control.Scrubs, o control.ScrubOptions, node uint8) *control.Scrub {
	now := time.Now().Unix()
	s := &control.Scrub{ID: uint64(now), Node: node, Options: o, State: control.ScrubRunning, Begun: now, Saved: all.LastSaved()}
	for _, last := range []*control.Scrub{all.Latest, all.OneOff} {
		if last != nil {
			s.ID = max(s.ID, last.ID+1)
		}
	}
	return s
}

func (k *Manager) beginOneOff(view *View, all control.Scrubs, o control.ScrubOptions) error {
	primary, ok := view.onlyPrimary()
	switch {
	case !ok:
		return errors.New("this writes to the volume, so it needs exactly one Primary. Make one node Primary with 'urbdadm primary'")
	case (o.Undo != 0 || o.KeepPart != nil) && all.Latest.IsActive() && overwrites(all.Latest.Options):
		return errors.New("a repair is under way. End it with --stop first")
	}
	if p := o.GiveUp; p != nil {
		if v, ok := view.volumeAt(*p); !ok || v.Number != p.Volume {
			return fmt.Errorf("volume %d has no offset %d. Give the offset in bytes, as 'urbdadm health' prints it", p.Volume, p.Offset)
		}
	}
	if o.KeepPart != nil {
		if err := checkKeepPart(view, *o.KeepPart, primary); err != nil {
			return err
		}
	}
	k.known.OneOff = newScrub(all, o, primary)
	return nil
}

// Stop stops what is under way.
func (k *Manager) Stop() {
	defer k.Wake()
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, at := range []**control.Scrub{&k.known.OneOff, &k.known.Latest} {
		if (*at).IsActive() {
			s := **at
			s.Order, s.State, s.Why, s.Ended = s.Order+1, control.ScrubStopped, "an administrator has stopped it", time.Now().Unix()
			*at = &s
		}
	}
}
