package controller

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/pause"
)

// This file has the controller's background loop. Twice a second, a round compares each volume's Secret with the
// agents' last reports, and starts what package decide asks for. Both controllers fail pods over. Only the leader,
// which holds the Lease for a "term", also repairs volumes, sends events and makes backups. A round never blocks: each
// action runs in a goroutine, under a key that keeps the next round from starting it twice.

const (
	roundPeriod = 500 * time.Millisecond
	askPeriod   = time.Second
	guardPeriod = 2 * time.Second
	// findingsPeriod is how often urbd's findings are fetched. It is below eventDelay, so a finding is seen twice
	// before it becomes an event.
	findingsPeriod = 10 * time.Second
	retryPeriod    = 15 * time.Second // A repair that has failed waits so long.
	apiLimit       = 10 * time.Second
	// eventDelay is how long a condition has to last before the claim gets an event about it.
	eventDelay = 15 * time.Second
	// eventRefresh is how often a warning is repeated, so that its event does not expire.
	eventRefresh = 30 * time.Minute
	// repeatPeriod is how often a repair that fails again and again says so.
	repeatPeriod = 5 * time.Minute
)

// watch is the state that lasts from round to round. Only the goroutine of Watch uses it.
type watch struct {
	*Controller
	timers decide.Timers
	told   map[string]lastEvent // The last warning of each volume that is not well.
}

type lastEvent struct {
	text string
	at   time.Time
}

// Watch checks all volumes in rounds, until ctx ends.
func (c *Controller) Watch(ctx context.Context) {
	c.locateWitness(ctx)
	for r := (&watch{Controller: c, told: map[string]lastEvent{}}); ctx.Err() == nil; _ = pause.For(ctx, roundPeriod) {
		r.round(ctx)
	}
}

func (r *watch) round(ctx context.Context) {
	r.timers.Begin(time.Now())
	w, all, term := r.world(), r.cluster.Volumes(), r.leading()
	r.askAll(ctx, w)
	u, wishes := r.usage(all), r.wishes()
	for _, v := range all {
		if v.ID == "" {
			continue
		}
		claim, wishes := u.claims[v.ID], u.wishes(v, wishes)
		overdue, lost := decide.OverdueOf(v, w, wishes.Pods, &r.timers, r.RebuildAfter), decide.Lost(v, w, &r.timers, r.FailOverAfter)
		for _, node := range lost {
			r.failOver(ctx, v.ID, node, claim, r.cluster.Pods(claim.String()))
		}
		if term != nil || len(lost) > 0 && len(wishes.Pods) > 0 { // The leader may have died with that node, and the pod needs a label to start.
			r.label(ctx, v, w, wishes.Pods, overdue)
		}
		if term == nil {
			continue
		}
		r.tellCondition(term, v, w, claim, u)
		if step := decide.Next(v, w, all, wishes, overdue); step.Action != decide.Nothing {
			r.repair(term, v.ID, claim, overdue, turnOf(v, step, wishes.Pods))
		}
	}
	if term != nil {
		r.reconcileUnowned(term, w, all, u.claims)
		r.startArchiveJobs(term, w, all, u)
		r.guard(term)
	}
	maps.DeleteFunc(r.told, func(id string, _ lastEvent) bool { return u.claims[id].Name == "" })
}

// askAll begins the questions that are due.
func (r *watch) askAll(ctx context.Context, w decide.World) {
	every := func(period time.Duration, key string, job func()) {
		r.start(key, func() {
			next := time.Now().Add(period - roundPeriod/2)
			job()
			_ = pause.For(ctx, time.Until(next))
		})
	}
	every(findingsPeriod, "locate the witness", func() { r.locateWitness(ctx) })
	for _, n := range w {
		if n.Topology != "" {
			every(askPeriod, "ask "+n.Name, func() { r.ask(n, "") })
		}
		if n.Report != nil {
			every(findingsPeriod, "findings of "+n.Name, func() { r.fetchFindings(ctx, n) })
		}
	}
}

