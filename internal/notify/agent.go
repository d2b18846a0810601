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

// step is what a node is asked to do.
type step string

const (
	stepStatus  step = "look"
	stepCheck   step = "check" // Say whether the unit could send by Settings.
	stepInstall step = "install"
	stepTest    step = "test"
	stepRemove  step = "remove"
)

// A request travels on the standard input of ssh, so the URL is on no command line.
type request struct {
	Do       step                 `json:"Do"`
	Settings *notifyfile.Settings `json:"Settings"`
}

// reply has what a node has after a step.
type reply struct {
	Settings *notifyfile.Settings `json:"Settings"` // It is nil if the node has none that can be used.
	Problems []string             `json:"Problems"` // As health says them.
	Failures []string             `json:"Failures"` // Of stepTest, with an element for each way. That of a success is empty.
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

// install stops the unit first, so that none runs with the old settings. If it gets no further, health says so.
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

// test has the unit send the test. This process belongs to a login, which may reach what the unit cannot.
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

// RemoveHere ends the messages of this machine.
func RemoveHere() error { return remove(context.Background()) }

// remove takes the settings away last, so that health tells of a removal that has got stuck.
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
