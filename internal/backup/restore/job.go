package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/cli/terminal"
)

// This file has the steps of a restore. Before anything is overwritten, the job pins the backup against pruning,
// verifies it, and has the target store a record that a restore is unfinished. While that record exists, applications
// cannot use a resource's half-written volumes, and repeating the command continues with the same backup.

// A Target is a resource, a disk or a file, together with the record of an unfinished restore to it.
type Target interface {
	// Last returns that record.
	Last() control.Restore
	// Remember replaces the record, and returns when that is durable.
	Remember(context.Context, control.Restore) error
	// Open returns a VolumeTarget for each volume, and changes nothing.
	Open(context.Context, []model.Volume) ([]VolumeTarget, error)
	// IsInPlace reports whether the first write destroys the target's old content.
	IsInPlace() bool
}

// A Job is one run of a restore. Its steps are Choose, Open and Write, and Close follows in any case.
type Job struct {
	Destination backup.Destination
	Selector    string // It selects the backup. If empty, the job takes that of an unfinished restore, or else the newest.
	Volume      *int   // If it is not nil, only this volume is restored.

	To     Target
	Name   string // The target's name, for messages.
	Node   string // The name of this machine.
	Holder string // The backup is pinned under this name until the end. If empty, nothing is written to the destination.

	IsChecked bool // The caller has just checked the backup.
	IsFull    bool // Every block is written, and the target is not read.
	// Undo, unless it is empty, names a backup of the Resource that was made after Open, for undoing a rollback. Write
	// overwrites nothing that this backup cannot bring back.
	Undo string

	Progress func(step string, done, total int64)
	Stderr   io.Writer

	// Choose sets these.
	Backup  model.Backup
	Volumes []model.Volume

	// The bytes that Write has stored. Holes counts those that it has zeroed without a comparison, and Written the
	// others.
	Written, Holes int64

	isPinned    bool // PinEarly has pinned the backup, and Write has not taken that pin over.
	from        backup.Reader
	targets     []VolumeTarget
	differences []*differences // There is one for each target, unless every block is written.
}

// Choose opens the backup, unless the target is known to be unable to record the restore.
func (j *Job) Choose(ctx context.Context) (err error) {
	if r, isResource := j.To.(*Resource); isResource {
		if err := r.checkFolders(ctx); err != nil {
			return err
		}
	}
	last, word := j.To.Last(), j.Selector
	goesOn := word == "" && last.Backup != "" && last.IsUnfinished()
	if goesOn {
		word = last.Backup
	}
	if j.from, err = j.Destination.Open(ctx, word, j.Stderr); err != nil {
		j.from = nil
		if goesOn {
			return fmt.Errorf("%w.\nAn unfinished restore to %s has begun with that backup, from %s. Name that folder, or choose another backup with --state", err, j.Name, last.Destination)
		}
		return err
	}
	j.Backup = j.from.Backup()
	j.Volumes = j.Backup.Volumes
	if j.Volume != nil {
		if j.Backup.Volume(*j.Volume) == nil {
			return fmt.Errorf("the backup %s has no volume %d: 'urbdadm backup --list' shows the volumes", j.Backup.Name(), *j.Volume)
		}
		j.Volumes = []model.Volume{*j.Backup.Volume(*j.Volume)}
	}
	if left := j.leftOf(last); len(left) > 0 && last.Backup != j.Backup.Name() {
		return fmt.Errorf("volume %d of %s has only a part of the backup %s, and this command would not write it. Finish that restore first, or run 'urbdadm restore --give-up %[2]s'",
			left[0], j.Name, last.Backup)
	}
	if goesOn {
		fmt.Fprintf(j.Stderr, "The restore of the backup %s to %s has not ended, so this one takes the same backup.\n", last.Backup, j.Name)
	}
	return nil
}

// leftOf returns the volumes of an unfinished restore that this job does not write. A file or a disk has only one.
func (j *Job) leftOf(last control.Restore) []int {
	if _, isPath := j.To.(*Path); isPath {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(last.Volumes), func(number int) bool {
		return slices.ContainsFunc(j.Volumes, func(v model.Volume) bool { return v.Number == number })
	})
}

// What describes what the job restores, for messages.
func (j *Job) What() string {
	text := fmt.Sprintf("the backup %s of %s", j.Backup.Name(), j.Backup.Resource)
	if len(j.Volumes) < len(j.Backup.Volumes) {
		return fmt.Sprintf("volume %d of %s", j.Volumes[0].Number, text)
	}
	return text
}

