package adm

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/terminal"
)

// This file has the remarks for a command that succeeds, and yet does not do or show what its user expects. They go
// to standard error, and not under DRBD's name.

// warnOfChangingDisks says after suspend-io why a lower disk of t may still change, so that a snapshot of it
// would not be clean.
func (a *app) warnOfChangingDisks(t target) {
	if a.opts.dryRun || a.underDRBDName() {
		return
	}
	running, _ := client.ExamineNamed(t.res.Name) // suspend-io has just reached the daemon. The next command tells if it is gone.
	for i := range running {
		if why := whyDisksChange(&running[i]); why != "" {
			terminal.Labelled(a.stderr, "warning", why)
		}
	}
}

func whyDisksChange(r *control.Resource) string {
	const holds = "suspend-io holds only the applications of this node. "
	isTarget := func(pd control.PeerDevice) bool {
		return pd.Info.ReplState == genl.SyncTarget || pd.Info.ReplState == genl.PausedSyncT
	}
	for _, c := range r.Connections {
		if c.Info.State == genl.Connected && c.Info.Role == genl.RolePrimary {
			return fmt.Sprintf(holds+"%s is Primary, and its writes go on changing the disk here. For a snapshot, run on %[1]s: urbdadm suspend-io %s", c.Net.Name, r.Name)
		}
	}
	for _, c := range r.Connections {
		if slices.ContainsFunc(c.PeerDevices, isTarget) {
			return fmt.Sprintf(holds+"The resync from %s goes on changing the disk here. Before a snapshot, run: urbdadm wait-sync %s", c.Net.Name, r.Name)
		}
	}
	if r.Info.Role != genl.RolePrimary && len(r.Connections) > 0 {
		return holds + "This node is Secondary, so its disk changes as soon as a peer writes. For a snapshot, run suspend-io on the Primary."
	}
	return ""
}

// remarksOnStatus reports whether status may say more than DRBD's does.
func (a *app) remarksOnStatus() bool {
	return !a.underDRBDName() && !a.opts.dryRun && !a.has("json") && !a.has("watch")
}

// statusOfAll is status without a name. It also names the resources that are configured and not up. A script that
// gets the status of other resources is spared that, because it may read both streams as one.
func (a *app) statusOfAll(opts []string) (code int) {
	c := setup("", "status", opts...)
	if !a.remarksOnStatus() {
		return a.do(c)
	}
	up, err := client.Names()
	if err != nil || len(up) > 0 && !terminal.Is(a.stderr) {
		return a.do(c) // After an error, urbdsetup says what is wrong with the daemon.
	}
	notUp := slices.DeleteFunc(a.all(), func(t target) bool { return slices.Contains(up, t.res.Name) })
	if len(up) > 0 || len(notUp) == 0 || !terminal.Is(a.stdout) { // Programs look for DRBD's line that nothing is configured.
		code = a.do(c)
	}
	for _, t := range notUp {
		a.tellNotUp(t.res.Name)
	}
	return code
}

func (a *app) tellNotUp(name string) {
	fmt.Fprintf(a.stderr, "%s is configured and not up: '%s up %[1]s' brings it up.\n", name, a.name)
}
