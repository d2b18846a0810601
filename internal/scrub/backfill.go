package scrub

import (
	"context"
	"errors"
	"math/bits"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/unit"
)

// This file backfills, which means recomputes, the checksums that a disk lacks after a crash or a partial write of a
// block. A page is the part of a volume whose checksums are stored together, and a region is a group of pages. Each
// round surveys the disk for pages that lack checksums, and has the disk fill them. The disk itself compares with the
// other nodes' copies, so the backfiller stores nothing and only chooses the time.

const (
	// backfillAfter leaves the disks to a failover, and to the services that start after it.
	backfillAfter = 3 * time.Second
	// roundEvery keeps the backfiller from chasing a block that is written again and again.
	roundEvery = 30 * time.Second
	// After each read of a region's index, a survey pauses for surveyRest times as long as that read has taken.
	surveyRest = 4
	// mostAhead limits the part of a volume whose checksums are prefetched without a pause. That takes a spinning disk
	// seven seconds.
	mostAhead = 1 << 40

	// A page whose copies differ, or about which no peer can be asked, is tried again after pauses that grow up to these.
	longestDisputePause = 10 * time.Minute
	longestLonePause    = 24 * time.Hour
)

// Checksums describes the stored checksums of our disk of a volume. Bytes is 0 if the disk has none.
type Checksums struct {
	Incarnation uint64 // It changes whenever the disk resets or moves its checksums.
	Bytes       uint64 // The size of the data that can have them.
}

// BackfillLock lets the resources of a daemon backfill only one page at a time. They may share their disks, and have
// all crashed together.
type BackfillLock chan struct{}

// NewBackfillLock returns the lock that all resources of a daemon share.
func NewBackfillLock() BackfillLock { return make(BackfillLock, 1) }

// backfillState is what the backfillers of a manager share.
type backfillState struct {
	turn        BackfillLock
	pacer       *pacer
	tasks       sync.WaitGroup
	backfillers map[uint32]*backfiller // By volume. Manager.mu guards it.
}

// conditions has all that decides whether a page can be backfilled or repaired.
type conditions struct {
	// The nodes with UpToDate disks, and the Primaries, as bit sets.
	good, primaries uint32
	bytes           uint64
	canAsk          bool // Another good disk is in reach, and its node answers questions about checksums.
}

func conditionsOf(view *View, v Volume) conditions {
	return conditions{v.Good, view.Primaries, v.Bytes, v.Good&nodeSet(view.Self) != 0 && v.Good&view.Capable != 0}
}

// pageSet has a bit for each page, by the first byte of its region.
type pageSet map[uint64]uint64

func bitOfPage(at uint64) (region, bit uint64) {
	return at - at%checksum.RegionBytes, 1 << (at % checksum.RegionBytes / checksum.PageBytes)
}

func (s pageSet) has(at uint64) bool { region, bit := bitOfPage(at); return s[region]&bit != 0 }

func (s pageSet) add(at uint64) { region, bit := bitOfPage(at); s[region] |= bit }

// backfiller computes the missing checksums of one disk, page by page, in rounds.
type backfiller struct {
	k         *Manager
	volume    uint32
	checksums Checksums
	cancel    context.CancelFunc
	due       chan struct{} // Signals that more checksums are missing, or that the conditions have changed.
	latest    conditions    // Manager.mu guards it.

	// These belong to the backfiller's goroutine.
	conditions conditions      // That of the last round.
	tried      pageSet         // The pages that were left since the last retry.
	compared   pageSet         // The pages that were compared since then.
	suspects   map[uint64]bool // The pages that have yet to be compared.
	retryAt    time.Time
	retries    int       // The retries since the conditions last changed. They set the delay before retryAt.
	workedAt   time.Time // When the last round began that had a page to backfill.
}

