package promoter

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/filelock"
	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/service/floating"
	"github.com/urbd/urbd/internal/service/promoter/changes"
	"github.com/urbd/urbd/internal/service/promoter/rules"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file is the promoter's main loop. Each step reads the service file and the daemon's state, passes them to the
// state machine of package rules, and carries out its decision. Slow work runs as a job on another goroutine, because
// the loop has to renew the floating addresses several times a second.

// period is the interval between two steps, unless the promoter is idle. It has to be well below half a lease.
const period = 150 * time.Millisecond

type promoter struct {
	// resource is the resource's name, and setup is the path of urbdsetup.
	resource, setup string
	log             zerolog.Logger

	service   *servicefile.Service
	fileErr   error // Why the service's file could not be read last.
	machine   rules.Machine
	daemon    daemon
	readiness *readiness
	addresses []*floating.Address // Set while this node has the addresses.
	eviction  eviction
	// The promoter exits once the service has stopped.
	isQuitting bool

	// Reports changes of units, mounts, interfaces and files.
	node         *changes.Watcher
	events       *changes.Listener // Wakes the loop.
	wokenAt      atomic.Int64      // The time of the last call of wake, as a time.Duration.
	unitProblems chan string       // The results of keepFences.

	done      chan error // It is nil while no job is under way.
	cancelJob context.CancelFunc
	// The last error of a job that was logged.
	lastError string

	watch       *watch // It is nil unless the service runs.
	isInherited bool   // The running service was started by the previous promoter.
	unfenced    string // The problems that keepFences has reported last.

	status servicefile.Status // As it was last written.
	phase  rules.Phase        // As it was last logged.
}

// Run is the promoter of a resource. setup is the path of urbdsetup. When quit ends, Run stops the service, demotes the
// node and returns. If systemd is only restarting the promoter, Run returns at once, and the next promoter adopts the
// running service.
func Run(quit context.Context, resource, setup string, log zerolog.Logger) error {
	s, err := servicefile.Read(resource)
	if s == nil && err == nil {
		err = fmt.Errorf("%s has no service on this node: run 'urbdadm service' to set one up", resource)
	}
	if err != nil {
		return err
	}
	if err := servicefile.MakePrivate(resource); err != nil {
		log.Warn().Err(err).Msg("other users can read the check of the service")
	}
	lock, err := lockResource(resource)
	if err != nil {
		return err
	}
	defer lock.Close()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	p := &promoter{resource: resource, setup: setup, log: log, service: s, node: changes.Watch(ctx, log), unitProblems: make(chan string)}
	p.events = p.node.Listen(ctx)
	p.wake()
	p.resume()
	p.readiness = newReadiness(resource, p.machine.Phase != rules.Standby, p.node.Listen(ctx), p.wake, log)
	defer p.readiness.close()
	go p.readiness.keepChecking(ctx)
	go keepFences(ctx, resource, p.node.Listen(ctx), log, p.unitProblems)
	go listenToDaemon(ctx, resource, p.wake)
	restarts := make(chan bool, 1)
	context.AfterFunc(quit, func() { restarts <- queuedJob(resource) == "restart" })
	for {
		steppedAt := servicefile.Now()
		idle := p.step()
		if p.isQuitting && p.machine.Phase == rules.Standby && p.done == nil {
			return servicefile.RemoveStatus(resource)
		}
		if isRestart := p.sleep(steppedAt, idle, restarts); isRestart {
			return nil
		}
	}
}

