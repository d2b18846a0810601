package main

import (
	"context"
	"os"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/pause"
)

// A machine that goes down sends SIGTERM to all containers at once, so the users of the volumes still have their last writes
// to make. An orchestrator that replaces the daemon sends the same signal, but runs a hook first, which can make a file.

const (
	stopNoticeEnv = "URBD_STOP_NOTICE" // The path of that file.
	// shutdownTimeout is below the 60 seconds after which the chart has the daemon killed.
	shutdownTimeout = 55 * time.Second
)

// outlastPrimaries returns a context that ends with signaled. If the machine goes down, it ends only when this node is
// Primary of no resource any more.
func outlastPrimaries(signaled context.Context, snapshot func() []control.Resource, log zerolog.Logger) (context.Context, context.CancelFunc) {
	notice := os.Getenv(stopNoticeEnv)
	if notice == "" {
		return context.WithCancel(signaled)
	}
	ctx, stop := context.WithCancel(context.WithoutCancel(signaled))
	forget := context.AfterFunc(signaled, func() {
		defer stop()
		if _, err := os.Stat(notice); err == nil {
			return
		}
		log.Info().Msg("no successor is announced: serving until this node is Secondary")
		defer time.AfterFunc(shutdownTimeout, stop).Stop() // A resource may not answer.
		isPrimary := func(r control.Resource) bool { return r.Info.Role == genl.RolePrimary }
		for ctx.Err() == nil && slices.ContainsFunc(snapshot(), isPrimary) {
			_ = pause.For(ctx, 100*time.Millisecond)
		}
	})
	return ctx, func() {
		forget()
		stop()
	}
}
