package repeater

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/ondisk/removed"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/service/promoter"
	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/internal/statefile"
)

// This file is the main loop of a node's backup unit, the systemd service that follows a schedule. Each step polls the
// destination ("the folder"), asks turn.go whether this node should send a backup now, and publishes a status file for
// health. A round is one backup or verification, and runs in the background. Times are by the steady clock of watch.go,
// which is never set.

const (
	// maxPollPeriod limits how long it takes health to notice that the folder is gone.
	maxPollPeriod = 30 * time.Second
	// maxResticPollPeriod is longer, because each poll costs a second of CPU time, and requests that a cloud charges
	// for.
	maxResticPollPeriod = longestPause
	// maintenancePeriod is the time between two verifications, if backups are rarer than that. Each backup verifies
	// too.
	maintenancePeriod = time.Hour
)

// environment has all I/O of a unit, so that tests can replace it.
type environment struct {
	now         func() moment
	resource    func() *control.Resource // It is nil if the resource is not up.
	list        func(context.Context) (model.Listing, error)
	askPeers    func(context.Context, *control.Resource) (peerReport, error)
	send        func(ctx context.Context, folderID string, retention *model.Retention, progress func(backup.Step, int64, int64)) (backup.Result, error)
	maintain    func(context.Context) error
	writeStatus func(farcopy.Status) error
	removed     func() []removed.Node // The nodes that were removed in their absence.
	giveUp      func(ctx context.Context, state string) error
}

// runner follows the schedule of one resource.
type runner struct {
	environment
	name      string
	schedule  farcopy.Schedule
	retention *model.Retention // It is what the options of the schedule give, or nil.
	log       zerolog.Logger
	turn      turn
	watch     watch

	isPolling chan struct{} // It has an element while a poll is under way, which may hang in a file system.
	asksPeers bool          // This diskless node got its last status from a peer.
	seen      observation   // The result of the last poll that has reached the folder.
	polled    time.Time     // When the last poll began, or that of the peer who has told of it.
	pollErr   error
	sendErr   error // That of this node's last backup, unless another node has sent one since.
	// The round that is under way, or nil.
	round *round
	// This node begins no round before then.
	restsUntil   time.Time
	maintainedAt time.Time

	mu     sync.Mutex
	status farcopy.Status // Its times are by the steady clock.
}

// Run makes a backup of a resource whenever it is this node's turn, until ctx ends. o has the options of b's schedule,
// and attachments returns the files that each backup stores beside the volumes.
func Run(ctx context.Context, b *farcopy.Backup, o backup.Options, attachments func() map[string][]byte, log zerolog.Logger) {
	date, boot := time.Now().Round(0), servicefile.Now()
	world := environment{
		now: func() moment {
			steady := date.Add(servicefile.Now() - boot)
			return moment{steady, time.Since(steady).Round(time.Second)}
		},
		resource: func() *control.Resource {
			r, _ := promoter.LoadResource(o.Resource) // health says why a resource is not there.
			return r
		},
		list:     func(ctx context.Context) (model.Listing, error) { return list(ctx, o.Destination) },
		askPeers: func(ctx context.Context, r *control.Resource) (peerReport, error) { return askPeers(ctx, r, b.Folder) },
		send: func(ctx context.Context, folderID string, retention *model.Retention, progress func(backup.Step, int64, int64)) (backup.Result, error) {
			o := o
			o.Retention = retention
			// The poll has just found the folder.
			o.FolderID, o.Anew, o.AnyDate, o.Progress = folderID, false, true, progress
			r, _ := promoter.LoadResource(o.Resource) // The backup says why a resource is not there.
			o.Attachments, o.Origin = attachments(), originOf(r)
			return send(ctx, o)
		},
		maintain:    func(ctx context.Context) error { return maintain(ctx, o.Destination) },
		writeStatus: func(s farcopy.Status) error { return farcopy.WriteStatus(o.Resource, s) },
		removed: func() []removed.Node {
			nodes, _ := removed.Nodes(statefile.NewHome(statefile.Usual(), o.Resource)) // The daemon tells of a file that cannot be read.
			return nodes
		},
		giveUp: func(ctx context.Context, state string) error {
			_, err := o.Destination.Pin(ctx, state, model.GivenUp, io.Discard)
			return err
		},
	}
	r := newRunner(world, o.Resource, o.Node, b, log)
	r.retention = o.Retention
	r.run(ctx)
}

