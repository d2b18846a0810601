package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/urbd/urbd/internal/remote"
)

// Verb is the command of urbdadm that calls Serve.
const Verb = "backup-node"

// Dial starts a server on a host. Only the host's name is on the command line of ssh.
func Dial(ctx context.Context, host string, stderr io.Writer) (*Client, error) {
	ssh := remote.SSH(context.WithoutCancel(ctx), host, remote.Lasting, Verb) // awaitEnd ends it.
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
	ssh.Stdin, ssh.Stdout, ssh.Stderr = theirIn, theirOut, stderr
	if err := ssh.Start(); err != nil {
		ourIn.Close()
		ourOut.Close()
		return nil, err
	}
	return NewClient(ctx, ourIn, ourOut, Timeout, func(isSilent bool) error { return awaitEnd(ssh, host, isSilent) }), nil
}

// awaitEnd gives the server some time to note how far it has come, and explains the exit code of ssh.
func awaitEnd(ssh remote.Command, host string, isSilent bool) error {
	grace := 10 * time.Second
	if isSilent {
		grace = 0
	}
	defer time.AfterFunc(grace, func() { _ = ssh.Process.Kill() }).Stop() // It may have ended just now.
	err := ssh.Wait()
	switch {
	case err == nil:
		return nil
	case errors.Is(err, remote.ErrNoSSH):
		return fmt.Errorf("%w. 'ssh %s true' has to work from here", err, host)
	case errors.Is(err, remote.ErrNoUrbdadm):
		return fmt.Errorf("urbdadm was not found on %s: install it there", host)
	}
	return fmt.Errorf("urbdadm has ended on %s without an answer (%v). Check that it knows 'urbdadm backup', and repeat the command", host, err)
}