// steerBackfill gives each disk with checksums its backfiller, and tells it of changes.
func (k *Manager) steerBackfill(ctx context.Context, view *View) {
	l := &k.backfill
	l.pacer.takeRates(view)
	k.mu.Lock()
	defer k.mu.Unlock()
	for number, s := range l.backfillers {
		if v, _ := view.volume(number); v.Checksums != s.checksums {
			s.cancel()
			delete(l.backfillers, number)
		}
	}
	for _, v := range view.Volumes {
		switch s, now := l.backfillers[v.Number], conditionsOf(view, v); {
		case s == nil && v.Checksums.Bytes > 0:
			ctx, cancel := context.WithCancel(ctx)
			s := &backfiller{k: k, volume: v.Number, checksums: v.Checksums, cancel: cancel, due: make(chan struct{}, 1), latest: now, suspects: map[uint64]bool{}}
			l.backfillers[v.Number] = s
			l.tasks.Go(func() { s.run(ctx) })
		case s != nil && s.latest != now:
			s.latest = now
			s.wake()
		}
	}
}

// ChecksumsMissing tells the manager that our disk of a volume has begun to lack checksums. It does not block.
func (k *Manager) ChecksumsMissing(volume uint32) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s := k.backfill.backfillers[volume]; s != nil { // A backfiller that begins later surveys the disk anyway.
		s.wake()
	}
}

func (s *backfiller) wake() {
	select {
	case s.due <- struct{}{}:
	default:
	}
}

func (s *backfiller) latestConditions() conditions {
	s.k.mu.Lock()
	defer s.k.mu.Unlock()
	return s.latest
}

func (s *backfiller) run(ctx context.Context) {
	s.readAhead(ctx)
	pages, err := s.survey(ctx) // This one completes the figures of health.
	for isLeft := err != nil || len(pages) > 0; s.awaitRound(ctx, isLeft) == nil; {
		if isLeft, err = s.round(ctx); err != nil && ctx.Err() == nil {
			s.k.log.Debug().Err(err).Uint32("volume", s.volume).Msg("the missing checksums are not backfilled yet")
		}
	}
}

