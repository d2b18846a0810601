package promoter

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/filelock"
	"github.com/urbd/urbd/internal/proc/systemd"
	"github.com/urbd/urbd/internal/service/promoter/changes"
	"github.com/urbd/urbd/internal/service/promoter/members"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file keeps the members of a service, which are its systemd units, from running on a node that does not have the
// service. Each member has a fence: a drop-in that lets the unit start only while the permit exists. The permit is a
// file in /run that the promoter creates on the Primary before the start, and withdraws before the stop.

func permitPath(resource string) string { return servicefile.RunPath(resource, "permit") }

// leavingPath is the name to which the permit is renamed for the duration of a stop.
func leavingPath(resource string) string { return servicefile.RunPath(resource, "leaving") }

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// IsHere reports whether the promoter has begun to start the service on this node, and has not stopped it since.
func IsHere(resource string) bool {
	return exists(permitPath(resource)) || exists(leavingPath(resource))
}

func givePermit(resource string) error {
	return withFenceLock(resource, func() error {
		if err := atomicfile.Publish(permitPath(resource), nil); err != nil {
			return err
		}
		return atomicfile.RemoveVolatile(leavingPath(resource))
	})
}

// withdrawPermit renames the permit. It is called before the units are stopped, so that nothing can start them again.
func withdrawPermit(resource string) error {
	if err := os.Rename(permitPath(resource), leavingPath(resource)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// withFenceLock calls do under a file lock. The lock serializes the promoter's update of the fences with a start of the
// service, and with 'urbdadm service'.
func withFenceLock(resource string, do func() error) error {
	if err := os.MkdirAll(servicefile.RunPath(resource, ""), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(servicefile.RunPath(resource, "fence.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := filelock.Wait(f); err != nil {
		return err
	}
	return do()
}

// Fence writes systemd's files for a service and all its members. With nil it removes them.
func Fence(ctx context.Context, resource string, s *servicefile.Service) (set members.Set, err error) {
	if s != nil {
		if set, err = FindMembers(ctx, resource, s); err != nil {
			return set, err
		}
	}
	return set, withFenceLock(resource, func() error { return writeUnitFiles(resource, unitFiles(resource, s, set.Members)) })
}

// fencePeriod is the minimum interval between updates of the fences. It bounds how late a unit is fenced that a package
// or an administrator has added to the service.
const fencePeriod = 5 * time.Second

// keepFences updates the fences after each change on the node, until ctx ends. After each round it sends the problems
// that it could not fix to the main loop.
func keepFences(ctx context.Context, resource string, events *changes.Listener, log zerolog.Logger, unitProblems chan<- string) {
	for {
		files, unlisted := memberFiles(ctx)
		events.Follow(append(files, permitPath(resource), leavingPath(resource))...)
		found, err := renewFences(ctx, resource, log)
		if err != nil || unlisted != nil {
			events.Wake()
		}
		if err != nil {
			log.Warn().Err(err).Msg("the units of the service could not be checked")
			found = append(found, "its units could not be checked: "+err.Error())
		}
		select {
		case unitProblems <- strings.Join(found, ". "):
		case <-ctx.Done():
		}
		if events.Await(ctx, fencePeriod, nil) != nil {
			return
		}
	}
}

func renewFences(ctx context.Context, resource string, log zerolog.Logger) (unitProblems []string, err error) {
	s, _ := servicefile.Read(resource) // The loop reports a file that cannot be read.
	if s == nil || !HasUnitFiles(resource, s) {
		return nil, nil // This node does not run the service, or the loop reports that as well.
	}
	set, err := FindMembers(ctx, resource, s)
	if err != nil {
		return nil, err
	}
	return set.Problems, withFenceLock(resource, func() error {
		if now, _ := servicefile.Read(resource); !s.Equal(now) {
			return nil
		}
		if files := unitFiles(resource, s, set.Members); !hasFiles(files) || len(ownFiles(resource)) != len(files) {
			log.Info().Strs("units", set.Patterns()).Msg("the units of the service have changed")
			if err := errors.Join(writeUnitFiles(resource, files), systemd.Reload(ctx)); err != nil {
				return err
			}
		}
		if IsHere(resource) || s.Mode == servicefile.Paused {
			return nil
		}
		strayUnits, err := Alive(ctx, &set)
		if len(strayUnits) == 0 {
			return err
		}
		log.Warn().Strs("units", strayUnits).Msg("stopping units of the service, which this node does not have")
		return systemd.BeginStop(ctx, strayUnits...)
	})
}

// Alive returns the members that have not ended, including the instances of members that are templates.
func Alive(ctx context.Context, set *members.Set) (names []string, err error) {
	states, err := statesOfMembers(ctx, set)
	for _, u := range states {
		if !HasEnded(u) {
			names = append(names, u.Name)
		}
	}
	slices.Sort(names)
	return names, err
}

// statesOfMembers leaves out the units that systemd has forgotten, which have ended.
func statesOfMembers(ctx context.Context, set *members.Set) (states []systemd.State, err error) {
	if len(set.Members) == 0 {
		return nil, nil // No pattern at all would match every unit.
	}
	err = systemd.Ask(ctx, func(ctx context.Context, conn *systemd.Conn) (err error) {
		states, err = conn.ListUnitsByPatternsContext(ctx, nil, set.Patterns())
		return err
	})
	return states, err
}