// guard updates the guards: the pods whose disruption budgets block a drain while a volume needs their node.
func (c *Controller) guard(term context.Context) {
	c.call(term, "guard", func(ctx context.Context) error {
		defer func() { _ = pause.For(term, guardPeriod) }()
		return c.cluster.Guard(ctx, func(has map[string]decide.Guard) map[string]decide.Guard {
			return decide.Guards(c.cluster.Volumes(), c.world(), has)
		})
	})
}

// call makes requests to the API server in the background. The next round asks again for what has failed.
func (c *Controller) call(ctx context.Context, key string, do func(context.Context) error) {
	c.start(key, func() {
		ctx, cancel := context.WithTimeout(ctx, apiLimit)
		defer cancel()
		if err := do(ctx); err != nil {
			c.log.Warn().Str("job", key).Err(err).Msg("the API server has not done it")
			_ = pause.For(ctx, askPeriod)
		}
	})
}

// failOver deletes the pods of a node that has lost their volume. It removes the node's label first, so that they
// cannot start there again.
func (c *Controller) failOver(ctx context.Context, id, node string, claim Claim, pods []Pod) {
	for _, p := range pods {
		if p.Node != node || !p.MayMove {
			continue
		}
		c.call(ctx, "move "+p.UID, func(ctx context.Context) error {
			if err := c.cluster.Label(ctx, node, id, false); err != nil {
				return err
			}
			if err := c.cluster.DeletePod(ctx, p); err != nil {
				return err
			}
			c.tell(ctx, id, claim, Event{true, "FailOver", fmt.Sprintf("%s has lost the volume, so the pod %s was deleted, and starts on another node.", node, p.Name)})
			return nil
		})
	}
}

// tell logs an event, and adds it to the volume's claim if there is one.
func (c *Controller) tell(ctx context.Context, id string, claim Claim, e Event) {
	c.log.Info().Str("volume", id).Str("reason", e.Reason).Msg(e.Message)
	if claim.Name == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, apiLimit)
	defer cancel()
	if err := c.cluster.Tell(ctx, claim, e); err != nil {
		c.log.Warn().Str("volume", id).Err(err).Msg("the claim has not got its event")
	}
}

// shouldReportFailure reports whether the claim of a volume has had no event about a failed repair lately.
func (c *Controller) shouldReportFailure(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.failures, func(_ string, at time.Time) bool { return time.Since(at) > repeatPeriod })
	_, isTold := c.failures[id]
	if !isTold {
		c.failures[id] = time.Now()
	}
	return !isTold
}

// label puts a volume's label on exactly those Nodes that may run its pods.
func (c *Controller) label(ctx context.Context, v *volume.Volume, w decide.World, pods []decide.Pod, overdue decide.Overdue) {
	if v.Phase != volume.Ready && v.Phase != volume.Deleting || w.Overtaken(v) != nil || w.Dispute(v) != "" {
		return
	}
	wanted := decide.MayRun(v, w, pods, overdue)
	for _, n := range w {
		if mayRun := slices.Contains(wanted, n.Name); mayRun != slices.Contains(n.Labels, v.ID) {
			c.setLabel(ctx, n.Name, v.ID, mayRun)
		}
	}
}

func (c *Controller) setLabel(ctx context.Context, node, id string, isSet bool) {
	c.call(ctx, "label "+node+" "+id, func(ctx context.Context) error { return c.cluster.Label(ctx, node, id, isSet) })
}

// tellCondition sends a claim an event when the health of its volume has changed, and has stayed so for eventDelay.
func (r *watch) tellCondition(ctx context.Context, v *volume.Volume, w decide.World, claim Claim, u *usage) {
	level, message := u.condition(v, w)
	text := decide.ConditionKey(v, w, u.pods(v)) + decide.LostSnapshots(u.archive(v.ID)) + u.lateBackup(v)
	last, wasUnwell := r.told[v.ID]
	isNew := text != last.text || time.Since(last.at) > eventRefresh
	if claim.Name == "" || v.Phase != volume.Ready || !r.timers.Lasts(v.ID, "", text, isNew && (level != health.OK || wasUnwell), eventDelay) {
		return
	}
	r.told[v.ID] = (lastEvent{text, time.Now()})
	if level == health.OK {
		delete(r.told, v.ID)
	}
	reason := map[health.Level]string{health.OK: "VolumeHealthy", health.Warning: "VolumeDegraded", health.Critical: "VolumeUnavailable"}[level]
	go r.tell(ctx, v.ID, claim, Event{level != health.OK, reason, message})
}

