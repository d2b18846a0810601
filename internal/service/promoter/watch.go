package promoter

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/proc/systemd"
	"github.com/urbd/urbd/internal/service/promoter/changes"
	"github.com/urbd/urbd/internal/service/promoter/members"
	"github.com/urbd/urbd/internal/service/promoter/rules"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file monitors a running service, and gives the main loop a rules.Condition that says whether it works. It
// watches the file systems, the command of --check, and the vital units, which are those without which the service does
// not work.

// watchPeriod is how often the units are polled while they change, and the file systems always. No event reports that a
// file system has shut down, or has become read-only after an error.
const watchPeriod = time.Second

// A watch monitors whether a started service works. The units, the file systems and the check command each have a
// goroutine, because each of them may hang.
type watch struct {
	resource string
	service  *servicefile.Service
	stop     context.CancelFunc
	changed  func() // Called when the result of condition or awaitsCheck may have changed.

	isShuttingDown atomic.Bool

	mu                  sync.Mutex
	units, files, check rules.Condition
	isChecked           bool          // The check has passed once, or there is none.
	ignoreBefore        time.Duration // A failed check that began before this time is ignored; see ignoreCheckFailure.
}

// startWatch begins to watch a service. isInherited is true if an earlier promoter has started it.
func startWatch(resource string, s *servicefile.Service, isInherited bool, node *changes.Watcher, changed func()) *watch {
	ctx, cancel := context.WithCancel(context.Background())
	w := &watch{resource: resource, service: s, stop: cancel, changed: changed, isChecked: s.CheckCommand == ""}
	go w.watchUnits(ctx, node.Listen(ctx), isInherited)
	if len(s.Mounts) > 0 {
		go w.watchFileSystems(ctx)
	}
	if s.CheckCommand != "" {
		go w.runChecks(ctx)
	}
	return w
}

func (w *watch) set(part *rules.Condition, to rules.Condition) {
	w.checkForShutdown(to.Failure)
	w.mu.Lock()
	defer w.mu.Unlock()
	if *part != to {
		*part = to
		w.changed()
	}
}

// checkForShutdown detects a failure that is merely caused by a shutdown of the node, which stops the units before the
// promoter.
func (w *watch) checkForShutdown(failure string) {
	if failure != "" && queuedJob(w.resource) == "stop" {
		w.isShuttingDown.Store(true)
	}
}

// seesShutdown reports whether the service has ended because the node shuts down. w may be nil.
func (w *watch) seesShutdown() bool { return w != nil && w.isShuttingDown.Load() }

// condition returns the worst known condition. w may be nil.
func (w *watch) condition() (c rules.Condition) {
	if w == nil {
		return c
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, part := range []rules.Condition{w.files, w.units, w.check} {
		if part.Failure != "" {
			return part
		}
		c.IsDegraded = c.IsDegraded || part.IsDegraded
	}
	return c
}

// awaitsCheck reports whether the check has yet to pass for the first time. w may be nil.
func (w *watch) awaitsCheck() bool {
	if w == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.isChecked
}

// ignoreCheckFailure records that urbd itself keeps the service from answering, as when quorum is lost, so that a check
// that is running now does not count as failed. w may be nil.
func (w *watch) ignoreCheckFailure() {
	if w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.ignoreBefore = servicefile.Now()
	}
}

func (w *watch) watchFileSystems(ctx context.Context) {
	for ; ctx.Err() == nil; _ = pause.For(ctx, watchPeriod) {
		var c rules.Condition
		for _, m := range w.service.Mounts {
			if why := whyUnusable(m); why != "" {
				c = rules.Condition{Failure: why, NeedsRestart: true}
			}
		}
		w.set(&w.files, c)
	}
}

func (w *watch) watchUnits(ctx context.Context, events *changes.Listener, isInherited bool) {
	var vital []*vitalUnit
	for {
		set, err := FindMembers(ctx, w.resource, w.service)
		if err == nil {
			vital = vitalUnits(ctx, &set, isInherited)
			break
		}
		if pause.For(ctx, watchPeriod) != nil {
			return
		}
	}
	for ; ctx.Err() == nil; _ = events.Await(ctx, watchPeriod, nil) {
		c, err := w.evaluate(ctx, vital)
		if err == nil { // While systemd does not answer, nothing new is known.
			w.set(&w.units, c)
		}
		if err != nil || c != (rules.Condition{}) { // The detection of crash loops depends on time, so keep polling.
			events.Wake()
		}
	}
}

