package systemd

import (
	"context"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
)

// A State is what systemd says of a unit at one moment.
type State = dbus.UnitStatus

// States returns what systemd says of units, also of those that do not exist.
func States(ctx context.Context, units ...string) (states []State, err error) {
	if len(units) == 0 {
		return nil, nil
	}
	err = Ask(ctx, func(ctx context.Context, conn *Conn) (err error) {
		states, err = conn.ListUnitsByNamesContext(ctx, units)
		return err
	})
	return states, err
}

// Properties returns all that systemd knows of a unit.
func Properties(ctx context.Context, unit string) (all map[string]any, err error) {
	err = Ask(ctx, func(ctx context.Context, conn *Conn) (err error) {
		all, err = conn.GetAllPropertiesContext(ctx, unit)
		return err
	})
	return all, err
}

// IsEnabled reports whether the UnitFileState of a template's instance says that a boot starts it. An instance is static if
// a package, and not the administrator, has made the link to it.
func IsEnabled(unitFileState any) bool {
	return unitFileState == "enabled" || unitFileState == "static"
}

// Starting returns the units that systemd is starting, or is going to start when their turn comes. At a boot ssh may
// let an administrator in before that has ended. The set is empty if systemd does not tell.
func Starting() map[string]bool {
	return collectBestEffort(func(ctx context.Context, conn *Conn, found map[string]bool) error {
		jobs, err := conn.ListJobsContext(ctx)
		for _, job := range jobs {
			found[job.Unit] = found[job.Unit] || job.JobType == "start" || job.JobType == "restart"
		}
		return err
	})
}

// StartedButNotEnabled returns the active instances that match a pattern, and that no boot would start.
// The set is empty if systemd does not tell.
func StartedButNotEnabled(pattern string) map[string]bool {
	return collectBestEffort(func(ctx context.Context, conn *Conn, found map[string]bool) error {
		states, err := conn.ListUnitsByPatternsContext(ctx, []string{"active"}, []string{pattern})
		for _, u := range states {
			file, err := conn.GetUnitPropertyContext(ctx, u.Name, "UnitFileState")
			if err != nil {
				return err
			}
			found[u.Name] = !IsEnabled(file.Value.Value())
		}
		return err
	})
}

// collectBestEffort collects units for a report that must not wait for systemd, and that a machine without systemd
// makes too.
func collectBestEffort(collect func(context.Context, *Conn, map[string]bool) error) map[string]bool {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	found := map[string]bool{}
	_ = Ask(ctx, func(ctx context.Context, conn *Conn) error { return collect(ctx, conn, found) })
	return found
}