// PinEarly pins the backup before Write does, for a caller that takes long to get there. A folder needs no such pin,
// because it prunes no backup that is open, and neither does a snapshot. Close removes the pin, unless Write has been
// called.
func (j *Job) PinEarly(ctx context.Context) error {
	last := j.To.Last()
	isPinnedByLast := last.IsUnfinished() && last.Backup == j.Backup.Name()
	if j.Destination.Restic == "" || len(j.Backup.Snapshots()) > 0 || isPinnedByLast {
		return nil
	}
	_, err := j.Destination.Pin(ctx, j.Backup.Name(), j.Holder, j.Stderr)
	j.isPinned = err == nil
	return err
}

// Open opens the target.
func (j *Job) Open(ctx context.Context) (err error) {
	j.targets, err = j.To.Open(ctx, j.Volumes)
	return err
}

// Close closes the backup and the target.
func (j *Job) Close() {
	closeAll(j.targets)
	if j.from != nil {
		j.from.Close()
	}
	if j.isPinned {
		ctx, cancel := cleanupContext(context.Background())
		defer cancel()
		if err := j.Destination.Unpin(ctx, j.Backup.Name(), j.Holder, j.Stderr); err != nil {
			j.warnOfPin(j.beginning(control.Restore{}), err)
		}
	}
	j.targets, j.from, j.isPinned = nil, nil, false
}

func closeAll(targets []VolumeTarget) {
	for _, t := range targets {
		t.Close()
	}
}

// beginning returns the record that says that this job has begun. before is the target's previous record.
func (j *Job) beginning(before control.Restore) control.Restore {
	r := control.Restore{Volumes: j.leftOf(before), Node: j.Node, Destination: absolute(j.Destination), Backup: j.Backup.Name(), IsPart: j.Volume != nil, IsDestinationReadOnly: j.Holder == ""}
	for _, v := range j.Volumes {
		r.Volumes = append(r.Volumes, v.Number)
	}
	return r
}

// Announce records the restore as unfinished already before Open. It is for a resource that has no data yet.
func (j *Job) Announce(ctx context.Context) error {
	return j.To.Remember(ctx, j.beginning(j.To.Last()))
}

// Write pins the backup, verifies it before anything is overwritten in place, and writes it.
func (j *Job) Write(ctx context.Context) error {
	defer debug.SetGCPercent(debug.SetGCPercent(25)) // As in a backup, nearly all memory is buffers without pointers.
	if err := j.checkUndo(ctx); err != nil {
		return fmt.Errorf("%w. Nothing was changed", err)
	}
	before := j.To.Last()
	if before.IsUnfinished() && before.Backup == j.Backup.Name() && before.IsDestinationReadOnly { // This job finishes an "init --from".
		j.Holder = ""
	}
	begun := j.beginning(before)
	begun.PinName = j.pin(ctx, before)
	left := begun
	left.Volumes = j.leftOf(before)
	if err := j.begin(ctx, begun); err != nil {
		return j.withdraw(ctx, before, begun, err)
	}
	for i, v := range j.Volumes {
		step := fmt.Sprintf("restoring volume %d", v.Number)
		switch err := j.writeVolume(ctx, i, j.progressOf(step)); {
		case err == nil:
		case !j.To.IsInPlace() && errors.Is(err, backup.ErrDamaged): // No repetition would end this restore.
			return j.withdraw(ctx, before, begun, fmt.Errorf("%s: %w", step, err))
		default:
			j.suspect(ctx, err)
			j.warnOfRest(begun)
			return fmt.Errorf("%s: %w", step, err)
		}
	}
	closeAll(j.targets) // A service may mount the volumes as soon as the restore has ended.
	j.targets = nil
	ctx, cancel := cleanupContext(ctx)
	defer cancel()
	if err := j.To.Remember(ctx, left); err != nil {
		return fmt.Errorf("the backup is written, but the restore still counts as unfinished: %w", err)
	}
	if !left.IsUnfinished() {
		j.unpin(ctx, begun, before)
	}
	return nil
}

func (j *Job) progressOf(step string) model.Progress {
	return func(done, total int64) { j.Progress(step, done, total) }
}

func (j *Job) writeVolume(ctx context.Context, i int, progress model.Progress) error {
	if j.differences == nil {
		j.Written += j.Volumes[i].Size
		return Volume(ctx, j.from, j.Volumes[i], j.targets[i], progress)
	}
	d := j.differences[i]
	written, err := d.write(ctx, j.targets[i], progress)
	holes := min(d.holes, written) // The write may have failed before them.
	j.Written, j.Holes = j.Written+written-holes, j.Holes+holes
	return err
}

