package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/prose"
)

// This file is urbd-scrub.timer for containers, which have neither systemd nor a shell.

const (
	// scrubNights is in how many nights at the start of a month a scrub is tried. One that is complete lasts for all of them.
	scrubNights = int(control.ScrubInterval / (24 * time.Hour))
	scrubHour   = 1
	// firstScrubPause leaves the resources of a node that has just booted the time to connect.
	firstScrubPause = 10 * time.Minute
)

// scrubTimer is "urbd scrub-timer [--repair]". It runs the urbdadm that lies beside this program.
func scrubTimer(args []string, out io.Writer) error {
	if len(args) > 0 && !slices.Equal(args, []string{"--repair"}) {
		return fmt.Errorf("scrub-timer takes only --repair, and got %q. Nothing was done", args)
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	urbdadm, err := exec.LookPath(filepath.Join(filepath.Dir(self), "urbdadm"))
	if err != nil {
		return fmt.Errorf("%w. Install urbdadm in the same folder as urbd", err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	words := append([]string{"scrub", "all", "--if-due"}, args...)
	scrubMonthly(ctx, out, rand.N(time.Hour), func() error {
		scrub := exec.CommandContext(ctx, urbdadm, words...)
		scrub.Stdout, scrub.Stderr = out, out
		return scrub.Run()
	})
	return nil
}

// scrubMonthly calls scrub at the times of the timer, each put off by spread, until ctx ends.
func scrubMonthly(ctx context.Context, out io.Writer, spread time.Duration, scrub func() error) {
	next := nextScrubNight(time.Now(), spread)
	if time.Now().Day() <= scrubNights { // The node may have been off in the last night.
		next = time.Now().Add(firstScrubPause)
	}
	for ; ; next = nextScrubNight(time.Now(), spread) {
		fmt.Fprintf(out, "The resources that are due will be scrubbed at %s.\n", prose.DateWithZone(next.Unix()))
		if pause.For(ctx, time.Until(next)) != nil {
			return
		}
		if err := scrub(); err != nil && !errors.Is(ctx.Err(), context.Canceled) {
			fmt.Fprintf(out, "The scrub has ended with: %v. 'urbdadm health' says what to do.\n", err)
		}
	}
}

func nextScrubNight(now time.Time, spread time.Duration) time.Time {
	for day := now.Day(); ; day++ {
		night := time.Date(now.Year(), now.Month(), day, scrubHour, 0, 0, 0, now.Location()).Add(spread)
		if night.After(now) && night.Day() <= scrubNights {
			return night
		}
	}
}
