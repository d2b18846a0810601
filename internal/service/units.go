package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/proc/systemd"
	"github.com/urbd/urbd/internal/service/promoter"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file checks, before a service is set up, whether all of its units can be confined to one node.

func (s *nodeState) checkUnits(ctx context.Context, name string, want *servicefile.Service) error {
	set, err := promoter.FindMembers(ctx, name, want)
	if err != nil {
		return err
	}
	s.UnitProblems, s.Ambiguous = set.Problems, set.Ambiguous
	var unnamed []string
	for _, m := range set.Members {
		if !m.IsNamed {
			unnamed = append(unnamed, m.Name)
		}
	}
	if len(unnamed) > 0 {
		s.plan("These units belong to the service too: %s.", strings.Join(unnamed, ", "))
	}
	if len(set.Shared) > 0 {
		s.plan("These stay on all nodes, because others use them too: %s. Name each with --unit that is to move.", strings.Join(set.Shared, ", "))
	}
	if len(set.Ambiguous) > 0 {
		s.plan("These stay on all nodes, as --shared says: %s.", strings.Join(set.Ambiguous, ", "))
	}
	if !promoter.IsHere(name) {
		alive, err := promoter.Alive(ctx, &set)
		if err != nil {
			return err
		}
		for _, unit := range alive {
			s.plan("Stop %s, which runs here now.", unit)
		}
	}
	return s.checkOrder(ctx, name, want.Units)
}

// checkOrder finds named units whose own After= settings contradict the order of the --unit options. systemd would see
// an ordering cycle.
func (s *nodeState) checkOrder(ctx context.Context, name string, units []string) error {
	var present []string // The order among these units comes from urbd's own drop-ins.
	if old, _ := servicefile.Read(name); old != nil {
		present = old.Units
	}
	var after [][]string // after[i] is the After= list of units[i].
	for _, later := range units {
		all, err := systemd.Properties(ctx, later)
		if err != nil {
			return err
		}
		id, _ := all["Id"].(string) // later may be an alias, as nmb.service is.
		for i, unit := range units[:len(after)] {
			at := slices.Index(present, later)
			isOurs := at >= 0 && at < slices.Index(present, unit)
			if slices.Contains(after[i], id) && !isOurs {
				s.UnitProblems = append(s.UnitProblems, fmt.Sprintf("%s starts after %s by its own files. Give '--unit %[2]s' first", unit, later))
			}
		}
		follows, _ := all["After"].([]string)
		after = append(after, follows)
	}
	return nil
}

// unitErrors returns the problems with units that the nodes have found during check. Any of them prevents the set-up.
func (j *Job) unitErrors() error {
	var all []error
	for _, n := range j.nodes {
		for _, text := range n.UnitProblems {
			all = append(all, fmt.Errorf("%s: %s", n.name, text))
		}
		for _, unit := range n.Ambiguous {
			if !slices.Contains(j.Shared, unit) {
				all = append(all, fmt.Errorf("%s: the service wants %s, which is enabled, so it would run on all nodes. "+
					"If it belongs to the service, give '--unit %[2]s' before the other units. If each node is to have its own, give '--shared %[2]s'", n.name, unit))
			}
		}
	}
	return errors.Join(all...)
}