// begin records the restore, and verifies all that is going to be written.
func (j *Job) begin(ctx context.Context, begun control.Restore) error {
	if !j.mayLeaveOut(ctx) {
		if err := j.check(ctx); err != nil {
			return err
		}
		return j.To.Remember(ctx, begun)
	}
	if j.Undo == "" { // The record comes first. It keeps new clients away, whose writes the comparison might miss.
		if err := j.To.Remember(ctx, begun); err != nil {
			return err
		}
		return j.compare(ctx, "")
	}
	// The two backups tell the differences while the resource is still open to all, so an interrupt leaves it as it was.
	if err := j.compare(ctx, j.Undo); err != nil {
		return err
	}
	if err := j.To.Remember(ctx, begun); err != nil {
		return err
	}
	return j.To.(*Resource).checkUnused(j.Undo)
}

// compare finds the differences of all volumes. base is as for backup.Reader.Differences.
func (j *Job) compare(ctx context.Context, base string) error {
	for i, v := range j.Volumes {
		d, err := findDifferences(ctx, j.from, v, j.targets[i].(readableTarget), base, j.progressOf)
		if err != nil {
			return fmt.Errorf("%s: %w", j.Destination, err)
		}
		j.differences = append(j.differences, d)
	}
	return nil
}

// checkUndo verifies the blocks of Undo that are going to be overwritten. Most of them were stored by earlier backups,
// and the target may have the last good copy.
func (j *Job) checkUndo(ctx context.Context) error {
	if j.Undo == "" {
		return nil
	}
	// The backup before, this check and the restore each have their buffers, which would otherwise add up.
	debug.FreeOSMemory()
	defer debug.FreeOSMemory()
	undo, err := j.Destination.Open(ctx, j.Undo, j.Stderr)
	if err != nil {
		return err
	}
	defer undo.Close()
	progress := j.progressOf("checking " + j.Undo)
	for _, v := range j.Volumes {
		d := &differences{from: undo, volume: v}
		if err = undo.Differences(ctx, v.Number, nil, j.Selector, d.add, progress); err == nil {
			err = d.check(ctx, progress)
		}
		if err != nil {
			break
		}
	}
	if errors.Is(err, backup.ErrDamaged) {
		_ = j.Destination.MarkSuspect(ctx, j.Undo, j.Stderr) // The user hears of the damage in any case.
	}
	if err != nil {
		return fmt.Errorf("%s would not bring the present data back: %s: %w", j.Undo, j.Destination, err)
	}
	return nil
}

// mayLeaveOut reports whether the blocks that the target already has can be skipped.
func (j *Job) mayLeaveOut(ctx context.Context) bool {
	r, isResource := j.To.(*Resource)
	if !isResource || j.IsFull {
		return false
	}
	if j.Undo != "" || r.sharesHistoryWith(&j.Backup) {
		return true
	}
	l, _ := j.Destination.List(ctx, j.Stderr) // A disk remembers only a few generations, and the destination has followed them all.
	return len(l.Backups) > 0 && r.sharesHistoryWith(&l.Backups[len(l.Backups)-1])
}

func (j *Job) check(ctx context.Context) error {
	if j.To.IsInPlace() && !j.IsChecked {
		if err := j.from.Check(ctx, j.progressOf("checking")); err != nil {
			return fmt.Errorf("%s: %w", j.Destination, err)
		}
	}
	return nil
}

// withdraw ends a job that has overwritten nothing, and puts the target's previous record back.
func (j *Job) withdraw(ctx context.Context, before, begun control.Restore, why error) error {
	j.suspect(ctx, why)
	isInterrupted := ctx.Err() != nil
	ctx, cancel := cleanupContext(ctx)
	defer cancel()
	if now := j.To.Last(); now.Backup != before.Backup || !slices.Equal(now.Volumes, before.Volumes) {
		if err := j.To.Remember(ctx, before); err != nil {
			return errors.Join(why, err)
		}
	}
	switch isStillNeeded := before.IsUnfinished() && before.Backup == begun.Backup; {
	case isStillNeeded || begun.PinName == "":
	case isInterrupted:
		j.warn("The backup %s stays pinned, so that you can repeat the command with --state %d. 'urbdadm backup --unpin %[2]d %s' ends that.", begun.Backup, j.Backup.Number, j.Destination)
	default:
		if err := j.Destination.Unpin(ctx, begun.Backup, begun.PinName, j.Stderr); err != nil {
			j.warnOfPin(begun, err)
		}
	}
	return fmt.Errorf("%w. Nothing was changed", why)
}

// cleanupContext returns a context for the cleanup, which also runs after an interrupt.
func cleanupContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), 2*time.Minute)
}

// pin pins the backup and returns the holder, or "" if that fails. A read-only destination must not stop a restore.
func (j *Job) pin(ctx context.Context, before control.Restore) string {
	if j.Holder == "" || j.isPinned {
		j.isPinned = false
		return j.Holder
	}
	holder := j.Holder
	if before.IsUnfinished() && before.Backup == j.Backup.Name() {
		holder = cmp.Or(before.PinName, holder)
	}
	if _, err := j.Destination.Pin(ctx, j.Backup.Name(), holder, j.Stderr); err != nil && ctx.Err() == nil {
		j.warn("The backup is protected from pruning only while this command runs, because it could not be pinned: %v.", err)
		return ""
	}
	return holder
}

