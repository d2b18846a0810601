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

// This file lets a daemon in a container tell a shutdown of the machine from its own replacement. Both send SIGTERM. At
// a shutdown all containers get the signal at once, so the daemon has to go on serving the last writes of the others.
// Before a replacement, the orchestrator runs a hook that creates a file, and the daemon then ends at once.

const (
	stopNoticeEnv = "URBD_STOP_NOTICE" // This variable has the path of the hook's file.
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
