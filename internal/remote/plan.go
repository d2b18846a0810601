package remote

import (
	"errors"
	"fmt"
	"io"

	"github.com/urbd/urbd/internal/cli/terminal"
)

// This file has what a command does before it changes anything on the nodes.

// Unchanged returns the error of a command that has not changed anything yet.
func Unchanged(err error) error { return fmt.Errorf("%w.\nNothing was changed", err) }

// ReachAll calls reach for one host after the other, because ssh may ask for a password.
func ReachAll(hosts []string, reach func(host string) error) error {
	for _, host := range hosts {
		err := reach(host)
		if errors.Is(err, ErrNoSSH) {
			err = fmt.Errorf("%w. If that node is down, add --without %s, and repeat the command when it is back", err, host)
		}
		if err != nil {
			return Unchanged(err)
		}
	}
	return nil
}

// Confirm asks whether the plan that has been shown is wanted, unless the command line has said yes.
func Confirm(yes bool, in io.Reader, out io.Writer) error {
	if !yes && !terminal.Confirmed(in, out) {
		return Unchanged(errors.New("the plan was not confirmed. Answer 'yes', or add --yes in a script"))
	}
	return nil
}
