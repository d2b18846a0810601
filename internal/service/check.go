package service

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/service/floating"
	"github.com/urbd/urbd/internal/service/promoter"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file is an agent's look at its node before a service is set up.

func (s *state) refuse(format string, args ...any) {
	s.Refusals = append(s.Refusals, fmt.Sprintf(format, args...))
}

func (s *state) plan(format string, args ...any) {
	s.Plan = append(s.Plan, fmt.Sprintf(format, args...))
}

func (s *state) check(ctx context.Context, name string, want *servicefile.Service) error {
	r, err := promoter.Look(name)
	if err != nil {
		return err
	}
	if why := promoter.Unfit(r); why != "" {
		return fmt.Errorf("%s", why)
	}
	if !program.HasSystemd() {
		return errors.New("this node does not run systemd, which a service needs. Use a cluster manager instead")
	}
	own, err := promoter.States(ctx, promoter.Unit(name))
	if err != nil {
		return err
	}
	if own[0].LoadState != "loaded" {
		s.refuse("the unit urbd-promoter@.service is %s. Install this release of urbd, and run 'systemctl daemon-reload'", own[0].LoadState)
	}
	if !promoter.IsCandidate(r, want) {
		s.plan("It has no disk, and does not run the service.")
		return nil
	}
	s.checkOtherServices(name, want)
	for _, m := range want.Mounts {
		if err := s.checkMount(ctx, r, m); err != nil {
			return err
		}
	}
	if len(want.Mounts) > 0 && r.Info.Role == genl.RolePrimary && !promoter.IsHere(name) {
		s.checkUnused(name)
	}
	for _, a := range want.Addresses {
		if found, err := floating.Find(a.Prefix, a.Interface); err != nil {
			s.refuse("%v", err)
		} else {
			s.plan("%v goes on the interface %s.", a.Prefix, found.Interface())
		}
	}
	return s.checkUnits(ctx, name, want)
}

func (s *state) checkOtherServices(name string, want *servicefile.Service) {
	for _, other := range servicefile.Resources() {
		theirs, _ := servicefile.Read(other)
		if other == name || theirs == nil {
			continue
		}
		taken := partNames(theirs)
		for _, part := range partNames(want) {
			if slices.Contains(taken, part) {
				s.refuse("%s belongs to the service of %s. Choose another one, or give one resource several volumes", part, other)
			}
		}
	}
}

func partNames(s *servicefile.Service) []string {
	names := slices.Clone(s.Units)
	for _, m := range s.Mounts {
		names = append(names, m.Dir)
	}
	for _, a := range s.Addresses {
		names = append(names, a.Prefix.Addr().String())
	}
	return names
}

func (s *state) checkMount(ctx context.Context, r *control.Resource, m servicefile.Mount) error {
	d := r.Device(m.Volume)
	if d == nil {
		s.refuse("%s has no volume %d for %s. Name a volume that it has, as in --mount %d:%[3]s", r.Name, m.Volume, m.Dir, r.Devices[0].Volume)
		return nil
	}
	if _, err := os.Lstat(promoter.Device(d)); err != nil && d.Stats.Socket != "" {
		s.refuse("volume %d is an NBD socket, and --mount needs a block device. Use a kernel with ublk: 'urbdadm doctor' says more", m.Volume)
	}
	if real, err := resolve(m.Dir); err != nil {
		s.refuse("%v. Choose another folder", err)
	} else if real != m.Dir {
		s.refuse("%s has a symbolic link in it, which systemd does not mount on. Give %s instead", m.Dir, real)
	}
	unit, err := promoter.Properties(ctx, promoter.MountUnit(m.Dir))
	if err != nil {
		return err
	}
	file, _ := unit["FragmentPath"].(string)
	isMounted := unit["ActiveState"] == "active"
	switch entries, _ := os.ReadDir(m.Dir); {
	case file != "" && !promoter.OwnsFile(r.Name, file):
		s.refuse("%s is mounted by /etc/fstab or by a unit of its own (%s). Remove that entry, and run 'systemctl daemon-reload'", m.Dir, file)
	case isMounted && (file == "" || !promoter.IsHere(r.Name)):
		s.refuse("something is mounted on %s. Run 'umount %[1]s' there", m.Dir)
	case !isMounted && len(entries) > 0:
		s.plan("Warning: %s is not empty. The volume will hide those files, and they are not copied to it.", m.Dir)
	}
	return nil
}

// checkUnused refuses a volume that somebody has mounted by hand, because the service could never leave this node.
func (s *state) checkUnused(name string) {
	t, err := client.Examine(name)
	if err == nil && len(t.Resources) == 1 && slices.ContainsFunc(t.Resources[0].Devices, func(d control.Device) bool { return d.Info.IsOpen }) {
		s.refuse("%s is in use. Stop its users and unmount it: 'urbdadm health %[1]s' there names them", name)
	}
}
