package remote

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/pattern"
)

// These errors say why urbdadm has not run on a node. Each command has its own words for what to do then.
var (
	ErrNoSSH     = errors.New("ssh has failed") // The node was not reached, or has been lost.
	ErrNoUrbdadm = errors.New("urbdadm was not found there: install urbd on every node")
)

// A Manner is a set of ssh's options: its timeouts, and whether it may ask for a password.
type Manner struct{ options []string }

// Lasting is for a connection that is kept for a whole run. ssh may ask for a password, and notices a node that is gone.
var Lasting = Manner{[]string{"-o", "ConnectTimeout=20", "-o", "ServerAliveInterval=15"}}

// Unattended asks for no password, and gives up if there is no connection within a time.
func Unattended(connect time.Duration) Manner {
	return Manner{[]string{"-o", "BatchMode=yes", "-o", fmt.Sprintf("ConnectTimeout=%d", connect/time.Second)}}
}

// RelayEnv names a program, with its first arguments, that takes the place of ssh. It gets the host and the arguments of
// urbdadm as further ones, and exits with 255 if it does not reach the host.
const RelayEnv = "URBD_RELAY"

// HasRelay reports whether a relay leads to the nodes. Only it knows their names then, and this machine is none of them.
func HasRelay() bool { return strings.TrimSpace(os.Getenv(RelayEnv)) != "" }

// SSH returns the command that runs urbdadm with args on a host, which may be written as user@host. No shell takes an
// argument for anything but one word. The end of ctx kills ssh.
func SSH(ctx context.Context, host string, manner Manner, args ...string) Command {
	script := `PATH="$PATH:/usr/local/sbin:/usr/sbin" exec urbdadm`
	for _, arg := range args {
		script += " " + Quote(arg)
	}
	// The login shell may be of any kind, so all that it does is to start sh.
	words := append(append([]string{"-T"}, manner.options...), "--", host, "sh -c "+Quote(script))
	ssh := exec.CommandContext(ctx, "ssh", words...)
	if relay := strings.Fields(os.Getenv(RelayEnv)); len(relay) > 0 {
		ssh = exec.CommandContext(ctx, relay[0], slices.Concat(relay[1:], []string{host}, args)...)
	}
	ssh.WaitDelay = time.Second // A master of shared connections outlives ssh, and may keep its output open.
	return Command{ssh, &stderrTail{}}
}

var plainWord = pattern.Lazy(`^[A-Za-z0-9_.:/=-]+$`)

// Quote returns what a shell takes for one word.
func Quote(word string) string {
	if plainWord().MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// A Command is a run of urbdadm on a node. The errors of Wait and Run have the reason that ssh or the node has given,
// and errors.Is finds ErrNoSSH or ErrNoUrbdadm in them. Stdout and Stderr must not be the same writer.
type Command struct {
	*exec.Cmd
	said *stderrTail // It is nil for a command that runs without ssh.
}

// Start starts the command. Stderr still gets all that it says.
func (c Command) Start() error {
	if c.said == nil {
		return c.Cmd.Start()
	}
	c.said.next, c.Stderr = c.Stderr, c.said
	err := c.Cmd.Start()
	if errors.Is(err, exec.ErrNotFound) && !HasRelay() {
		return errors.New("the program ssh was not found here. Install it")
	}
	return err
}

// Run starts the command and waits for its end.
func (c Command) Run() error {
	if err := c.Start(); err != nil {
		return err
	}
	return c.Wait()
}

// Wait waits for the end of the command.
func (c Command) Wait() error {
	err := c.Cmd.Wait()
	if errors.Is(err, exec.ErrWaitDelay) { // ssh itself has succeeded.
		return nil
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exitError{exit, c.said.reason()}
	}
	return err
}

type exitError struct {
	*exec.ExitError
	reason string
}

func (e exitError) Error() string {
	what := e.ExitError.Error()
	switch {
	case e.Is(ErrNoUrbdadm):
		return ErrNoUrbdadm.Error()
	case e.Is(ErrNoSSH) && !HasRelay():
		what = ErrNoSSH.Error()
	}
	return strings.TrimSuffix(what+": "+e.reason, ": ")
}

func (e exitError) Is(cause error) bool {
	const sshFailed, notFound = 255, 127
	return cause == ErrNoSSH && e.ExitCode() == sshFailed || cause == ErrNoUrbdadm && e.ExitCode() == notFound
}
