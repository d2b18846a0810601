package scrub

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/gossip"
	"github.com/urbd/urbd/internal/statefile"
)

// This file has the Manager of one resource's scrubs on one node. The record (control.Scrubs) has the latest scrub, the
// last complete one, and the last one-off job, such as --undo. The managers send each other the record in notes, and
// each stores it in a file. Each step merges the news, and starts or ends this node's job to match the record. A stamp
// identifies a disk, so that a stored record applies only to the same data.

// storeEvery is how often mere progress is written to the file.
const storeEvery = 10 * time.Second

// Manager keeps the record of a resource's scrubs, and runs those for which this node is responsible.
type Manager struct {
	*gossip.Manager[Note, control.Scrubs]
	res  Resource
	log  zerolog.Logger
	many uint64 // It is manyBlocks, except in tests.

	autoRepairs autoRepairs
	faults      faultCounters
	backfill    backfillState

	pieces   chan Piece  // What a peer has sent of a saved block.
	isGiving atomic.Bool // A saved block is being read for a peer.

	// These belong to Run.
	job      *job
	storedAt time.Time
	storedAs fileRecord

	mu   sync.Mutex // It is held only for moments, because an engine's thread takes it.
	view View
	// The record that counts now.
	known    control.Scrubs
	stamps   gossip.Stamps            // The disks that known belongs to.
	shelved  fileRecord               // A record that counts again when one of its disks is attached.
	isLoaded bool                     // The file has been read.
	early    map[uint8]*control.Scrub // A peer's complete scrub that has arrived before the latest scrub that it belongs to.
}

// NewManager returns a manager that does nothing until Run is called.
func NewManager(res Resource, home *statefile.Home, turn BackfillLock, log zerolog.Logger) *Manager {
	k := &Manager{res: res, log: log, many: manyBlocks, autoRepairs: newAutoRepairs(), faults: faultCounters{home: home, log: log, volumes: map[uint32]diskFaults{}},
		backfill: backfillState{turn: turn, pacer: &pacer{latencies: res.Latencies}, backfillers: map[uint32]*backfiller{}},
		pieces:   make(chan Piece, mostPieces), stamps: gossip.Stamps{}, early: map[uint8]*control.Scrub{}}
	k.Manager = gossip.New[Note, control.Scrubs](gossip.Record[Note]{Name: "the record of the scrubs", Home: home, Row: statefile.ScrubRecord,
		Log: log, Lock: &k.mu, Send: res.Send, Step: k.step, Load: func(read func(any) error) {
			k.shelve(loadRecord(read, home, log))
			k.faults.load()
		}})
	return k
}

// Take takes a peer's note. It does not block.
func (k *Manager) Take(from uint8, n Note) {
	k.takeBlockNote(from, n)
	k.takeRepairNote(n)
	k.mu.Lock()
	n.Scrubs = withoutInvalid(n.Scrubs)
	merge(&k.known, control.Scrubs{Since: n.Since, Latest: n.Latest, OneOff: n.OneOff})
	// A complete scrub comes in a note of its own. It waits in early until this node knows a latest scrub that is not
	// older.
	theirs := control.Scrubs{Complete: cmp.Or(n.Complete, k.early[from]), Latest: k.known.Latest}
	delete(k.early, from)
	if isStray(theirs.Complete, theirs.Latest) {
		k.early[from] = theirs.Complete
	}
	merge(&k.known, withoutStrayComplete(theirs))
	if has := k.Heard(from, n.IsHello); has != nil {
		merge(has, n.Scrubs)
	}
	k.mu.Unlock()
	k.Wake()
}

// Scrubs returns the record. A scrub that nobody in reach runs is shown as waiting.
func (k *Manager) Scrubs() control.Scrubs {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.shown(&k.view)
}

// shown returns the record as Scrubs reports it. The caller holds k.mu.
func (k *Manager) shown(view *View) control.Scrubs {
	all := k.known
	if view.Connected == 0 && len(view.stamps()) == 0 {
		merge(&all, k.shelved.Scrubs)
	}
	for _, slot := range []slot{slotOneOff, slotLatest} {
		s := *slot.in(&all)
		if !s.IsActive() {
			continue
		}
		waiting := *s
		waiting.State = control.ScrubWaiting
		if err := view.checkDisks(); err != nil && slot == slotLatest {
			waiting.Why = err.Error()
		} else if !view.reaches(view.runner(s)) {
			waiting.Why = view.name(s.Node) + ", which has run it, is not connected"
		} else {
			continue
		}
		*slot.in(&all) = &waiting
	}
	return all
}

// Run does the manager's work until ctx ends. It begins with the first Wake.
func (k *Manager) Run(ctx context.Context) {
	k.Manager.Run(ctx)
	k.endJob()
	k.backfill.tasks.Wait()
	k.storeRecord(true)
	k.Close()
	k.faults.close(k.Loaded())
}

func (k *Manager) step(ctx context.Context) {
	view := k.res.View()
	k.followData(view)
	k.steer(ctx, &view)
	k.steerBackfill(ctx, &view)
	for able := view.Capable; able != 0; able &= able - 1 {
		k.Tell(ctx, first(able), func(has *control.Scrubs, isHello bool) []Note { return k.notesFor(has, isHello, view.Self) })
	}
	k.storeRecord(false)
}

// shelve keeps what the file has until one of its disks is attached.
func (k *Manager) shelve(record fileRecord) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.shelved, k.isLoaded = fileRecord{Stamps: record.Stamps}, true
	merge(&k.shelved.Scrubs, record.Scrubs)
}