func newRunner(world environment, resource, node string, b *farcopy.Backup, log zerolog.Logger) *runner {
	r := &runner{environment: world, name: resource, schedule: b.Schedule, log: log, turn: turn{node: node, period: b.Period()},
		watch: watch{number: b.Status.Number, taken: b.Status.Newest, own: identity{resource: resource, nodes: []string{node}}},
		seen:  observation{number: b.Status.Number, newest: b.Status.Newest, sender: b.Status.Sender}, isPolling: make(chan struct{}, 1), status: b.Status}
	r.maintainedAt = r.now().steady
	r.status.Folder, r.status.Since = b.Folder, cmp.Or(b.Status.Since, r.maintainedAt)
	r.status.IsSending, r.status.IsCopying = false, false
	return r
}

func (r *runner) run(ctx context.Context) {
	var pulse sync.WaitGroup
	defer pulse.Wait()
	pulse.Go(func() {
		for ctx.Err() == nil {
			r.publish(func(*farcopy.Status) {})
			_ = pause.For(ctx, farcopy.StatusPeriod) // The loop looks at ctx.
		}
	})
	longest := maxPollPeriod
	if r.schedule.IsRestic {
		longest = maxResticPollPeriod
	}
	for ctx.Err() == nil {
		next := time.After(min(r.step(ctx), longest))
		select {
		case <-ctx.Done():
		case <-next:
		case <-r.round.ended():
			r.finishRound()
		}
	}
	if r.round != nil {
		<-r.round.ended() // A first backup notes how far it has come.
	}
}

// step polls the destination, and begins a backup if it is this node's turn. It returns how long to wait before the
// next step.
func (r *runner) step(ctx context.Context) time.Duration {
	resource := r.resource()
	self := fitnessOf(resource)
	r.poll(ctx, resource)
	if r.pollErr == nil && self.isFit && !isDiskless(resource) && r.isAheadByRemovedNode(resource) {
		r.giveUpNewest(ctx, resource)
	}
	if ctx.Err() != nil { // The unit is being stopped, which is no error.
		return 0
	}
	defer r.publishObservation(self)
	now := r.now().steady
	if r.round != nil && r.round.hasStalled() {
		r.sendErr = errStalled
	}
	if r.pollErr != nil || r.round != nil || now.Before(r.restsUntil) {
		r.turn.forget()
		if rest := r.restsUntil.Sub(now); rest > 0 {
			return min(rest, r.turn.pause())
		}
		return r.turn.pauseAfter(r.seen)
	}
	wait := r.turn.decide(now, r.seen, self)
	switch {
	case wait == 0:
		r.round, r.maintainedAt = r.startBackup(ctx, self), now
		return r.turn.pause()
	case wait > maxPollPeriod && now.Sub(r.maintainedAt) >= maintenancePeriod && isSameHost(r.seen.sender, r.turn.node):
		r.round, r.maintainedAt = r.startReadBack(ctx), now
	}
	return wait
}

// isAheadByRemovedNode reports whether the newest backup has writes that this node lacks, and was sent by a node that
// has since been removed. A sender that is still configured may come back with those writes.
func (r *runner) isAheadByRemovedNode(resource *control.Resource) bool {
	s := r.seen.ahead
	return s != nil &&
		!slices.ContainsFunc(resource.Connections, func(c control.Connection) bool { return isSameHost(c.Net.Name, s.Node) }) &&
		slices.ContainsFunc(r.removed(), func(n removed.Node) bool { return isSameHost(n.Name, s.Node) })
}