// reconcileUnowned adopts the volumes that have a PersistentVolume and no Secret, and removes the labels of volumes
// that are gone.
func (c *Controller) reconcileUnowned(ctx context.Context, w decide.World, all []*volume.Volume, claims map[string]Claim) {
	for _, id := range w.Unowned(all) {
		if claim, isWanted := claims[id]; isWanted {
			c.repair(ctx, id, claim, decide.Overdue{}, nil)
		}
	}
	for _, n := range w {
		for _, id := range n.Labels {
			if n.Report != nil && n.Report.Copies[id] == nil && !slices.ContainsFunc(all, func(v *volume.Volume) bool { return v.ID == id }) {
				c.setLabel(ctx, n.Name, id, false)
			}
		}
	}
}

// turnOf returns the keys that a step has to occupy. A node takes part in one rebuild at a time, unless a pod waits for it.
func turnOf(v *volume.Volume, step decide.Step, pods []decide.Pod) (keys []string) {
	if step.Action == decide.Apply && !slices.ContainsFunc(pods, func(p decide.Pod) bool { return p.IsStuck }) {
		for _, m := range v.Members {
			keys = append(keys, "rebuild on "+m.Node)
		}
	}
	return keys
}

// repair takes the next step of a volume in the background. It decides again, from the current Secret and fresh
// reports. turn has the keys of turnOf. While those are busy it asks no agent, because hundreds of volumes may wait
// after the loss of a node.
func (c *Controller) repair(ctx context.Context, id string, claim Claim, overdue decide.Overdue, turn []string) {
	c.start("repair "+id, func() {
		unlock, _ := c.locks.Try(id)
		if unlock == nil {
			return
		}
		var err error
		if release := c.occupy(turn...); release != nil {
			err = c.takeNextStep(ctx, id, claim, overdue, turn)
			release()
		}
		unlock()
		if err != nil && ctx.Err() == nil {
			if !c.shouldReportFailure(id) {
				claim = Claim{} // Only the log has every try.
			}
			c.tell(ctx, id, claim, Event{true, "RepairFailed", err.Error()})
			_ = pause.For(ctx, retryPeriod)
		}
	})
}

// takeNextStep reloads a volume, chooses its next step, and carries that out if turn has the keys that the step needs.
func (c *Controller) takeNextStep(ctx context.Context, id string, claim Claim, overdue decide.Overdue, turn []string) error {
	_, isWanted := c.cluster.Claims()[id]
	v, w, err := c.load(ctx, id, isWanted)
	if v == nil {
		return err
	}
	step, err := c.chooseStep(ctx, v, w, overdue)
	switch needed := turnOf(v, step, c.usage(nil).pods(v)); {
	case err != nil:
		return err
	case step.Action == decide.Replace:
		c.tell(ctx, id, claim, Event{true, "Rebuilding", step.Why})
		return nil
	case needed != nil && !slices.Equal(needed, turn): // The next round asks for that turn.
		return nil
	}
	return c.take(ctx, v, w, step)
}

// chooseStep returns the next step of a volume. If the step replaces members, chooseStep decides again from uncached
// Secrets, and stores the result under the same lock, so that no other volume counts on the same space.
func (c *Controller) chooseStep(ctx context.Context, v *volume.Volume, w decide.World, overdue decide.Overdue) (decide.Step, error) {
	next := func(all []*volume.Volume) decide.Step {
		return decide.Next(v, w, all, c.usage(all).wishes(v, c.wishes()), overdue)
	}
	if step := next(c.cluster.Volumes()); step.Action != decide.Replace {
		return step, nil
	}
	c.placing.Lock()
	defer c.placing.Unlock()
	all, err := c.cluster.ReadVolumes(ctx, "")
	if err != nil {
		return decide.Step{}, err
	}
	step := next(all)
	if step.Action == decide.Replace {
		err = c.take(ctx, v, w, step)
	}
	return step, err
}