// followData shelves the record while this node has neither a disk nor a peer, and takes it back when one of its disks
// is attached. A node must not carry its record over to new data of the same name.
func (k *Manager) followData(view View) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.view = view
	stamps := view.stamps()
	if len(stamps) == 0 && view.Connected == 0 {
		if k.known.Since != 0 {
			k.shelved = fileRecord{Stamps: k.stamps, Scrubs: k.known}
			k.known, k.stamps = control.Scrubs{}, gossip.Stamps{}
		}
		return
	}
	if k.shelved.Stamps.Overlap(stamps) {
		merge(&k.known, k.shelved.Scrubs)
		maps.Copy(k.stamps, k.shelved.Stamps)
		k.shelved = fileRecord{}
	}
	maps.Copy(k.stamps, stamps)
	if len(stamps) > 0 && k.known.Since == 0 {
		k.known.Since = time.Now().Unix()
	}
}

// storeRecord writes the record if it has changed, or its last write has failed. Mere progress waits for storeEvery, unless isLast.
func (k *Manager) storeRecord(isLast bool) {
	k.mu.Lock()
	record := fileRecord{Version: recordVersion, Stamps: maps.Clone(k.stamps), Scrubs: k.known}
	// A file that has not been compared with our disks yet must stay.
	mayStore := k.isLoaded && record.Since != 0 && !k.shelved.Stamps.Overlap(k.stamps) && (len(k.stamps) > 0 || len(k.shelved.Stamps) == 0 || record.Latest != nil)
	k.mu.Unlock()
	old := k.storedAs
	isSame := !k.IsUnstored() && maps.Equal(old.Stamps, record.Stamps) && old.Since == record.Since && old.Complete == record.Complete && old.OneOff == record.OneOff
	isProgress := isSameRun(old.Latest, record.Latest) && record.Latest.State == control.ScrubRunning && old.Latest.Saved == record.Latest.Saved
	if !mayStore || isSame && (old.Latest == record.Latest || isProgress && !isLast && time.Since(k.storedAt) < storeEvery) {
		return
	}
	k.storedAt, k.storedAs = time.Now(), record
	k.Store(record, record.Latest != nil)
}

// notesFor returns the notes that a peer still needs. has is what that peer is known to have. The caller holds k.mu.
func (k *Manager) notesFor(has *control.Scrubs, isHello bool, self uint8) (notes []Note) {
	if since := k.known.Since; isHello || since != 0 && (has.Since == 0 || since < has.Since) {
		has.Since = since
		notes = append(notes, Note{Since: since, IsHello: isHello})
	}
	for slot := range slots {
		ours, theirs := *slot.in(&k.known), slot.in(has)
		if !isNewer(ours, *theirs) || ours.Node != self && ours.IsActive() && isSameRun(ours, *theirs) { // Progress is not passed on.
			continue
		}
		var n Note
		*slot.in(&n.Scrubs), *theirs = ours, ours
		notes = append(notes, n)
	}
	return notes
}

// dueScrub returns the scrub that this node has to run, or nil. A one-off job comes first.
func (k *Manager) dueScrub(view *View) *control.Scrub {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range []*control.Scrub{k.known.OneOff, k.known.Latest} {
		if s.IsActive() && view.runner(s) == view.Self {
			return s
		}
	}
	return nil
}

// steer ends a job that is no longer due, and begins one that is.
func (k *Manager) steer(ctx context.Context, view *View) {
	if j := k.job; j != nil && isSameRun(k.dueScrub(view), j.begunAs) && j.mayWrite == view.isOnlyPrimary() {
		j.pacer.takeRates(view)
		return
	}
	k.endJob()
	due := k.dueScrub(view)
	if due == nil {
		return
	}
	*view = k.res.View() // A job must not begin with a view that is older than its command.
	// A node that does not see all disks may have an old record, so it leaves the record as it is.
	if view.runner(due) != view.Self || !due.Options.IsOneOff() && view.checkDisks() != nil {
		return
	}
	s := *due
	s.Takeovers, s.Node, s.State, s.Why = s.Takeovers+1, view.Self, control.ScrubRunning, ""
	s.HadPrimary = s.HadPrimary || view.isOnlyPrimary()
	k.report(s)
	k.autoRepairs.takeCounts()
	k.job = startJob(ctx, k, s, view)
}

// report takes a new version of a scrub that this node runs.
func (k *Manager) report(s control.Scrub) {
	var news control.Scrubs
	*slotOf(s.Options).in(&news) = &s
	k.mu.Lock()
	switch {
	case s.State != control.ScrubFinished:
	case !s.Options.IsOneOff():
		news.Complete = &s
	case s.Options.GiveUp != nil && k.known.Complete != nil && s.Left == 0:
		news.Complete = withoutBlocks(*k.known.Complete, *s.Options.GiveUp, 1, func(b control.ScrubBlocks) bool { return b.IsLost })
	case s.Options.KeepPart != nil && k.known.Complete != nil && s.Left == 0:
		part := s.Options.KeepPart
		news.Complete = withoutBlocks(*k.known.Complete, part.ScrubPosition, part.Bytes, func(control.ScrubBlocks) bool { return true })
	}
	merge(&k.known, news)
	k.mu.Unlock()
	k.Wake()
}

// endJob ends the job if there is one, and keeps what it has done since its last report.
func (k *Manager) endJob() {
	if k.job == nil {
		return
	}
	last := k.job.end()
	k.job = nil
	k.mu.Lock()
	defer k.mu.Unlock()
	at := slotOf(last.Options).in(&k.known)
	now := *at
	if now == nil || now.ID != last.ID || now.Takeovers != last.Takeovers || now.Step >= last.Step {
		return
	}
	if now.Order != last.Order { // A command has come between.
		last.Order, last.Node, last.Options, last.State, last.Why, last.Ended = now.Order, now.Node, now.Options, now.State, now.Why, now.Ended
	}
	*at = truncated(last)
}
