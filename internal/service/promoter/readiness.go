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

// This file keeps a standby node's answer to "could I take the service over?" up to date, by repeating CheckNode in the
// background. The promoter sends the answer to its peers in a note, a short status message that the daemons relay. The
// note also carries the newest tenures, the periods in which a node had the service.

const (
	checkPeriod = 2 * time.Second // How often a promoter repeats CheckNode while its node changes.
	notePeriod  = time.Second     // How often it resends its note after an event, such as a new connection.
	// firstCheckTimeout is how long a start waits for the result of the first check.
	firstCheckTimeout = 5 * time.Second
	// closeTimeout is how long an exiting promoter waits for its history to be stored, and for its last note to be
	// sent.
	closeTimeout   = 2 * time.Second
	tenuresPerNote = 10
)

// readiness tracks whether this node could run the service, and the service's history, and sends both to the peers in
// notes. All of its I/O runs outside the main loop.
type readiness struct {
	// When the promoter started.
	since   time.Duration
	fitness *Fitness // It is nil until the first check has ended.
	toCheck atomic.Pointer[checkInput]
	events  *changes.Listener // It wakes keepChecking.
	checked chan checkResult

	tracker historyTracker
	// The history that was last queued for the disk.
	stored servicefile.History
	// The note that was last queued for the peers.
	note    string
	notedAt time.Duration

	toStore chan servicefile.History
	toSend  chan string
	workers sync.WaitGroup
}

// A checkInput is the main loop's latest copy of the arguments for CheckNode.
type checkInput struct {
	resource *control.Resource // It is nil while the daemon does not answer.
	service  *servicefile.Service
	phase    rules.Phase
	phaseSeq int // Counts the changes of the phase.
}

// A checkResult is the result of CheckNode, with the phaseSeq at which the check began.
type checkResult struct {
	fitness  *Fitness
	phaseSeq int
}

// newReadiness starts the goroutines that store the history and send the notes. They call wake when the daemon has not
// accepted a note.
func newReadiness(resource string, hasService bool, events *changes.Listener, wake func(), log zerolog.Logger) *readiness {
	h, err := servicefile.ReadHistory(resource)
	if err != nil {
		log.Warn().Err(err).Msg("the history of the service begins anew, with what the other nodes tell")
	}
	node, _ := os.Hostname() // The system call does not fail.
	s := &readiness{since: servicefile.Now(), tracker: resumeHistory(node, h, hasService, time.Now()), stored: h,
		toStore: make(chan servicefile.History, 1), toSend: make(chan string, 1), events: events, checked: make(chan checkResult)}
	s.toCheck.Store(&checkInput{})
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
		for note := range s.toSend {
			if d.sendNote(resource, note) != nil { // Without the note, the peers rightly consider this node not ready.
				wake()
			}
		}
	})
	return s
}

// sendNote queues a note for the peers.
func (s *readiness) sendNote(note string) {
	s.note, s.notedAt = note, servicefile.Now()
	replace(s.toSend, note)
}

// replace puts a value into a channel that has room for one, in the place of one that was not taken yet.
func replace[T any](to chan T, value T) {
	select {
	case <-to:
	default:
	}
	to <- value
}

// close waits up to closeTimeout for the background goroutines to finish.
func (s *readiness) close() {
	close(s.toStore)
	close(s.toSend)
	done := make(chan struct{})
	go func() { s.workers.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(closeTimeout):
	}
}

// setInput passes the loop's latest state to keepChecking. r may be nil. mayDiffer is true if r may have changed.
func (s *readiness) setInput(r *control.Resource, service *servicefile.Service, phase rules.Phase, mayDiffer bool) {
	last := s.toCheck.Load()
	next := &checkInput{r, service, phase, last.phaseSeq}
	if phase != last.phase {
		next.phaseSeq++
	}
	s.toCheck.Store(next)
	if mayDiffer || next.phaseSeq != last.phaseSeq || (r == nil) != (last.resource == nil) || !service.Equal(last.service) {
		s.events.Wake()
	}
}

// keepChecking repeats CheckNode whenever its answer may have changed, until ctx ends.
func (s *readiness) keepChecking(ctx context.Context) {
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
			case s.checked <- checkResult{&f, in.phaseSeq}:
			case <-ctx.Done():
			}
		}
		s.events.Follow(f.files...)
		_ = s.events.Await(ctx, checkPeriod, f.hasChanged) // The loop ends with ctx.
	}
}

// setResult stores the result of a check. It drops the result if the phase has changed during the check, because the
// service's own mount may then have been mistaken for a foreign one.
func (s *readiness) setResult(v checkResult) {
	if v.phaseSeq == s.toCheck.Load().phaseSeq {
		s.fitness = v.fitness
	}
}

// blocksStart reports whether the promoter must not try to start the service.
func (s *readiness) blocksStart() bool {
	if s.fitness == nil {
		return servicefile.Now()-s.since < firstCheckTimeout
	}
	return s.fitness.BlocksStart
}

func (s *readiness) failedChecks() string {
	if s.fitness == nil {
		return ""
	}
	return strings.Join(s.fitness.Refusals, "; ")
}

// updateReadiness updates and stores the history, and sends the peers a note with the history and this node's
// readiness. r may be nil.
func (p *promoter) updateReadiness(r *control.Resource, blocker string) {
	s, m := p.readiness, &p.machine
	if r != nil {
		s.tracker.mergePeers(r)
	}
	if m.Phase > rules.Standby && m.Phase < rules.Halting || m.FailsEverywhere() { // Retries on the same node count as one tenure.
		s.tracker.markActive(r, time.Now())
	} else if s.tracker.current != nil {
		s.tracker.markStopped(p.whyLeft(), time.Now())
	}
	h := s.tracker.history
	if !slices.Equal(h, s.stored) {
		s.stored = h
		replace(s.toStore, h)
	}
	note := servicefile.Note{WhyNotReady: s.failedChecks(), HasFailed: m.Failures > 0, Tenures: h[max(0, len(h)-tenuresPerNote):]}
	switch {
	case note.WhyNotReady != "":
	case blocker != "":
		note.WhyNotReady = blocker
	case m.Stuck != "":
		note.WhyNotReady = "the last stop of the service has not ended there"
	default:
		note.IsReady = !p.isQuitting && s.fitness != nil && p.service.Mode == servicefile.Run && r != nil && IsCandidate(r, p.service)
	}
	text, now := note.Encode(genl.MaxServiceNote), servicefile.Now()
	if text != s.note || isHeartbeatDue(s.notedAt, now) || !p.isSettled() && now-s.notedAt >= notePeriod {
		s.sendNote(text)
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
