package promoter

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/proc/systemd"
	"github.com/urbd/urbd/internal/service/promoter/members"
)

// This file starts, stops and kills the members of a service: the units that the administrator has named, and those
// that package members has found to belong with them.

// startUnits starts the named units one after the other, and with them the members that a boot would have started.
func (w worker) startUnits(ctx context.Context) error {
	set, err := FindMembers(ctx, w.resource, w.service)
	if err != nil {
		return err
	}
	states, _ := statesOfMembers(ctx, &set) // The start says what is wrong with systemd.
	systemd.ResetFailed(ctx, states)
	startEnabled := func(fits func(members.Member) bool) {
		for _, m := range set.Members {
			if m.IsEnabled && !m.IsNamed && fits(m) {
				if err := systemd.BeginStart(ctx, m.Name); err != nil {
					w.log.Warn().Err(err).Msg("an enabled unit of the service does not start")
				}
			}
		}
	}
	for i, name := range w.service.Units {
		// systemd does not open a socket whose service runs already.
		startEnabled(func(m members.Member) bool { return m.Root == i && filepath.Ext(m.Name) == ".socket" })
		if err := start(ctx, []string{name}); err != nil {
			return err
		}
	}
	startEnabled(func(m members.Member) bool { return filepath.Ext(m.Name) != ".socket" })
	return nil
}

func (w worker) stopUnits(ctx context.Context) error {
	if err := withdrawPermit(w.resource); err != nil {
		return err
	}
	set, err := FindMembers(ctx, w.resource, w.service)
	if err != nil {
		return err
	}
	return StopMembers(ctx, &set)
}

// StopMembers returns nil when no program of a service is left on this node.
func StopMembers(ctx context.Context, set *members.Set) error {
	alive, err := Alive(ctx, set)
	if err != nil {
		return err
	}
	for _, stage := range slices.Backward(set.Stages(alive)) {
		if systemd.StopInOrder(ctx, stage...) != nil { // systemd refuses a transaction whose order has a cycle.
			_ = systemd.Stop(ctx, stage...) // What is left is tried again below.
		}
	}
	if alive, err = Alive(ctx, set); err != nil {
		return err
	}
	failed := systemd.Stop(ctx, alive...)
	alive, err = Alive(ctx, set)
	if len(alive) > 0 {
		return fmt.Errorf("%s has not stopped: %v", strings.Join(alive, ", "), failed)
	}
	if err != nil {
		return err
	}
	return killPrograms(ctx, set) // A unit with KillMode=process or none leaves some behind.
}

// kill ends the programs of a service whose stop is under way, and cannot be waited for.
func (w worker) kill(ctx context.Context) {
	set, err := FindMembers(ctx, w.resource, w.service)
	if err == nil {
		// systemd would restart a killed unit that has Restart=, unless its stop is queued.
		alive, _ := Alive(ctx, &set) // killPrograms says what is wrong with systemd.
		_ = systemd.BeginStop(ctx, alive...)
		err = killPrograms(ctx, &set)
	}
	if err != nil {
		w.log.Warn().Err(err).Msg("the programs of the service could not be killed")
	}
}

// killPrograms kills all processes of the members, except for their running stop commands. Such a command may have more
// to undo, such as the exports of the kernel's NFS server.
func killPrograms(ctx context.Context, set *members.Set) error {
	states, err := statesOfMembers(ctx, set)
	if err != nil || len(states) == 0 {
		return err
	}
	return systemd.Ask(ctx, func(ctx context.Context, conn *systemd.Conn) (err error) {
		for _, u := range states {
			if filepath.Ext(u.Name) != ".service" {
				continue
			}
			var p properties
			if p, err = conn.GetUnitTypePropertiesContext(ctx, u.Name, "Service"); err != nil {
				return err
			}
			if group := p.text("ControlGroup"); len(group) > 1 { // systemd keeps it only for as long as it has processes.
				command, _ := p["ControlPID"].(uint32)
				killGroup(group, int(command))
			}
		}
		return nil
	})
}

// killGroup kills the processes of a control group, except for the process spared and its session. systemd runs each
// command in a session of its own.
func killGroup(group string, spared int) {
	all, _ := filepath.Glob("/proc/[0-9]*") // The pattern is valid.
	for _, dir := range all {
		pid, _ := strconv.Atoi(filepath.Base(dir))
		text, _ := os.ReadFile(dir + "/cgroup")
		if pid <= 1 || !strings.Contains(string(text), ":"+group+"\n") && !strings.Contains(string(text), ":"+group+"/") {
			continue
		}
		if session, _ := unix.Getsid(pid); spared == 0 || pid != spared && session != spared {
			_ = unix.Kill(pid, unix.SIGKILL) // It may have ended.
		}
	}
}