// unpin removes the pin of this restore, that of the restore which it has replaced, and those that interrupted checks
// have left.
func (j *Job) unpin(ctx context.Context, ended, replaced control.Restore) {
	if j.Holder == "" {
		return
	}
	listing, err := j.Destination.List(ctx, j.Stderr)
	for _, s := range listing.Backups {
		for _, holder := range s.Pins {
			isReplaced := replaced.IsUnfinished() && s.Name() == replaced.Backup && holder == replaced.PinName
			if isReplaced || holder == j.Holder || s.Name() == ended.Backup && holder == ended.PinName {
				err = errors.Join(err, j.Destination.Unpin(ctx, s.Name(), holder, j.Stderr))
			}
		}
	}
	if err != nil && ended.PinName != "" {
		j.warnOfPin(ended, err)
	}
	if replaced.IsUnfinished() && !slices.ContainsFunc(listing.Backups, func(s model.Backup) bool { return s.Name() == replaced.Backup }) {
		j.unpinElsewhere(ctx, replaced)
	}
}

// unpinElsewhere removes a pin at the destination that the record names.
func (j *Job) unpinElsewhere(ctx context.Context, r control.Restore) {
	if r.PinName == "" {
		return
	}
	destination, err := backup.ParseDestination(r.Destination)
	if err == nil {
		err = destination.Unpin(ctx, r.Backup, r.PinName, j.Stderr)
	}
	if err != nil && destination.IsLocalFolder() && r.Node != j.Node { // The folder is not one that the nodes share.
		destination.Host = r.Node
		err = destination.Unpin(ctx, r.Backup, r.PinName, j.Stderr)
	}
	if err != nil {
		j.warnOfPin(r, err)
	}
}

// GiveUp deletes the record of an unfinished restore, so that the target counts as consistent. It needs neither
// Destination nor Choose.
func (j *Job) GiveUp(ctx context.Context) error {
	last := j.To.Last()
	if err := j.To.Remember(ctx, control.Restore{}); err != nil {
		return err
	}
	j.unpinElsewhere(ctx, last)
	return nil
}

// suspect records at the destination that the backup was found corrupt.
func (j *Job) suspect(ctx context.Context, why error) {
	if j.Holder != "" && errors.Is(why, backup.ErrDamaged) {
		_ = j.Destination.MarkSuspect(ctx, j.Backup.Name(), j.Stderr) // The user hears of the damage in any case.
	}
}

func (j *Job) warnOfRest(begun control.Restore) {
	next := fmt.Sprintf("Repeat the command, which goes on with the backup %s, or run 'urbdadm restore --give-up %s'.", begun.Backup, j.Name)
	if j.Undo != "" {
		next = fmt.Sprintf("Repeat the command, or bring the earlier data back with 'urbdadm rollback %s %s'.", j.Name, j.Undo)
	}
	if j.To.IsInPlace() {
		j.warn("%s has only a part of the backup. Do not use it before a restore has run to its end. %s", j.Name, next)
	} else {
		j.warn("%s is as it was. %s", j.Name, next)
	}
}

func (j *Job) warnOfPin(r control.Restore, err error) {
	j.warn("The backup may still be pinned: %v. 'urbdadm backup --unpin %s %s' on %s ends that.", err, r.Backup, r.Destination, r.Node)
}

func (j *Job) warn(format string, args ...any) {
	j.Progress("", 0, 0)
	terminal.Labelled(j.Stderr, "warning", fmt.Sprintf(format, args...))
}

// absolute returns a destination with an absolute path, so that other commands find it. The daemons exchange the record
// in a message of limited size, so a very long name is cut.
func absolute(p backup.Destination) string {
	if whole, err := filepath.Abs(p.Path); err == nil && p.IsLocalFolder() {
		p.Path = whole
	}
	return fmt.Sprintf("%.400s", strings.ToValidUTF8(p.String(), "?"))
}

// HolderFor returns the name under which a node pins a backup while it restores it to a target.
func HolderFor(target, node string) string {
	plain := func(text string) string {
		return fmt.Sprintf("%.56s", strings.Map(func(r rune) rune {
			if r == '.' || r == '-' || '0' <= r && r <= '9' || 'A' <= r && r <= 'Z' || 'a' <= r && r <= 'z' {
				return r
			}
			return '_'
		}, text))
	}
	return "restore-" + plain(target) + "@" + plain(node)
}
