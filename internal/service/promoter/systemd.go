package promoter

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/proc/systemd"
)

// HasEnded reports whether a unit is down, with no job queued. A unit that systemd or an administrator is restarting
// has not ended.
func HasEnded(u systemd.State) bool {
	return (u.ActiveState == "inactive" || u.ActiveState == "failed") && u.JobId == 0
}

// firstEnded explains why the first of some units has ended. It returns "" if none has. A second line of the
// explanation has the unit's last log output. isInactive is true if the unit is merely inactive, and has not failed.
func firstEnded(ctx context.Context, units []string) (why string, isInactive bool) {
	states, _ := systemd.States(ctx, units...) // While systemd does not answer, nothing is known to have ended.
	for _, u := range states {
		if HasEnded(u) {
			return explainEnd(ctx, u), u.LoadState == "loaded" && u.ActiveState == "inactive"
		}
	}
	return "", false
}

func explainEnd(ctx context.Context, u systemd.State) string {
	switch {
	case u.LoadState != "loaded":
		return fmt.Sprintf("%s cannot be started: it is %s", u.Name, u.LoadState)
	case u.ActiveState == "inactive":
		return u.Name + " has ended, or was stopped"
	}
	text := u.Name + " has failed"
	if all, err := systemd.Properties(ctx, u.Name); err == nil && all["Result"] != nil {
		text += fmt.Sprint(" with the result ", all["Result"])
		if status, _ := all["ExecMainStatus"].(int32); status != 0 {
			text += fmt.Sprint(" ", status)
		}
	}
	return text + "\n" + recentLog(ctx, u.Name)
}

func recentLog(ctx context.Context, unit string) string {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // The service is down meanwhile.
	defer cancel()
	log, _ := exec.CommandContext(ctx, "journalctl", "--quiet", "--boot", "--lines=3", "--output=cat", "_SYSTEMD_UNIT="+unit).Output()
	return program.OneLine(string(log))
}

// start starts units in the order that their files give, and checks that they all keep running.
func start(ctx context.Context, units []string) error {
	states, _ := systemd.States(ctx, units...) // The start says what is wrong with systemd.
	systemd.ResetFailed(ctx, states)
	err := systemd.Start(ctx, units...)
	// If a unit is merely inactive, the error of the start says why: another unit that it needs may have failed.
	if why, isInactive := firstEnded(ctx, units); why != "" && (err == nil || !isInactive) {
		return errors.New(why)
	}
	return err
}

// stop returns nil when all units are down, however they got there.
func stop(ctx context.Context, units []string) error {
	failed := systemd.Stop(ctx, units...)
	states, err := systemd.States(ctx, units...)
	for _, u := range states {
		if !HasEnded(u) {
			return fmt.Errorf("%s is still %s: %v", u.Name, u.ActiveState, failed)
		}
	}
	return err
}

// queuedJob returns the type of the job that systemd has for the promoter, such as "stop" or "restart", or "".
func queuedJob(resource string) string {
	states, _ := systemd.States(context.Background(), Unit(resource)) // While systemd does not answer, no job is known.
	if len(states) != 1 {
		return ""
	}
	return states[0].JobType
}