// awaitRound returns when the next round is due. It sets no timer until checksums are missing. A disk does not report
// further blocks in a region that already lacks some, so the rounds go on while anything is left.
func (s *backfiller) awaitRound(ctx context.Context, isLeft bool) error {
	if !isLeft {
		select {
		case <-s.due:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	for s.latestConditions() == s.conditions && time.Until(s.workedAt.Add(roundEvery)) > backfillAfter {
		select {
		case <-s.due:
		case <-time.After(time.Until(s.workedAt.Add(roundEvery - backfillAfter))):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return pause.For(ctx, backfillAfter)
}

// readAhead fills the disk's cache of checksums. After an error each request reads what it needs, and meets that error itself.
func (s *backfiller) readAhead(ctx context.Context) {
	for at := uint64(0); at < min(s.checksums.Bytes, mostAhead); {
		result, err := s.k.res.AskChecksums(ctx, s.volume, checksum.ReadAhead, at)
		if err != nil {
			return
		}
		at = result.Next
	}
}

// survey returns the offsets of the pages that lack checksums.
func (s *backfiller) survey(ctx context.Context) (pages []uint64, _ error) {
	var owed time.Duration
	for at := uint64(0); at < s.checksums.Bytes; {
		begun := time.Now()
		found, err := s.k.res.AskChecksums(ctx, s.volume, checksum.Survey, at)
		if err != nil {
			return nil, err
		}
		for left := found.Pages; left != 0; left &= left - 1 {
			pages = append(pages, at+uint64(bits.TrailingZeros64(left))*checksum.PageBytes)
		}
		owed += surveyRest * min(time.Since(begun), time.Second)
		if owed >= firstPause {
			if err := pause.For(ctx, owed); err != nil {
				return nil, err
			}
			owed = 0
		}
		at = max(found.Next, at+checksum.RegionBytes)
	}
	return pages, s.k.res.NoteChecksumsFaults(ctx, s.volume)
}

// round tries each page that is due once, and reports whether anything is left.
func (s *backfiller) round(ctx context.Context) (isLeft bool, _ error) {
	select {
	case <-s.due: // The survey below covers the pending signal.
	default:
	}
	begun := time.Now()
	s.considerRetry(begun)
	pages, err := s.survey(ctx)
	if err == nil && len(pages)+len(s.suspects) == 0 {
		s.retries, s.retryAt = 0, time.Time{}
		return false, nil
	}
	s.workedAt = begun
	for _, at := range pages {
		if err != nil || !s.conditions.canAsk && s.tried.has(at) {
			continue
		}
		err = s.backfill(ctx, at)
	}
	for at := range s.suspects {
		if err == nil {
			err = s.compare(ctx, at)
		}
	}
	if err == nil { // A write during the round may have left a new gap without a signal.
		pages, err = s.survey(ctx)
	}
	return err != nil || len(pages)+len(s.suspects) > 0, err
}

// considerRetry forgets which pages were tried, if the conditions have changed or the backoff is over.
func (s *backfiller) considerRetry(now time.Time) {
	if c := s.latestConditions(); c != s.conditions {
		s.conditions, s.retries = c, 0
	} else if now.Before(s.retryAt) {
		return
	}
	backoff := pause.Backoff{First: roundEvery, Max: longestLonePause}
	if s.conditions.canAsk {
		backoff.Max = longestDisputePause
	}
	s.tried, s.compared, s.retryAt = pageSet{}, pageSet{}, now.Add(backoff.Delay(s.retries))
	s.retries++
}

func (s *backfiller) backfill(ctx context.Context, at uint64) error {
	var result checksum.Result
	err := s.paced(ctx, at, func() (err error) {
		result, err = s.k.res.AskChecksums(ctx, s.volume, checksum.BackfillPage, at)
		return err
	})
	if result.Lacks {
		s.tried.add(at)
	}
	// An error after which nothing lacks is reported only once: the disk has adopted a peer's checksum, and its own
	// block fails that checksum.
	if (result.IsDisputed || result.Errno != 0) && at < s.conditions.bytes && (!s.compared.has(at) || !result.Lacks) {
		s.suspects[at] = true
		if err == nil {
			err = s.compare(ctx, at)
		}
	}
	return err
}

// compare compares the copies of a page, which repairs what can be repaired, and stores a finding for the rest.
func (s *backfiller) compare(ctx context.Context, at uint64) error {
	if at < s.conditions.bytes {
		page := repair.Range{Offset: at, Bytes: uint32(min(checksum.PageBytes, s.conditions.bytes-at))}
		var failed error
		if err := s.paced(ctx, at, func() error { failed = s.k.res.Repair(ctx, s.volume, page); return nil }); err != nil {
			return err
		}
		if errors.Is(failed, repair.ErrInterrupted) || errors.Is(failed, repair.ErrNotPrimary) {
			return nil // The page stays a suspect.
		}
	}
	s.compared.add(at)
	delete(s.suspects, at)
	return nil
}

// paced does the work for one page when applications and the other resources allow it.
func (s *backfiller) paced(ctx context.Context, at uint64, work func() error) error {
	l := &s.k.backfill
	// No rate applies, because most pages need only a block or two read.
	if err := l.pacer.begin(ctx, s.volume, compare.Request{Sector: unit.SectorsOf(at)}); err != nil {
		return err
	}
	err := take(ctx, l.turn)
	begun := time.Now()
	if err == nil {
		err = work()
		<-l.turn
	}
	l.pacer.end()
	// The pacer sees only this node's applications. Those of another node get the disk for half of the time.
	if err == nil && s.conditions.primaries&^nodeSet(s.k.lastView().Self) != 0 {
		err = pause.For(ctx, min(time.Since(begun), time.Second))
	}
	return err
}