// lockResource takes the file lock that allows only one promoter per resource.
func lockResource(resource string) (*os.File, error) {
	if err := os.MkdirAll(servicefile.RunPath(resource, ""), 0o755); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(servicefile.RunPath(resource, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err == nil && filelock.Try(f) != nil {
		f.Close()
		return nil, fmt.Errorf("%s has a promoter already: check it with 'systemctl status %s'", resource, Unit(resource))
	}
	return f, err
}

// resume restores the state that the previous promoter has left since this boot.
func (p *promoter) resume() {
	last := servicefile.ReadStatus(p.resource)
	if last == nil {
		last = &servicefile.Status{}
	}
	phase := rules.Standby
	switch {
	case !IsHere(p.resource):
	case last.Phase == servicefile.Stopping || !exists(permitPath(p.resource)):
		phase = rules.Halting
	case last.Phase == servicefile.Running && p.service.Mode == servicefile.Paused: // The end of the pause starts what does not run.
		phase = rules.Launching
	case last.Phase == servicefile.Running:
		phase, p.isInherited = rules.Running, true
	default:
		phase = rules.Mounting
	}
	p.machine = rules.Resume(servicefile.Now(), phase, phase != rules.Standby && stillHasAddresses(p.service))
	if last.Failures > 0 {
		p.machine.Failures, p.machine.Failure = last.Failures, last.Failure+"\n"+last.Log
	}
	if last.FailsEverywhere {
		p.machine.MarkFailsEverywhere()
	}
}

// step gathers the facts, runs the state machine once, and carries out its decision. It returns how long the promoter
// may idle.
func (p *promoter) step() time.Duration {
	p.readService()
	move := servicefile.ReadMove(p.resource)
	askedAt := servicefile.Now()
	r, err := p.daemon.load(p.resource)
	blocker := p.blocker(r, err)
	s := p.service
	condition := p.watch.condition()
	p.isQuitting = p.isQuitting || p.watch.seesShutdown() // The watch notes a shutdown before the failure that it causes.
	f := rules.Facts{Intent: p.intent(move), HasAddresses: len(s.Addresses) > 0, HasMounts: len(s.Mounts) > 0,
		StopTimeout: s.StopTimeout(), RebootIfStuck: s.RebootIfStuck, Condition: condition,
		DefersUnits: s.Mode == servicefile.Paused}
	if r != nil {
		f.Resource = resourceFacts(r, askedAt)
		p.trackHolders(r, f.Resource)
		f.Resource.IsFit = blocker == "" && IsCandidate(r, s) && !p.readiness.blocksStart()
		if r.Facts.RemovedBy != "" { // Without a record, quorum would not stop a service that runs.
			f.Intent = rules.Leave
		}
	} else {
		p.eviction.hasLostDaemon = true
	}
	if move.Maintenance() != "" && !move.Here { // The maintenance replaces the data, so earlier failures no longer count.
		p.machine.ForgetFailures()
	}
	f.IsSettled = p.isSettled() && move == nil && p.fileErr == nil // A move expires without an event, and an error may go away without one.
	f.Now = servicefile.Now()
	d := p.machine.Step(&f)
	if err := p.updateAddresses(&d, f.Now); err != nil {
		p.machine.Fail(f.Now, err.Error())
		d.Idle = 0
	}
	p.act(&d, r)
	p.updateWatch()
	if r == nil || !f.Resource.HasQuorum || f.HasAddresses && !p.machine.HasAddress(f.Now) {
		p.watch.ignoreCheckFailure()
	}
	if p.machine.Phase != p.phase {
		p.wake()
	}
	p.readiness.setInput(r, s, p.machine.Phase, !p.isSettled())
	p.updateReadiness(r, blocker)
	p.report(blocker)
	return d.Idle
}

// readService rereads the service file. While the service is on this node, changed mounts, addresses and units are
// ignored, so that a stop undoes exactly what was started.
func (p *promoter) readService() {
	s, err := servicefile.Read(p.resource)
	p.fileErr = err
	switch {
	case err != nil:
	case s == nil:
		p.service = p.service.InMode(servicefile.Stopped)
	case p.machine.Phase == rules.Standby || s.HasSameParts(p.service):
		p.service = s
	default:
		p.service = p.service.InMode(s.Mode)
	}
}

func (p *promoter) intent(move *servicefile.Move) rules.Intent {
	switch {
	case p.isQuitting || p.service.Mode == servicefile.Stopped:
		return rules.Leave
	case p.service.Mode == servicefile.Paused && move.Maintenance() == "":
		return rules.Freeze
	case move == nil:
		return rules.Compete
	case move.Here:
		return rules.Take
	}
	return rules.Leave
}

// blocker returns why this node would not start the service, or "". err is the error from querying the daemon.
func (p *promoter) blocker(r *control.Resource, err error) string {
	switch {
	case err != nil:
		return err.Error()
	case p.fileErr != nil:
		return fmt.Sprintf("%v. Correct the file, or repeat 'urbdadm service' with all its options", p.fileErr)
	case WhyIneligible(r) != "":
		return WhyIneligible(r)
	case p.machine.Phase == rules.Standby && IsCandidate(r, p.service) && !HasUnitFiles(p.resource, p.service):
		return fmt.Sprintf("systemd's files for the service are missing or were changed. Run 'urbdadm service %s resume' to write them", p.resource)
	case IsCandidate(r, p.service):
		return mayRunElsewhere(r)
	}
	return ""
}

func (p *promoter) act(d *rules.Decision, r *control.Resource) {
	if d.Reboot {
		p.log.Error().Str("why", p.machine.Stuck).Msg("resetting the node, because the service does not stop")
		// An orderly reboot would wait for the same things as the stop.
		p.log.Error().Err(unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART)).Msg("the reset has failed")
	}
	if d.Kill {
		p.log.Warn().Msg("killing the programs of the service")
		go worker{resource: p.resource, service: p.service, log: p.log}.kill(context.Background())
	}
	if d.Evict {
		p.killHolders(d.Force)
	}
	if d.Cancel {
		p.cancelJob()
	}
	if job := d.Begin; job != rules.NoJob {
		ctx, cancel := context.WithCancel(context.Background())
		w, done := worker{p.resource, p.setup, p.service, r, p.log}, make(chan error, 1)
		p.done, p.cancelJob = done, cancel
		go func() { done <- w.do(ctx, job) }()
	}
}

func (p *promoter) finish(err error) {
	p.cancelJob()
	p.done = nil
	if err == nil {
		p.lastError = ""
	} else if err.Error() != p.lastError && !errors.Is(err, context.Canceled) { // Jobs are repeated several times a second.
		p.lastError = err.Error()
		p.log.Warn().Err(err).Stringer("phase", p.machine.Phase).Msg("a step has failed")
	}
	p.machine.Done(servicefile.Now(), err)
}

// updateWatch starts or stops the watch, so that there is one exactly while the service runs.
func (p *promoter) updateWatch() {
	// The administrator may stop and start the units of a paused service. That must not count as a failure after the
	// pause.
	isRunning := p.machine.Phase == rules.Running && p.service.Mode != servicefile.Paused
	if p.watch != nil && (!isRunning || p.watch.service.CheckCommand != p.service.CheckCommand) {
		p.watch.stop()
		p.watch = nil
	}
	if isRunning && p.watch == nil {
		p.watch = startWatch(p.resource, p.service, p.isInherited, p.node, p.events.Wake)
	}
	p.isInherited = p.isInherited && p.machine.Phase == rules.Running
}

// report logs what has changed, and writes the status.
func (p *promoter) report(blocker string) {
	m, now := &p.machine, servicefile.Now()
	s := servicefile.Status{At: p.status.At, Mode: p.service.Mode, Blocker: blocker, Stuck: m.Stuck, Failures: m.Failures}
	s.Unfenced, s.FailsEverywhere = p.unfenced, m.FailsEverywhere()
	s.FailedChecks, s.Moves = p.readiness.failedChecks(), p.readiness.tracker.history.Last().Moves
	s.Failure, s.Log, _ = strings.Cut(m.Failure, "\n")
	switch {
	case m.Phase == rules.Standby:
		s.Phase = servicefile.Standby
	case m.Phase == rules.Launching && p.service.Mode == servicefile.Paused && p.done == nil: // During a pause the administrator controls the units.
		s.Phase = servicefile.Running
	case m.Phase < rules.Running, m.AwaitsRetry(), m.Phase == rules.Running && p.watch.awaitsCheck():
		s.Phase = servicefile.Starting
	case m.Phase == rules.Running:
		s.Phase, s.LacksAddress = servicefile.Running, len(p.service.Addresses) > 0 && !m.HasAddress(now)
	default:
		s.Phase = servicefile.Stopping
	}
	if m.Phase != p.phase {
		e := p.log.Info().Stringer("from", p.phase).Stringer("to", m.Phase)
		if m.Phase == rules.Halting {
			e = e.Str("why", program.OneLine(m.Why))
		}
		e.Msg("service")
		p.phase = m.Phase
	}
	if s.FailsEverywhere && s.Failures != p.status.Failures {
		p.log.Error().Str("why", s.Failure).Msg("the service fails on every node, and stays here")
	}
	if s.Stuck != "" && s.Stuck != p.status.Stuck {
		p.log.Error().Str("why", s.Stuck).Msg("the service does not stop")
	}
	if s != p.status || isHeartbeatDue(s.At, now) {
		p.writeStatus(s)
	}
}

func (p *promoter) writeStatus(s servicefile.Status) {
	s.At = servicefile.Now()
	p.status = s
	if err := servicefile.WriteStatus(p.resource, &s); err != nil {
		p.log.Warn().Err(err).Msg("health will not know of the service")
	}
}
