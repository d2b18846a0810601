package notify

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"time"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/notify/notifyfile"
	"github.com/urbd/urbd/internal/notify/sender"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/proc/systemd"
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/internal/remote"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/unixsock"
)

// This file is the node's side of "urbdadm notify". The command starts an agent, a short-lived process, on each node.
// The agent stores the settings and starts the unit, the systemd service urbd-notify that polls health and sends the
// alerts. A channel is one way to send them: mail, a URL or a program.

// A step is an operation that the command asks a node's agent to perform.
type step string

const (
	stepStatus  step = "look"
	stepCheck   step = "check" // Report whether the unit could send with Settings.
	stepInstall step = "install"
	stepTest    step = "test"
	stepRemove  step = "remove"
)

// A request travels on the standard input of ssh, so the URL is on no command line.
type request struct {
	Do       step                 `json:"Do"`
	Settings *notifyfile.Settings `json:"Settings"`
}

// A reply is the state of a node after a step.
type reply struct {
	Settings *notifyfile.Settings `json:"Settings"` // It is nil if the node has none that can be used.
	Problems []string             `json:"Problems"` // As health reports them.
	Failures []string             `json:"Failures"` // For stepTest, one element per channel. It is empty for a success.
}

// Handler returns the agent's handler for the requests of this package.
func Handler() remote.Handler {
	return remote.Handle(func(_ release.Level, q *request, r *reply) error {
		err := q.do(context.Background(), r)
		r.Settings, _ = notifyfile.Read(notifyfile.Path()) // Problems has the error.
		r.Problems = notifyfile.Problems()
		return err
	})
}

func (q *request) do(ctx context.Context, r *reply) error {
	switch {
	case q.Settings != nil && q.Settings.Check() != nil:
		return q.Settings.Check()
	case q.Do == stepStatus:
		return nil
	case q.Do == stepCheck && q.Settings != nil:
		return check(ctx, q.Settings)
	case q.Do == stepInstall && q.Settings != nil:
		return install(ctx, q.Settings)
	case q.Do == stepTest:
		return test(ctx, r)
	case q.Do == stepRemove:
		return remove(ctx)
	}
	return fmt.Errorf("the step %q is unknown", q.Do)
}

func hasUnit(ctx context.Context) (bool, error) {
	if !systemd.IsRunning() {
		return false, nil
	}
	unit, err := systemd.States(ctx, notifyfile.Unit)
	return len(unit) == 1 && unit[0].LoadState == "loaded", err
}

func check(ctx context.Context, s *notifyfile.Settings) error {
	for _, w := range sender.Channels(s) {
		if err := w.Check(); err != nil {
			return fmt.Errorf("messages %s cannot be sent: %w", w.Name, err)
		}
	}
	if has, err := hasUnit(ctx); has || err != nil {
		return err
	}
	return errors.New("messages need systemd and the unit urbd-notify, which is missing or masked. Install urbd's package, or have cron run 'urbdadm health --quiet'")
}

// install writes the settings and starts the unit. It stops the unit first, so that none runs with the old settings. If
// install is interrupted after that, health reports the stopped unit.
func install(ctx context.Context, s *notifyfile.Settings) error {
	if old, _ := notifyfile.Read(notifyfile.Path()); !reflect.DeepEqual(old, s) || !notifyfile.IsRunning() {
		if err := stop(ctx); err != nil {
			return err
		}
		if err := notifyfile.Write(notifyfile.Path(), s); err != nil {
			return err
		}
	}
	if err := atomicfile.MakeDir(filepath.Dir(statePath())); err != nil {
		return err
	}
	if err := systemd.Enable(ctx, notifyfile.Unit); err != nil {
		return err
	}
	if err := systemd.Start(ctx, notifyfile.Unit); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for !notifyfile.IsRunning() {
		if pause.For(ctx, 20*time.Millisecond) != nil {
			return errors.New("the unit has not begun its work. 'journalctl -u urbd-notify' says why")
		}
	}
	return nil
}

// stop has nothing to do on a node that lacks the unit.
func stop(ctx context.Context) error {
	has, err := hasUnit(ctx)
	if has {
		err = systemd.Stop(ctx, notifyfile.Unit)
	}
	if err != nil {
		return err
	}
	return notifyfile.RemoveStatus()
}

// test asks the unit to send a test message. The agent does not send it itself, because it runs in a login session,
// which may reach servers that the unit cannot.
func test(ctx context.Context, r *reply) error {
	s, err := notifyfile.Read(notifyfile.Path())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, sender.TestTimeout)
	defer cancel()
	var result sender.TestResult
	if err := unixsock.Call(ctx, socketPath(), struct{}{}, &result); err != nil {
		return fmt.Errorf("the unit urbd-notify has sent no test (%w). Run 'systemctl restart urbd-notify' there", err)
	}
	if !reflect.DeepEqual(result.Settings, s) {
		return errors.New("the unit urbd-notify still has earlier settings, and has sent the test by those. Run 'systemctl restart urbd-notify' there")
	}
	r.Failures = result.Failures
	return nil
}

// RemoveHere switches the messages of this machine off.
func RemoveHere() error { return remove(context.Background()) }

// remove stops the unit and deletes its files. The settings go last, so that health reports an interrupted removal.
func remove(ctx context.Context) error {
	if err := stop(ctx); err != nil {
		return err
	}
	if has, _ := hasUnit(ctx); has { // stop has just had an answer.
		if err := systemd.Disable(ctx, notifyfile.Unit); err != nil {
			return err
		}
	}
	for _, due := range statefile.MessagesDue.Find(folders.VarLib, "") {
		if err := atomicfile.Remove(due.Path); err != nil {
			return err
		}
	}
	return errors.Join(atomicfile.RemoveVolatile(socketPath()), atomicfile.RemoveVolatile(stateCopyPath()),
		atomicfile.Remove(statePath()), atomicfile.Remove(notifyfile.Path()))
}
