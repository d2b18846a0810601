package promoter

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/service/promoter/changes"
	"github.com/urbd/urbd/internal/service/promoter/rules"
	"github.com/urbd/urbd/internal/service/servicefile"
)

const (
	checkPeriod = 2 * time.Second // How often a promoter repeats CheckNode while its node changes.
	notePeriod  = time.Second     // How often it repeats its note while the daemon has news, such as a new connection.
	// firstCheckPatience is how long a start waits for the result of the first check.
	firstCheckPatience = 5 * time.Second
	// lastWordPatience is how long a promoter that ends waits for its history to be stored, and for its last note.
	lastWordPatience = 2 * time.Second
	notedStays       = 10
)

// standing is what a promoter knows and tells beside its work: whether its node could run the service, and the service's
// history. All of its I/O is done beside the loop.
type standing struct {
	since   time.Duration
	fitness *Fitness // It is nil until the first check has ended.
	toCheck atomic.Pointer[subject]
	events  *changes.Listener // It wakes keepChecking.
	checked chan verdict

	chronicle chronicle
	stored    servicefile.History
	note      string
	notedAt   time.Duration

	toStore chan servicefile.History
	toTell  chan string
	workers sync.WaitGroup
}

// A subject is what the loop has last seen of the things that CheckNode needs.
type subject struct {
	resource *control.Resource // It is nil while the daemon does not answer.
	service  *servicefile.Service
	phase    rules.Phase
	turn     int // It counts the changes of the phase.
}

// A verdict is the result of a check that began in some turn.
type verdict struct {
	fitness *Fitness
	turn    int
}

// newStanding calls stir when the daemon has not taken a note.
func newStanding(resource string, hasService bool, events *changes.Listener, stir func(), log zerolog.Logger) *standing {
	h, err := servicefile.ReadHistory(resource)
	if err != nil {
		log.Warn().Err(err).Msg("the history of the service begins anew, with what the other nodes tell")
	}
	node, _ := os.Hostname() // The system call does not fail.
	s := &standing{since: servicefile.Now(), chronicle: resumeChronicle(node, h, hasService, time.Now()), stored: h,
		toStore: make(chan servicefile.History, 1), toTell: make(chan string, 1), events: events, checked: make(chan verdict)}
	s.toCheck.Store(&subject{})
	s.workers.Go(func() {
		for h := range s.toStore {
			if err := servicefile.WriteHistory(resource, h); err != nil {
				log.Warn().Err(err).Msg("the history of the service is not stored on this node")
			}
		}
	})
	s.workers.Go(func() {
		var d daemon
		defer d.hangUp()
		for note := range s.toTell {
			if d.tell(resource, note) != nil { // The peers count on this node no longer, and are right.
				stir()
			}
		}
	})
	return s
}

// tell has a note sent to the peers.
func (s *standing) tell(note string) {
	s.note, s.notedAt = note, servicefile.Now()
	replace(s.toTell, note)
}

// replace puts a value into a channel that has room for one, in the place of one that was not taken yet.
func replace[T any](to chan T, value T) {
	select {
	case <-to:
	default:
	}
	to <- value
}

// close lets the workers finish.
func (s *standing) close() {
	close(s.toStore)
	close(s.toTell)
	done := make(chan struct{})
	go func() { s.workers.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(lastWordPatience):
	}
}

// show gives keepChecking what the loop has seen. r may be nil. mayDiffer says that r may not be as it was.
func (s *standing) show(r *control.Resource, service *servicefile.Service, phase rules.Phase, mayDiffer bool) {
	last := s.toCheck.Load()
	next := &subject{r, service, phase, last.turn}
	if phase != last.phase {
		next.turn++
	}
	s.toCheck.Store(next)
	if mayDiffer || next.turn != last.turn || (r == nil) != (last.resource == nil) || !service.Equal(last.service) {
		s.events.Wake()
	}
}

// keepChecking repeats CheckNode whenever its answer may have changed, until ctx ends.
func (s *standing) keepChecking(ctx context.Context) {
	for ctx.Err() == nil {
		in := s.toCheck.Load()
		if in.resource == nil {
			select {
			case <-s.events.Woken():
			case <-ctx.Done():
			}
			continue
		}
		f, err := CheckNode(ctx, in.resource, in.service, in.phase != rules.Standby)
		if err != nil { // While systemd does not answer, the last result holds.
			s.events.Wake()
		} else {
			select {
			case s.checked <- verdict{&f, in.turn}:
			case <-ctx.Done():
			}
		}
		s.events.Follow(f.files...)
		_ = s.events.Await(ctx, checkPeriod, f.hasChanged) // The loop ends with ctx.
	}
}

// take drops the result of a check during which the phase has changed, because a mount may have been taken for a foreign one.
func (s *standing) take(v verdict) {
	if v.turn == s.toCheck.Load().turn {
		s.fitness = v.fitness
	}
}

// barsStart reports whether the promoter must not try to get the service.
func (s *standing) barsStart() bool {
	if s.fitness == nil {
		return servicefile.Now()-s.since < firstCheckPatience
	}
	return s.fitness.BarsStart
}

func (s *standing) objection() string {
	if s.fitness == nil {
		return ""
	}
	return strings.Join(s.fitness.Refusals, "; ")
}

// keepStanding brings the history up to date, stores it, and tells the peers of it and of this node. r may be nil.
func (p *promoter) keepStanding(r *control.Resource, obstacle string) {
	s, m := p.standing, &p.machine
	if r != nil {
		s.chronicle.hear(r)
	}
	if m.Phase > rules.Standby && m.Phase < rules.Halting || m.FailsEverywhere() { // The tries in one place are one stay.
		s.chronicle.serve(r, time.Now())
	} else if s.chronicle.stay != nil {
		s.chronicle.leave(p.whyLeft(), time.Now())
	}
	h := s.chronicle.history
	if !slices.Equal(h, s.stored) {
		s.stored = h
		replace(s.toStore, h)
	}
	note := servicefile.Note{Objection: s.objection(), HasFailed: m.Failures > 0, Stays: h[max(0, len(h)-notedStays):]}
	switch {
	case note.Objection != "":
	case obstacle != "":
		note.Objection = obstacle
	case m.Stuck != "":
		note.Objection = "the last stop of the service has not ended there"
	default:
		note.IsReady = !p.isQuitting && s.fitness != nil && p.service.Mode == servicefile.Run && r != nil && IsCandidate(r, p.service)
	}
	text, now := note.Encode(genl.MaxServiceNote), servicefile.Now()
	if text != s.note || isNewBeat(s.notedAt, now) || !p.isSettled() && now-s.notedAt >= notePeriod {
		s.tell(text)
	}
}

// whyLeft says why the service has just begun to stop. It leaves out what a unit has logged, which only root may read.
func (p *promoter) whyLeft() string {
	why, _, _ := strings.Cut(p.machine.Why, "\n")
	switch move := servicefile.ReadMove(p.resource); {
	case p.machine.Why == p.machine.Failure:
	case p.isQuitting:
		return "the node was shut down, or its promoter was stopped"
	case p.service.Mode == servicefile.Stopped:
		return "an administrator has stopped or changed it"
	case move != nil && !move.Here && move.Why != "":
		return move.Why
	case move != nil && !move.Here:
		return "an administrator has moved it"
	}
	return cmp.Or(why, "its promoter was restarted during the stop")
}
