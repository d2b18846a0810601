package service

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/proc/systemd"
	"github.com/urbd/urbd/internal/service/promoter"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file has the checks that an agent runs on its node before a service is set up there or moved there.

func (s *nodeState) refuse(format string, args ...any) {
	s.Refusals = append(s.Refusals, fmt.Sprintf(format, args...))
}

func (s *nodeState) plan(format string, args ...any) {
	s.Plan = append(s.Plan, fmt.Sprintf(format, args...))
}

func (s *nodeState) check(ctx context.Context, name string, want *servicefile.Service) error {
	r, err := promoter.LoadResource(name)
	if err != nil {
		return err
	}
	if why := promoter.WhyIneligible(r); why != "" {
		return fmt.Errorf("%s", why)
	}
	return s.checkNode(ctx, r, want)
}

func (s *nodeState) checkNode(ctx context.Context, r *control.Resource, want *servicefile.Service) error {
	name := r.Name
	if !systemd.IsRunning() {
		return errors.New("this node does not run systemd, which a service needs. Use a cluster manager instead")
	}
	fitness, err := promoter.CheckNode(ctx, r, want, promoter.IsHere(name))
	s.Refusals, s.Plan = fitness.Refusals, fitness.Remarks
	if err != nil || !promoter.IsCandidate(r, want) {
		return err
	}
	for _, m := range want.Mounts {
		if m.KeyFile == "" && promoter.HasLUKS(promoter.GoodDisk(r.Device(m.Volume))) {
			s.refuse("volume %d is encrypted with LUKS. Add --key-file", m.Volume)
		}
	}
	if len(want.Mounts) > 0 && r.Info.Role == genl.RolePrimary && !promoter.IsHere(name) {
		s.checkUnused(name)
	}
	return s.checkUnits(ctx, name, want)
}

// checkUnused refuses a volume that somebody has mounted by hand, because the service could never leave this node.
func (s *nodeState) checkUnused(name string) {
	t, err := client.Examine(name)
	if err == nil && len(t.Resources) == 1 && slices.ContainsFunc(t.Resources[0].Devices, func(d control.Device) bool { return d.Info.IsOpen }) {
		s.refuse("%s is in use. Stop its users and unmount it: 'urbdadm health %[1]s' there names them", name)
	}
}
