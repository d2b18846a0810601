package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	"github.com/urbd/urbd/internal/remote"
)

// Verb is the command of urbdadm that calls Serve.
const Verb = "backup-node"

// Dial starts a server on a host. Only the host's name is on the command line of ssh.
func Dial(ctx context.Context, host string, stderr io.Writer) (*Client, error) {
	ssh := remote.SSH(host, Verb)
	theirIn, ourOut, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer theirIn.Close()
	ourIn, theirOut, err := os.Pipe()
	if err != nil {
		ourOut.Close()
		return nil, err
	}
	defer theirOut.Close()
	ssh.Stdin, ssh.Stdout, ssh.Stderr, ssh.WaitDelay = theirIn, theirOut, stderr, time.Second
	if err := ssh.Start(); err != nil {
		ourIn.Close()
		ourOut.Close()
		return nil, fmt.Errorf("%w; a folder on another host needs the program ssh: install it", err)
	}
	return NewClient(ctx, ourIn, ourOut, Patience, func(isSilent bool) error { return awaitEnd(ssh, host, isSilent) }), nil
}

// awaitEnd gives the server some time to note how far it has come, and explains the exit code of ssh.
func awaitEnd(ssh *exec.Cmd, host string, isSilent bool) error {
	const sshFailed, notFound = 255, 127
	grace := 10 * time.Second
	if isSilent {
		grace = 0
	}
	defer time.AfterFunc(grace, func() { _ = ssh.Process.Kill() }).Stop() // It may have ended just now.
	exit, hasFailed := errors.AsType[*exec.ExitError](ssh.Wait())
	switch {
	case !hasFailed:
		return nil
	case exit.ExitCode() == sshFailed:
		return fmt.Errorf("%w. 'ssh %s true' has to work from here", remote.ErrNoSSH, host)
	case exit.ExitCode() == notFound:
		return fmt.Errorf("urbdadm was not found on %s: install it there", host)
	}
	return fmt.Errorf("urbdadm has ended on %s without an answer (%v). Check that it knows 'urbdadm backup', and repeat the command", host, exit)
}