// giveUpNewest marks the newest backup, which has writes that the cluster has lost, as given up. The backup stays
// pinned, and no longer blocks the schedule.
func (r *runner) giveUpNewest(ctx context.Context, resource *control.Resource) {
	s := r.seen.ahead
	_, r.pollErr = pollWithTimeout(ctx, r.isPolling, func(ctx context.Context) (model.Listing, error) { return model.Listing{}, r.giveUp(ctx, s.Name()) })
	if r.pollErr == nil {
		r.log.Warn().Str("state", s.Name()).Str("sender", s.Node).Msg("a backup of a removed node has writes that the cluster lacks: it stays pinned, and the schedule goes on")
		r.sendErr, r.turn.failures, r.restsUntil = nil, 0, time.Time{}
		r.poll(ctx, resource)
	}
}

// poll sets seen and pollErr. It also runs after this node's own backup, so the status reflects only what the
// destination shows.
func (r *runner) poll(ctx context.Context, resource *control.Resource) {
	before := r.seen
	if isDiskless(resource) {
		r.pollErr = r.pollWithoutDisk(ctx, resource)
	} else {
		r.pollErr = r.pollFolder(ctx, resource)
	}
	if r.seen.number != before.number && r.seen.number != 0 && !isSameHost(r.seen.sender, r.turn.node) {
		r.sendErr, r.turn.failures, r.restsUntil = nil, 0, time.Time{}
	}
}

func (r *runner) pollFolder(ctx context.Context, resource *control.Resource) error {
	began := r.now().steady
	r.polled = began
	l, err := pollWithTimeout(ctx, r.isPolling, r.list)
	if err == nil {
		err = checkIsBound(&r.schedule, &l)
	}
	if errors.Is(err, errVanished) {
		r.seen = observation{}
		return vanished(r.name, &r.schedule)
	} else if err != nil {
		return err
	}
	now := r.now()
	r.watch.own.update(resource, now.steady)
	r.seen = r.watch.observe(&l, began, now)
	r.seen.isOwed = r.seen.isOwed || r.seen.number < r.status.Owed
	switch {
	case r.schedule.FolderID == "" && r.seen.number != 0: // The schedule is of 0.4.
		r.schedule.FolderID = l.ID
		if err := farcopy.Write(r.name, &r.schedule); err != nil {
			r.log.Warn().Err(err).Msg("the schedule could not be bound to its folder")
		}
	case r.seen.fault == nil && r.schedule.FolderID != "" && l.ID != r.schedule.FolderID:
		r.seen.fault = replaced(r.name, &r.schedule)
	}
	return nil
}

// publishObservation writes what the runner knows to the status, and logs an error if it is new.
func (r *runner) publishObservation(self fitness) {
	var text string
	if err := cmp.Or(r.pollErr, r.sendErr, r.seen.fault); err != nil {
		text = err.Error()
	}
	r.publish(func(s *farcopy.Status) {
		if text != "" && text != s.Error {
			r.log.Warn().Str("error", text).Msg("the backup has failed, and is tried again")
		}
		s.Error, s.IsUnfit, s.IsBusy, s.Damaged = text, !self.isFit, r.seen.isBusy, r.seen.damaged
		s.PolledAt, s.Number, s.Newest, s.Sender = r.polled, r.seen.number, r.seen.newest, r.seen.sender
		s.Ahead = ""
		if r.seen.ahead != nil {
			s.Ahead = r.seen.ahead.Name()
		}
		if s.Number >= s.Owed {
			s.Owed = 0
		}
		s.IsSending = r.round != nil && r.round.isBackup
		if !s.IsSending {
			s.IsCopying = false
		}
	})
}

func (r *runner) publish(change func(*farcopy.Status)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.status)
	if err := r.writeStatus(r.status.Shifted(r.now().shift)); err != nil {
		r.log.Warn().Err(err).Msg("the status could not be written, so health and the metrics do not know of the backup")
	}
}
