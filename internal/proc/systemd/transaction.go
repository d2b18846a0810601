package systemd

import (
	"context"
	"crypto/rand"
	"strings"

	"github.com/coreos/go-systemd/v22/dbus"
	godbus "github.com/godbus/dbus/v5"
)

// This file starts or stops several units in one transaction, so that systemd keeps to their After= and Before=. Jobs that
// are queued one by one do not do that, because the first job begins before the second one exists.

// StartInOrder starts units, and waits for the end of their starts. A unit that fails is no error.
func StartInOrder(ctx context.Context, units ...string) error {
	return runJobs(ctx, "start", transaction("Wants", units), true, asOne(units))
}

// StopInOrder stops units, and waits for the end of their stops.
func StopInOrder(ctx context.Context, units ...string) error {
	return runJobs(ctx, "stop", transaction("Conflicts", units), true, asOne(units))
}

// asOne names the single job that stands for some units.
func asOne(units []string) []string {
	if len(units) == 0 {
		return nil
	}
	return []string{strings.Join(units, ", ")}
}

// transaction starts a transient slice that has a dependency on each unit. systemd has no call that takes several units,
// and no transient targets. The slice starts after the jobs of all units have ended, and then goes away by itself.
func transaction(dependency string, units []string) jobCall {
	return func(conn *Conn, ctx context.Context, _, mode string, result chan<- string) (int, error) {
		return conn.StartTransientUnitContext(ctx, "urbd_order_"+rand.Text()+".slice", mode, []dbus.Property{
			dbus.PropDescription("Ordered jobs of a service of urbd"),
			{Name: dependency, Value: godbus.MakeVariant(units)},
			dbus.PropAfter(units...),
			{Name: "DefaultDependencies", Value: godbus.MakeVariant(false)}, // The slice has to start during a shutdown too.
			{Name: "StopWhenUnneeded", Value: godbus.MakeVariant(true)},
		}, result)
	}
}