func (w *watch) evaluate(ctx context.Context, vital []*vitalUnit) (rules.Condition, error) {
	mounts, err := systemd.States(ctx, mountUnits(w.service)...)
	if i := slices.IndexFunc(mounts, HasEnded); i >= 0 {
		return rules.Condition{Failure: explainEnd(ctx, mounts[i]), NeedsRestart: true}, nil
	}
	if err = errors.Join(err, pollUnits(ctx, vital)); err != nil {
		return rules.Condition{}, err
	}
	return evaluateUnits(ctx, vital), nil
}

// A vitalUnit is a member without which the service does not work.
type vitalUnit struct {
	members.Member
	state     systemd.State
	wasActive bool
	isJob     bool // The service has exited by itself, and is of a type that may do so when its work is done.
	restarts  rules.Restarts
}

// vitalUnits returns the members to monitor. For a service inherited from the previous promoter, it leaves out the
// wanted units that were not running.
func vitalUnits(ctx context.Context, set *members.Set, isInherited bool) (vital []*vitalUnit) {
	var alive []string
	if isInherited {
		alive, _ = Alive(ctx, set) // The named units are watched in any case.
	}
	for _, m := range set.Members {
		if m.IsNamed || m.IsVital && (!isInherited || m.IsOnDemand || slices.Contains(alive, m.Name)) {
			vital = append(vital, &vitalUnit{Member: m})
		}
	}
	return vital
}

func pollUnits(ctx context.Context, vital []*vitalUnit) error {
	if len(vital) == 0 {
		return nil
	}
	return systemd.Ask(ctx, func(ctx context.Context, conn *systemd.Conn) error {
		for _, u := range vital {
			states, err := conn.ListUnitsByNamesContext(ctx, []string{u.Name})
			if err != nil || len(states) != 1 {
				return fmt.Errorf("no state of %s: %w", u.Name, err)
			}
			u.state = states[0]
			u.wasActive = u.wasActive || u.state.ActiveState == "active"
			if filepath.Ext(u.Name) == ".service" {
				if err := u.pollService(ctx, conn); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

func (u *vitalUnit) pollService(ctx context.Context, conn *systemd.Conn) (err error) {
	if HasEnded(u.state) {
		const exited = int32(1) // CLD_EXITED
		var p properties
		p, err = conn.GetUnitTypePropertiesContext(ctx, u.Name, "Service")
		u.isJob = slices.Contains([]string{"simple", "exec", "idle"}, p.text("Type")) && p.text("Restart") != "always" && p["ExecMainCode"] == exited
		return err
	}
	count, err := conn.GetServicePropertyContext(ctx, u.Name, "NRestarts")
	if err == nil {
		n, _ := count.Value.Value().(uint32)
		u.restarts.Observe(servicefile.Now(), n, u.state.ActiveState == "active", u.state.SubState == "auto-restart")
	}
	return err
}

func evaluateUnits(ctx context.Context, vital []*vitalUnit) (c rules.Condition) {
	for _, u := range vital {
		hasStopped := u.IsNamed || u.wasActive && !u.IsOnDemand && !u.isJob
		switch {
		case HasEnded(u.state) && (hasStopped || u.state.ActiveState == "failed" || isAllOver(vital, u)):
			return rules.Condition{Failure: explainEnd(ctx, u.state)}
		case u.restarts.IsLoop():
			return rules.Condition{Failure: u.Name + " keeps ending, although systemd restarts it\n" + recentLog(ctx, u.Name)}
		}
		c.IsDegraded = c.IsDegraded || u.restarts.IsRecent()
	}
	return c
}

// isAllOver reports whether u and all other vital units that belong to the same named unit have ended. Targets do not
// count, and the result is false for a unit that starts on demand.
func isAllOver(vital []*vitalUnit, u *vitalUnit) bool {
	isAlive := func(other *vitalUnit) bool {
		isTarget := filepath.Ext(other.Name) == ".target"
		return other.Root == u.Root && !isTarget && !HasEnded(other.state)
	}
	return !u.IsOnDemand && !slices.ContainsFunc(vital, isAlive)
}
