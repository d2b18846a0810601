package systemd

import (
	"context"
	"errors"
	"os"
	"strconv"

	"github.com/godbus/dbus/v5"
)

// Listen calls changed once it listens, and then whenever a unit has got another state, a job has ended, or systemd has
// read its files anew. It returns when ctx or the connection has ended, as when systemd replaces its program. Only root
// may call it.
//
// A question about a unit makes systemd load that unit, and announce it. That is no change, or each check would cause the
// next one. Package go-systemd hands on neither reloads nor the end of a connection, so this function does without it.
func Listen(ctx context.Context, changed func()) error {
	conn, err := dbus.Dial("unix:path=/run/systemd/private", dbus.WithContext(ctx))
	if err != nil {
		return err
	}
	defer conn.Close()
	signals := make(chan *dbus.Signal, 64)
	conn.Signal(signals)
	if err := conn.Auth([]dbus.Auth{dbus.AuthExternal(strconv.Itoa(os.Getuid()))}); err != nil {
		return err
	}
	const manager = "org.freedesktop.systemd1.Manager."
	if err := conn.Object("org.freedesktop.systemd1", "/org/freedesktop/systemd1").Go(manager+"Subscribe", dbus.FlagNoReplyExpected, nil).Err; err != nil {
		return err
	}
	changed()
	var newest uint64
	for s := range signals {
		switch s.Name {
		case manager + "JobRemoved", manager + "Reloading", manager + "UnitFilesChanged":
			changed()
		case "org.freedesktop.DBus.Properties.PropertiesChanged":
			if at := stateChangedAt(s); at > newest {
				newest = at
				changed()
			}
		}
	}
	return errors.New("systemd has ended the connection")
}

// stateChangedAt returns when the unit of a signal PropertiesChanged has got its state, or 0.
func stateChangedAt(s *dbus.Signal) uint64 {
	if len(s.Body) < 2 {
		return 0
	}
	properties, _ := s.Body[1].(map[string]dbus.Variant)
	at, _ := properties["StateChangeTimestampMonotonic"].Value().(uint64)
	return at
}
