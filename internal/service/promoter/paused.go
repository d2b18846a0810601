package promoter

import (
	"context"
	"fmt"

	"github.com/urbd/urbd/internal/proc/systemd"
	"github.com/urbd/urbd/internal/service/promoter/members"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file lets a command restore the units of a paused service to their earlier state. The promoter starts no unit
// during a pause.

func storedMembers(ctx context.Context, resource string) (members.Set, error) {
	s, err := servicefile.Read(resource)
	if s == nil {
		return members.Set{}, err
	}
	return FindMembers(ctx, resource, s)
}

// ActiveUnits returns the members of a resource's service that are active. It leaves out the instances of a template,
// which belong to connections that a stop ends.
func ActiveUnits(ctx context.Context, resource string) (active []string, err error) {
	set, err := storedMembers(ctx, resource)
	if err != nil {
		return nil, err
	}
	states, err := statesOfMembers(ctx, &set)
	for _, m := range set.Members {
		for _, u := range states {
			if u.Name == m.Name && u.ActiveState == "active" {
				active = append(active, m.Name)
			}
		}
	}
	return active, err
}

// StartMembers starts some members of a resource's service in the order of the service, and checks that they keep
// running.
func StartMembers(ctx context.Context, resource string, names []string) error {
	set, err := storedMembers(ctx, resource)
	if err != nil {
		return err
	}
	for _, stage := range set.Stages(names) {
		states, _ := systemd.States(ctx, stage...) // The start says what is wrong with systemd.
		systemd.ResetFailed(ctx, states)
		if err := systemd.StartInOrder(ctx, stage...); err != nil {
			return err
		}
		if why, _ := firstEnded(ctx, stage); why != "" {
			return fmt.Errorf("%s", why)
		}
	}
	return nil
}
