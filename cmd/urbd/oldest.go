package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/internal/cli/build"
)

// This file refuses an upgrade from or to a release before 0.4, even one with --force. Those releases can lose votes,
// connections or writes in a hand-over, and only 0.4 has the guards against that.

// byWayOf04 is that refusal. It names the one of the two daemons that is too old.
func byWayOf04(older string) error {
	return fmt.Errorf("%s is older than 0.4, so nothing was handed over. "+
		"Go by way of 0.4: take all nodes to that release first, with its own 'urbd upgrade' or its package", older)
}

// refuseOlderDaemon refuses a running daemon that is too old. The command "urbd upgrade" calls it, and so does a
// successor, because an old command or an old unit may have given the order.
func refuseOlderDaemon() error {
	if errors.Is(client.CheckRelease(), client.ErrOlderDaemon) {
		return byWayOf04("the running daemon")
	}
	return nil // A daemon whose admin port is out of reach can still hand over.
}

// refuseOlderSuccessor refuses a successor that is too old. 0.3 says the same hello as 0.4, so only its version gives it away.
func refuseOlderSuccessor(h *hello) error {
	if !h.Votes || !h.Encrypts && build.IsBefore04(h.Version) { // A build that encrypts is new, whatever it is called.
		return byWayOf04("urbd " + h.Version)
	}
	return nil
}

// refuseOlderProgram does the same for a program that has ended without a hello, as 0.1 does.
func refuseOlderProgram(program string) error {
	ctx, cancel := context.WithTimeout(context.Background(), readyPatience)
	defer cancel()
	ask := exec.CommandContext(ctx, program, "--version")
	ask.WaitDelay = time.Second
	said, _ := ask.Output() // A program that fails here is no urbd, and the caller says so.
	if version, isUrbd := strings.CutPrefix(strings.TrimSpace(string(said)), "urbd "); isUrbd && build.IsBefore04(version) {
		return byWayOf04("urbd " + build.Name(version))
	}
	return nil
}
