package repeater

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/service"
)

// protocolVersion changes when a node of another release would misread a request.
const protocolVersion = 1

// step is what a node is asked to do.
type step string

const (
	stepLook    step = "look"
	stepCheck   step = "check" // Try whether the unit could keep Schedule.
	stepInstall step = "install"
	stepRemove  step = "remove"
)

type request struct {
	Version  int
	Step     step
	Resource string
	Schedule *farcopy.Schedule
}

// reply has what a node has after a step.
type reply struct {
	Error    string
	Schedule *farcopy.Schedule // It is nil if the node has none.
}

// Serve answers the requests of this package until in ends.
func Serve(in io.Reader, out io.Writer) error {
	// The unit has no terminal for a password, and no agent with keys. So the check must do without them.
	_, _ = unix.Setsid() // It fails below sshd, which has done the same.
	if err := os.Unsetenv("SSH_AUTH_SOCK"); err != nil {
		return err
	}
	return remote.Serve(in, out, func(q *request) (r reply) {
		if err := q.do(context.Background()); err != nil {
			r.Error = err.Error()
		} else if b := farcopy.Look(q.Resource); b != nil {
			r.Schedule = &b.Schedule
		}
		return r
	})
}

func (q *request) do(ctx context.Context) error {
	switch {
	case q.Version != protocolVersion:
		return errors.New("this node has another release of urbd: install the same one on all nodes")
	case os.Geteuid() != 0:
		return errors.New("ssh has not logged in as root. Run the command as root, or set the user in ~/.ssh/config")
	case service.CheckName(q.Resource) != nil:
		return service.CheckName(q.Resource)
	case q.Schedule != nil && q.Schedule.Check() != nil:
		return q.Schedule.Check()
	case q.Step == stepLook:
		return nil
	case q.Step == stepCheck && q.Schedule != nil:
		return check(ctx, q.Resource, q.Schedule)
	case q.Step == stepInstall && q.Schedule != nil:
		return install(ctx, q.Resource, q.Schedule)
	case q.Step == stepRemove:
		return RemoveHere(q.Resource)
	}
	return fmt.Errorf("the step %q is unknown", q.Step)
}

func check(ctx context.Context, resource string, s *farcopy.Schedule) error {
	if err := program.Systemctl(ctx, "cat", farcopy.Unit(resource)); err != nil {
		return fmt.Errorf("%w. --every needs systemd, and the units of urbd's package. Install that, or repeat the backup with cron", err)
	}
	place, err := backup.ParsePlace(s.Folder)
	if err != nil {
		return err
	}
	if _, err = look(ctx, resource, place); errors.Is(err, remote.ErrNoSSH) {
		return fmt.Errorf("%w. Root of each node has to reach the folder without a password and without an ssh agent", err)
	}
	return err
}

// install does not interrupt a backup that is under way, unless the schedule changes.
func install(ctx context.Context, resource string, s *farcopy.Schedule) error {
	unit := farcopy.Unit(resource)
	if old := farcopy.Look(resource); old == nil || !old.Equal(s) {
		// The stop comes first, so that no unit runs with the old schedule if this command is interrupted.
		if err := program.Systemctl(ctx, "stop", unit); err != nil {
			return err
		}
		if err := farcopy.Write(resource, s); err != nil {
			return err
		}
	}
	if err := program.Systemctl(ctx, "enable", unit); err != nil {
		return err
	}
	return program.Systemctl(ctx, "start", unit)
}

// RemoveHere ends the repeated backup of a resource on this node, if it has one. The folder stays as it is.
func RemoveHere(resource string) error {
	if farcopy.Look(resource) == nil {
		return nil
	}
	for _, verb := range []string{"stop", "disable"} {
		if err := program.Systemctl(context.Background(), verb, farcopy.Unit(resource)); err != nil {
			return err
		}
	}
	return farcopy.Remove(resource)
}
