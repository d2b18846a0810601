package program

import (
	"context"
	"os/exec"
	"strings"
	"time"
)

// Starting returns the units that systemd is starting, or is going to start when their turn comes. At a boot ssh may
// let an administrator in before that has ended. The set is empty if systemd does not tell.
func Starting() map[string]bool {
	if !HasSystemd() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	jobs, _ := exec.CommandContext(ctx, "systemctl", "list-jobs", "--no-legend", "--full").Output()
	units := map[string]bool{}
	for line := range strings.Lines(string(jobs)) {
		if job := strings.Fields(line); len(job) > 2 && (job[2] == "start" || job[2] == "restart") {
			units[job[1]] = true
		}
	}
	return units
}
