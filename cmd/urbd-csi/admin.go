package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/controller"
)

// This file has the commands that an administrator runs in the pod of a controller.

const listingTimeout = 30 * time.Second

// adminCommand declares the common flags. The function that it returns calls do with a controller that never takes the
// Lease.
func adminCommand(flags *flag.FlagSet, o *controller.Options, do func(context.Context, *controller.Controller) error) func(context.Context) error {
	connect := clusterFlags(flags, o)
	return func(ctx context.Context) error {
		following, stop := context.WithCancelCause(ctx)
		defer stop(nil)
		limit := time.AfterFunc(listingTimeout, func() { stop(fmt.Errorf("it has taken more than %v", listingTimeout)) })
		cluster, err := connect(following)
		limit.Stop()
		if err != nil {
			return err
		}
		return do(ctx, controller.New(*o, cluster, zerolog.Nop()))
	}
}

func healthCommand(flags *flag.FlagSet) func(context.Context) error {
	var o controller.Options
	flags.BoolVar(&o.SkipsLately, "now", false, "Leave out the troubles of the last minutes that may be over.")
	return adminCommand(flags, &o, func(ctx context.Context, c *controller.Controller) error {
		return exitCode(c.PrintHealth(ctx, os.Stdout))
	})
}

func rescueCommand(flags *flag.FlagSet) func(context.Context) error {
	node := flags.String("node", "", "The Node whose disk counts, if several have one.")
	yes := flags.Bool("yes", false, "Give up what only the lost nodes had. Without it, nothing is changed.")
	return adminCommand(flags, &controller.Options{}, func(ctx context.Context, c *controller.Controller) error {
		return c.Rescue(ctx, flags.Arg(0), *node, *yes, os.Stdout)
	})
}

func leftoversCommand(flags *flag.FlagSet) func(context.Context) error {
	return adminCommand(flags, &controller.Options{}, func(_ context.Context, c *controller.Controller) error {
		c.PrintLeftovers(os.Stdout)
		return nil
	})
}

func removeCommand(flags *flag.FlagSet) func(context.Context) error {
	yes := flags.Bool("yes", false, "Delete the data. Without it, nothing is changed.")
	return adminCommand(flags, &controller.Options{}, func(ctx context.Context, c *controller.Controller) error {
		return c.Remove(ctx, flags.Arg(0), *yes, os.Stdout)
	})
}

func backupsCommand(flags *flag.FlagSet) func(context.Context) error {
	return adminCommand(flags, &controller.Options{}, func(ctx context.Context, c *controller.Controller) error {
		return c.PrintBackups(ctx, os.Stdout)
	})
}

func recoverCommand(flags *flag.FlagSet) func(context.Context) error {
	return adminCommand(flags, &controller.Options{}, func(ctx context.Context, c *controller.Controller) error {
		return c.Recover(ctx, flags.Arg(0), os.Stdout, os.Stderr)
	})
}

func repairCommand(flags *flag.FlagSet) func(context.Context) error {
	return adminCommand(flags, &controller.Options{}, func(ctx context.Context, c *controller.Controller) error {
		return c.Repair(ctx, flags.Arg(0), os.Stdout)
	})
}

func forgetCommand(flags *flag.FlagSet) func(context.Context) error {
	yes := flags.Bool("yes", false, "Delete the backups and snapshots. Without it, nothing is changed.")
	return adminCommand(flags, &controller.Options{}, func(ctx context.Context, c *controller.Controller) error {
		return c.Forget(ctx, flags.Arg(0), *yes, os.Stdout)
	})
}
