// Package systemd is the one way in which urbd asks systemd about units and gives it orders. It speaks D-Bus, so each
// name of a unit needs its suffix.
package systemd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
)

// A Conn is a connection to systemd.
type Conn = dbus.Conn

const (
	// queryTimeout limits a query to systemd, which answers none while it reloads.
	queryTimeout = 20 * time.Second
	// commandTimeout is how long systemd may take to accept a command, or to reload. It is systemctl's limit for a
	// reload.
	commandTimeout = 3 * time.Minute
)

// IsRunning reports whether systemd runs this machine, as sd_booted(3) does.
func IsRunning() bool {
	_, err := os.Stat("/run/systemd/system")
	return err == nil
}

// withConn prefers systemd's own socket, which is there also without a bus and during a shutdown. Only root may use
// that socket, so other users go through the bus. The connection ends with ctx.
func withConn(ctx context.Context, use func(context.Context, *Conn) error) error {
	if !IsRunning() {
		return errors.New("systemd does not run this machine")
	}
	conn, err := dbus.NewSystemdConnectionContext(ctx)
	if errors.Is(err, os.ErrPermission) {
		conn, err = dbus.NewSystemConnectionContext(ctx)
	}
	if err != nil {
		return err
	}
	defer conn.Close()
	return use(ctx, conn)
}

// Ask puts several questions to systemd over one connection.
func Ask(ctx context.Context, ask func(context.Context, *Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	if err := withConn(ctx, ask); err != nil {
		return fmt.Errorf("ask systemd: %w", err)
	}
	return nil
}

// runCommand calls give with a connection, and adds what was asked to its error. It ends the connection if systemd has
// not accepted the command in time. give calls accepted before it waits for a job, because the unit's own timeouts
// limit that wait.
func runCommand(ctx context.Context, what string, give func(ctx context.Context, conn *Conn, accepted func() bool) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	limit := time.AfterFunc(commandTimeout, func() { cancel(errors.New("it does not answer")) })
	defer limit.Stop()
	err := withConn(ctx, func(ctx context.Context, conn *Conn) error { return give(ctx, conn, limit.Stop) })
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return fmt.Errorf("systemd could not %s: %s", what, strings.ReplaceAll(strings.TrimSuffix(err.Error(), "."), "\n", "; "))
}

// Start starts units, and waits for the end of their starts.
func Start(ctx context.Context, units ...string) error {
	return runJobs(ctx, "start", (*Conn).StartUnitContext, true, units)
}

// Stop stops units, and waits for the end of their stops.
func Stop(ctx context.Context, units ...string) error {
	return runJobs(ctx, "stop", (*Conn).StopUnitContext, true, units)
}

// BeginStart is Start without the wait.
func BeginStart(ctx context.Context, units ...string) error {
	return runJobs(ctx, "start", (*Conn).StartUnitContext, false, units)
}

// BeginStop is Stop without the wait.
func BeginStop(ctx context.Context, units ...string) error {
	return runJobs(ctx, "stop", (*Conn).StopUnitContext, false, units)
}

// A jobCall queues a job for a unit. The job's result arrives on the channel.
type jobCall func(conn *Conn, ctx context.Context, unit, mode string, result chan<- string) (int, error)

// runJobs queues all jobs before it waits, so that systemd can order them. A unit that is refused does not hold up the others.
func runJobs(ctx context.Context, verb string, queue jobCall, waits bool, units []string) error {
	if len(units) == 0 {
		return nil
	}
	return runCommand(ctx, verb+" "+strings.Join(units, ", "), func(ctx context.Context, conn *Conn, accepted func() bool) error {
		results, failures := make([]chan string, len(units)), make([]error, len(units))
		for i, unit := range units {
			results[i] = make(chan string, 1)
			_, failures[i] = queue(conn, ctx, unit, "replace", results[i])
		}
		accepted()
		for i, unit := range units {
			if waits && failures[i] == nil {
				failures[i] = awaitJob(conn, unit, results[i])
			}
		}
		return errors.Join(failures...)
	})
}

// awaitJob also watches the connection, which ends with its context, and when systemd replaces its own program.
func awaitJob(conn *Conn, unit string, result <-chan string) error {
	for tick := time.Tick(50 * time.Millisecond); conn.Connected(); {
		select {
		case <-tick:
		case word := <-result:
			switch word {
			case "done", "skipped":
				return nil
			case "dependency":
				return fmt.Errorf("a unit that %s needs has failed, and 'journalctl -u %[1]s' names it", unit)
			}
			return fmt.Errorf("the job for %s has ended with the result '%s', and 'systemctl status %[1]s' says why", unit, word)
		}
	}
	return fmt.Errorf("the connection has ended before the job for %s", unit)
}

// Enable has each boot start some units. systemd reads all its files anew.
func Enable(ctx context.Context, units ...string) error {
	return changeFiles(ctx, "enable "+strings.Join(units, ", "), func(ctx context.Context, conn *Conn) error {
		_, _, err := conn.EnableUnitFilesContext(ctx, units, false, false)
		return err
	})
}

// Disable undoes Enable, and stops nothing. systemd reads all its files anew.
func Disable(ctx context.Context, unit string) error {
	return changeFiles(ctx, "disable "+unit, func(ctx context.Context, conn *Conn) error {
		_, err := conn.DisableUnitFilesContext(ctx, []string{unit}, false)
		return err
	})
}

// Reload has systemd read all its files anew.
func Reload(ctx context.Context) error {
	return changeFiles(ctx, "read its files anew", func(context.Context, *Conn) error { return nil })
}

func changeFiles(ctx context.Context, what string, change func(context.Context, *Conn) error) error {
	return runCommand(ctx, what, func(ctx context.Context, conn *Conn, _ func() bool) error {
		if err := change(ctx, conn); err != nil {
			return err
		}
		return conn.ReloadContext(ctx)
	})
}

// ResetFailed clears the failures of the units that have failed, so that they may start even if they have hit their limit
// of starts. It reports nothing, because the start that follows says what is wrong.
func ResetFailed(ctx context.Context, states []State) {
	for _, u := range states {
		if u.ActiveState == "failed" {
			_ = Ask(ctx, func(ctx context.Context, conn *Conn) error { return conn.ResetFailedUnitContext(ctx, u.Name) })
		}
	}
}
