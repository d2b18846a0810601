package promoter

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/service/promoter/rules"
	"github.com/urbd/urbd/internal/service/servicefile"
)

const (
	checkPeriod = 2 * time.Second // How often a promoter repeats CheckNode.
	notePeriod  = time.Second     // How often it repeats its note.
	// firstCheckPatience is how long a start waits for the result of the first check.
	firstCheckPatience = 5 * time.Second
	// lastWordPatience is how long a promoter that ends waits for its history to be stored, and for its last note.
	lastWordPatience = 2 * time.Second
	notedStays       = 10
)

// standing is what a promoter knows and tells beside its work: whether its node could run the service, and the service's
// history. All of its I/O is done beside the loop.
type standing struct {
	since     time.Duration
	fitness   *Fitness      // It is nil until the first check has ended.
	checked   chan *Fitness // It is nil while no check is under way.
	checkedAt time.Duration
	checkedIn rules.Phase
	isStale   bool // The phase has changed during the check, so that a mount may have been taken for a foreign one.

	chronicle chronicle
	stored    servicefile.History
	note      string
	notedAt   time.Duration

	toStore chan servicefile.History
	toTell  chan string
	workers sync.WaitGroup
}

func newStanding(resource string, hasService bool, log zerolog.Logger) *standing {
	h, err := servicefile.ReadHistory(resource)
	if err != nil {
		log.Warn().Err(err).Msg("the history of the service begins anew, with what the other nodes tell")
	}
	node, _ := os.Hostname() // The system call does not fail.
	s := &standing{since: servicefile.Now(), chronicle: resumeChronicle(node, h, hasService, time.Now()), stored: h,
		toStore: make(chan servicefile.History, 1), toTell: make(chan string, 1)}
	s.workers.Go(func() {
		for h := range s.toStore {
			if err := servicefile.WriteHistory(resource, h); err != nil {
				log.Warn().Err(err).Msg("the history of the service is not stored on this node")
			}
		}
	})
	s.workers.Go(func() {
		for note := range s.toTell {
			tell(resource, note)
		}
	})
	return s
}

// tell hands a note to the daemon. If that fails, the peers count on this node no longer, and are right.
func tell(resource, note string) {
	daemon, err := netlink.Dial()
	if err != nil {
		return
	}
	defer daemon.Close()
	defer time.AfterFunc(lookPatience, daemon.Interrupt).Stop()
	m := genl.NewMessage(genl.CmdTellService, genl.NoMinor, 0)
	m.PutContext(genl.Named(resource))
	m.Put(&genl.ServiceParms{Note: note})
	_, _ = daemon.Do(m)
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

// check takes the result of the last CheckNode, and begins the next one when it is due. r may be nil.
func (s *standing) check(r *control.Resource, service *servicefile.Service, phase rules.Phase) {
	s.isStale = s.isStale || phase != s.checkedIn
	select {
	case f := <-s.checked:
		if s.checked = nil; f != nil && !s.isStale {
			s.fitness = f
		}
	default:
	}
	if now := servicefile.Now(); r != nil && s.checked == nil && (s.checkedAt == 0 || now-s.checkedAt >= checkPeriod) {
		result := make(chan *Fitness, 1)
		s.checked, s.checkedAt, s.checkedIn, s.isStale = result, now, phase, false
		go func() {
			if f, err := CheckNode(context.Background(), r, service, phase != rules.Standby); err == nil {
				result <- &f
			}
			close(result) // While systemd does not answer, the last result holds.
		}()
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
	if text, now := note.Encode(genl.MaxServiceNote), servicefile.Now(); text != s.note || now-s.notedAt >= notePeriod {
		s.note, s.notedAt = text, now
		replace(s.toTell, text)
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
