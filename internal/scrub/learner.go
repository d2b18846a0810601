package scrub

import (
	"context"
	"errors"
	"math/bits"
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/replication/checksum"
)

// This file has a disk learn the checksums that it has lost by a crash, or has never had. The disk itself marks the regions
// that lack some, so nothing is stored here, and the work goes on after any restart. span.go compares the copies.

const (
	// surveyRest says how much longer than the read of a region's index a survey rests after it.
	surveyRest = 4
	// learnAfter leaves the disks to a fail-over, and to the services that start after it.
	learnAfter           = 3 * time.Second
	longestLearningPause = 10 * time.Minute
	askAgainAfter        = 5 * time.Second
)

// Sums says that our disk of a volume stores checksums. Without Bytes it does not.
type Sums struct {
	Life  uint64 // It is another number whenever the disk begins anew with them.
	Bytes uint64 // The size of the data that can have them.
}

// learning is what a keeper has for the learning of checksums.
type learning struct {
	turn  Turn
	pacer *pacer
	tasks sync.WaitGroup

	// Keeper.mu guards these.
	learners map[uint32]*learner     // By volume.
	spans    map[peerDisk]*askedSpan // What peers have asked for.
	changed  chan struct{}           // It is closed when the keeper has a new view or record. It is nil while nobody waits.
	stored   *control.Scrub          // The latest scrub of the daemon before this one, or nil.
}

// learner surveys one disk, and then has its lacking regions learnt one after the other.
type learner struct {
	k      *Keeper
	volume uint32
	sums   Sums
	begun  int64
	missed *control.Scrub // The latest scrub when the learner began, or nil.
	cancel context.CancelFunc
	ends   chan Span // The answers of the node that compares.

	// Keeper.mu guards these.
	lacking    []uint64 // The offsets of the regions that are left.
	isSurveyed bool
}

// steerLearning gives each disk with checksums its learner, and begins to compare the spans that peers have asked for.
func (k *Keeper) steerLearning(ctx context.Context, view *View) {
	l := &k.learning
	l.pacer.takeRates(view)
	k.mu.Lock()
	defer k.mu.Unlock()
	for number, s := range l.learners {
		if v, _ := view.volume(number); v.Sums != s.sums {
			s.cancel()
			delete(l.learners, number)
		}
	}
	for _, v := range view.Volumes {
		if v.Sums.Bytes > 0 && l.learners[v.Number] == nil {
			ctx, cancel := context.WithCancel(ctx)
			s := &learner{k: k, volume: v.Number, sums: v.Sums, begun: time.Now().Unix(), missed: k.known.Latest, cancel: cancel, ends: make(chan Span, 1)}
			l.learners[v.Number] = s
			l.tasks.Go(func() { s.run(ctx) })
		}
	}
	k.beginSpans(ctx)
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}

// Unlearnt returns the size of the regions of a volume in which our disk is known to lack checksums, and whether
// all regions have been surveyed.
func (k *Keeper) Unlearnt(volume uint32) (bytes uint64, isSurveyed bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	v, _ := k.view.volume(volume)
	if s := k.learning.learners[volume]; s != nil {
		isSurveyed = s.isSurveyed
		for _, at := range s.lacking {
			bytes += min(v.Bytes-min(at, v.Bytes), checksum.RegionBytes)
		}
	}
	return bytes, isSurveyed
}

func (s *learner) run(ctx context.Context) {
	regions, err := s.survey(ctx)
	if err == nil && len(regions) > 0 {
		if err = pause.For(ctx, learnAfter); err == nil {
			err = s.learnAll(ctx, regions)
		}
	}
	if err != nil && ctx.Err() == nil { // The disk has gone, or has stopped its checksums.
		s.k.log.Debug().Err(err).Uint32("volume", s.volume).Msg("the learning of checksums has ended early")
	}
}

// survey returns the regions that lack checksums. It also completes the disk's count of those that it knows.
func (s *learner) survey(ctx context.Context) (lacking []uint64, _ error) {
	var owed time.Duration
	for at := uint64(0); at < s.sums.Bytes; at += checksum.RegionBytes {
		begun := time.Now()
		lacks, err := s.k.res.AskSums(ctx, s.volume, checksum.Survey, at)
		if err != nil {
			return nil, err
		}
		if lacks {
			lacking = append(lacking, at)
		}
		if owed += surveyRest * min(time.Since(begun), time.Second); owed >= firstPause {
			if err := pause.For(ctx, owed); err != nil {
				return nil, err
			}
			owed = 0
		}
	}
	s.setLacking(lacking)
	return lacking, nil
}

func (s *learner) setLacking(regions []uint64) {
	s.k.mu.Lock()
	defer s.k.mu.Unlock()
	s.lacking, s.isSurveyed = regions, true
}

