package controller

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/link"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/remote"
)

// This file runs "urbdadm init" and "urbdadm apply", which plan and make the changes to a volume's resource. They run
// in the controller's pod, and reach the nodes through the agents (link.Routes) in place of ssh.

// silenceLimit is how long a member may be silent before a run of urbdadm is ended. The run would not notice, because a
// paused machine keeps its connections.
const silenceLimit = 30 * time.Second

// initialize runs "urbdadm init". Its options ensure that only the agents promote, and that a replaced Primary fails
// the I/O of its pods.
func (c *Controller) initialize(ctx context.Context, v *volume.Volume, w decide.World) error {
	options := []string{"--minor", strconv.Itoa(v.Minor()), "--option", "auto-promote=no", "--option", "on-suspended-primary-outdated=force-secondary"}
	if len(v.Members) == 2 && !v.HasWitness() { // init would give a pair no quorum, but this one gets a third member.
		options = append(options, "--option", "quorum=majority", "--option", "on-no-quorum=suspend-io")
	}
	if sector := decide.NewSector(v, w); sector > volume.SmallSector {
		options = append(options, "--option", fmt.Sprint("block-size=", sector))
	}
	return c.plan(ctx, v, w, "init", options...)
}

// plan runs init or apply with the members of a volume.
func (c *Controller) plan(ctx context.Context, v *volume.Volume, w decide.World, verb string, options ...string) error {
	args := slices.Concat([]string{verb, v.ID, "--yes", "--port", strconv.Itoa(v.Port())}, options)
	if verb == "init" || v.Changing { // A growth does not need the witness.
		args = append(args, c.witnessOptions(v)...)
	}
	for _, m := range v.Members {
		disk := "none"
		if m.Disk {
			disk = volume.DiskOf(v.ID)
		}
		args = append(args, "--address", m.Host+":"+m.Address.String(), m.Host+":"+disk)
	}
	routes := link.Routes{TLSDir: c.TLSDir, ID: v.ID, Hosts: map[string]link.Target{}}
	for _, m := range slices.Concat(v.Former, v.Members) {
		// A former member that is away is dropped, and cleaned later.
		if w.Answers(m.Node) && (v.Member(m.Node) != nil || !w.IsAway(v, m)) {
			routes.Hosts[m.Host] = c.target(w[m.Node])
		}
	}
	text, err := jsonform.Marshal(routes)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go c.endAtSilence(ctx, cancel, routes.Hosts)

	var said bytes.Buffer
	adm := exec.CommandContext(ctx, "urbdadm", args...)
	adm.Env = append(os.Environ(), fmt.Sprintf("%s=/proc/%d/exe relay", remote.RelayEnv, os.Getpid()), link.RoutesEnv+"="+string(text))
	adm.Stderr, adm.WaitDelay, adm.SysProcAttr = &said, time.Second, &syscall.SysProcAttr{Setpgid: true}
	adm.Cancel = func() error { return syscall.Kill(-adm.Process.Pid, syscall.SIGKILL) }
	if err = adm.Run(); err != nil && ctx.Err() != nil {
		return fmt.Errorf("urbdadm %s was ended: %w", verb, context.Cause(ctx))
	} else if err != nil {
		return fmt.Errorf("urbdadm %s: %s (%w)", verb, strings.Join(strings.Fields(said.String()), " "), err)
	}
	return nil
}

// endAtSilence calls cancel when one of the hosts has not answered for silenceLimit.
func (c *Controller) endAtSilence(ctx context.Context, cancel context.CancelCauseFunc, hosts map[string]link.Target) {
	var timers decide.Timers
	for pause.For(ctx, roundPeriod) == nil {
		timers.Begin(time.Now())
		w := c.world()
		for _, t := range hosts {
			if timers.Lasts("", t.Node, "silent", !w.Serves(t.Node), silenceLimit) {
				cancel(fmt.Errorf("%s does not answer", t.Node))
			}
		}
	}
}
