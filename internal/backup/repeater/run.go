package repeater

import (
	"context"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/service/promoter"
)

// This file is what the unit of a node runs.

// runner keeps the schedule of one resource.
type runner struct {
	options backup.Options
	log     zerolog.Logger
	turn    turn

	lookErr, sendErr error // Those of the last look, and of this node's last backup unless another node has sent one since.

	mu     sync.Mutex
	status farcopy.Status
}

// Run repeats the backup of a resource whenever it is this node's turn, until ctx ends. o has the options of b's schedule.
func Run(ctx context.Context, b *farcopy.Backup, o backup.Options, log zerolog.Logger) {
	r := &runner{options: o, log: log, turn: turn{node: o.Node, period: b.Period()}, status: b.Status}
	r.publish(func(s *farcopy.Status) {
		s.Folder, s.IsSending, s.Error = b.Folder, false, ""
		if s.Since.IsZero() {
			s.Since = time.Now()
		}
	})
	var pulse sync.WaitGroup
	defer pulse.Wait()
	pulse.Go(func() {
		for pause.For(ctx, farcopy.StatusPeriod) == nil {
			r.publish(func(*farcopy.Status) {})
		}
	})
	for pause.For(ctx, r.step(ctx)) == nil {
	}
}

// step looks at the folder, and sends a state if it is our turn. It returns how long to wait then.
func (r *runner) step(ctx context.Context) time.Duration {
	folder, err := look(ctx, r.options.Resource, r.options.Place)
	r.lookErr = err
	if err != nil {
		r.turn.forget()
		r.publishError(ctx)
		return r.turn.pause()
	}
	r.publish(func(s *farcopy.Status) {
		if !isSameHost(folder.sender, r.turn.node) && !folder.newest.Equal(s.Newest) {
			r.sendErr = nil
		}
		s.Newest, s.Sender = folder.newest, folder.sender
	})
	r.publishError(ctx)
	resource, _ := promoter.Look(r.options.Resource) // health says why a resource is not there.
	if pause := r.turn.decide(time.Now(), folder, standingOf(resource)); pause > 0 {
		return pause
	}
	r.publish(func(s *farcopy.Status) { s.IsSending = true })
	result, err := send(ctx, r.options, r.turn.period)
	r.sendErr = err
	r.publish(func(s *farcopy.Status) { s.IsSending = false })
	r.publishError(ctx)
	if result.IsNew {
		r.log.Info().Str("state", result.Name).Bool("read_all", result.HasReadAll).Int64("changed_bytes", result.Changed).
			Int64("sent_bytes", result.Sent).Msg("a state is stored")
	}
	return r.turn.ended(result.IsNew)
}

// publishError puts the present error into the status, and logs it if it is new.
func (r *runner) publishError(ctx context.Context) {
	var text string
	switch {
	case ctx.Err() != nil: // The unit is being stopped.
	case r.lookErr != nil:
		text = r.lookErr.Error()
	case r.sendErr != nil:
		text = r.sendErr.Error()
	}
	r.publish(func(s *farcopy.Status) {
		if text != "" && text != s.Error {
			r.log.Warn().Str("error", text).Msg("the backup has failed, and is tried again")
		}
		s.Error = text
	})
}

func (r *runner) publish(change func(*farcopy.Status)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.status)
	if err := farcopy.WriteStatus(r.options.Resource, r.status); err != nil {
		r.log.Warn().Err(err).Msg("the status could not be written, so health and the metrics do not know of the backup")
	}
}