func (s *learner) learnAll(ctx context.Context, regions []uint64) error {
	c, err := s.awaitChance(ctx)
	if regions = slices.DeleteFunc(slices.Clone(regions), func(at uint64) bool { return at >= c.bytes }); err != nil || len(regions) == 0 {
		return err // A disk may be larger than its volume.
	}
	s.k.log.Info().Uint32("volume", s.volume).Int("regions", len(regions)).Msg("checksums are being learnt")
	for i, region := range regions {
		for at := region; at < region+checksum.RegionBytes; at += spanBytes {
			if err := s.learn(ctx, at); err != nil {
				return err
			}
		}
		for at := region; at < min(region+checksum.RegionBytes, s.sums.Bytes); at += checksum.PageBytes {
			if _, err := s.k.res.AskSums(ctx, s.volume, checksum.Relearn, at); err != nil {
				return err
			}
		}
		s.setLacking(regions[i+1:])
	}
	s.k.log.Info().Uint32("volume", s.volume).Msg("checksums are learnt")
	return nil
}

// learn returns when the span at an offset has been compared, or needs that no longer.
func (s *learner) learn(ctx context.Context, at uint64) error {
	for delay := time.Second; ; delay = min(2*delay, longestLearningPause) {
		c, err := s.awaitChance(ctx)
		if err != nil || c.isScrubbed || at >= c.bytes {
			return err
		}
		l := Span{Volume: s.volume, Offset: at}
		if c.comparer == c.self {
			err = s.k.compareSpan(ctx, l, c.self)
		} else {
			err = s.ask(ctx, l, c)
		}
		if err == nil {
			return nil
		}
		s.k.log.Debug().Err(err).Uint32("volume", s.volume).Uint64("offset", at).Msg("checksums are not learnt yet")
		if err := s.await(ctx, delay, nil, c); err != nil && ctx.Err() != nil {
			return err
		}
	}
}

// chance says whether a span can be compared now, and by which node.
type chance struct {
	isOpen         bool
	isScrubbed     bool // A whole scrub has given the disk all checksums that it could learn.
	self, comparer uint8
	good           uint32
	bytes          uint64
}

// chance returns the present chance, and a channel that is closed when that may have changed.
//
// Learning needs a second good disk, because what a single disk reads may be rot. The only Primary compares if it knows how:
// it sees no write in flight, it can mend, and it knows what applications suffer.
func (s *learner) chance() (chance, <-chan struct{}) {
	k := s.k
	k.mu.Lock()
	defer k.mu.Unlock()
	view := &k.view
	v, _ := view.volume(s.volume)
	self := nodeSet(view.Self)
	c := chance{self: view.Self, comparer: view.Self, good: v.Good, bytes: v.Bytes}
	if primary, ok := view.onlyPrimary(); ok && view.Able&nodeSet(primary) != 0 {
		c.comparer = primary
	}
	last := k.known.Complete
	c.isScrubbed = last != nil && s.isOlderThan(last) && (last.Checksums.Nodes&self != 0 || v.Disks == self)
	isScrubbing := k.known.Latest.IsActive() && view.checkDisks() == nil && view.reaches(view.runner(k.known.Latest))
	canCompare := v.Good&self != 0 && bits.OnesCount32(v.Good) > 1 && v.Good&^self&^view.Able == 0
	c.isOpen = v.Bytes > 0 && (c.isScrubbed || canCompare && !isScrubbing)
	if k.learning.changed == nil {
		k.learning.changed = make(chan struct{})
	}
	return c, k.learning.changed
}

// isOlderThan reports whether a scrub began after the learner. Times are whole seconds, and a crash may take less.
func (s *learner) isOlderThan(scrub *control.Scrub) bool {
	follows := func(earlier *control.Scrub) bool { return earlier == nil || scrub.ID > earlier.ID }
	return scrub.Begun >= s.begun && follows(s.missed) && follows(s.k.learning.stored)
}

func (s *learner) awaitChance(ctx context.Context) (chance, error) {
	for ctx.Err() == nil {
		c, changed := s.chance()
		if c.isOpen {
			return c, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return chance{}, ctx.Err()
}

var (
	errOtherChance = errors.New("a role or a disk has changed")
	errNoAnswer    = errors.New("the Primary has not answered")
	errNotCompared = errors.New("the Primary could not compare the copies")
)

// await waits for some time, or for the answer about a span if one is given, but only while the chance stays the same.
func (s *learner) await(ctx context.Context, patience time.Duration, l *Span, c chance) error {
	for late := time.After(patience); ; {
		now, changed := s.chance()
		if now != c {
			return errOtherChance
		}
		select {
		case end := <-s.ends:
			if l == nil || end.Offset != l.Offset {
				continue
			} else if end.End != spanIsCompared {
				return errNotCompared
			}
			return nil
		case <-changed:
		case <-late:
			return errNoAnswer
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// ask has a peer compare a span. The question is repeated, because a note may be lost.
func (s *learner) ask(ctx context.Context, l Span, c chance) error {
	for {
		if err := s.k.res.Send(ctx, c.comparer, Note{Span: &l}); err != nil {
			return err
		}
		if err := s.await(ctx, askAgainAfter, &l, c); !errors.Is(err, errNoAnswer) {
			return err
		}
	}
}
