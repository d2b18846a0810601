package main

import (
	"context"
	"os"
	"os/signal"
	"runtime"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/witness"
)

// runWitness is "urbd witness".
func runWitness(args []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), unix.SIGTERM, unix.SIGINT)
	defer stop()
	signal.Ignore(unix.SIGHUP, unix.SIGPIPE) // A witness outlives the terminal, and the reader of its log.
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(1) // A packet is less work than waking a second thread for it.
	}
	c := witness.Command{Out: os.Stdout, Err: os.Stderr,
		NewLog: func(format, level string) (zerolog.Logger, error) {
			return newLog(options{logFormat: format, logLevel: level}, nil)
		},
		Ready: func() { _ = notify("READY=1") }, // systemd ends a unit that it does not hear of.
	}
	return c.Run(ctx, args)
}
