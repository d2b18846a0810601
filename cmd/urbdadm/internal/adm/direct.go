package adm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/ondisk/lasthandlers"
)

// This file runs the "direct" commands, such as disconnect, whose calls of the lower tools follow from the
// configuration alone and need no plan. One such command may make several calls, one for each volume or peer. So that
// it can be repeated and does not stop half done, calls that are done already are skipped, and a failure undoes the
// earlier calls where that is possible.

// runDirect runs the calls of a command target by target. The worst exit code
// counts; one of 20 or more ends the command at once.
func (a *app) runDirect(cmd *command, targets []target) int {
	if cmd.name == "resize" && !a.confirmShrinking(targets) {
		return exitUsage
	}
	if cmd.name == "create-md" && !a.newDisksFit(targets) {
		return exitUsage
	}
	if cmd.name == "verify" && a.has("wait") && !a.opts.dryRun {
		return a.verifyAndWait(cmd, targets)
	}
	if cmd.name == "down" && a.mayWorkSideBySide(targets) {
		return a.runSideBySide(cmd, targets)
	}
	worst := 0
	for _, t := range targets {
		code := a.runTarget(cmd, t)
		if code >= exitExecute {
			return code
		}
		worst = worseExit(worst, code)
	}
	return worst
}

// needDisk are the commands that mean nothing without a lower disk.
var needDisk = []string{"accept-disk", "apply-al", "attach", "create-md", "disk-options", "dump-md", "dump-superblock", "get-gi", "invalidate",
	"repair-md", "resize", "set-gi", "show-gi", "wipe-md"}

// reversible are the commands whose steps undo can take back.
var reversible = []string{"del-minor", "del-path", "del-peer", "detach", "disconnect", "disk-options", "net-options",
	"new-minor", "new-path", "new-peer", "peer-device-options"}

// runTarget runs the calls for one target. If there are several, it skips those that an interrupted run has done
// already, and after a failure it undoes the earlier ones if cmd is reversible.
func (a *app) runTarget(cmd *command, t target) (worst int) {
	a.shellVariable(t)
	if a.lacksDisk(cmd, t) {
		return a.refuseWithoutDisk(cmd, t)
	}
	a.askNodeIDs(cmd, t)
	calls := cmd.calls(a, t)
	a.warnOfUnusedWords(cmd, t, calls)
	var before *running
	several := !a.opts.dryRun && len((&stages{calls: [numStages][]*call{calls}}).steps(cmd.name)) > 1
	undoes := slices.Contains(reversible, cmd.name) && !a.has("force")
	if several && (undoes || alreadyDone[cmd.name] != nil || objectIsMissing[cmd.name] != nil) {
		before, _ = a.runningResource(t.res.Name) // If this fails, all calls run, and report their own errors.
		if doomed := doomedCall(cmd, before, calls); doomed != nil {
			calls = []*call{doomed} // The daemon says what is missing, and nothing else is done.
		} else {
			calls = a.stillToDo(cmd, before, calls)
		}
	}
	for i, c := range calls {
		code := a.do(c)
		a.explainDown(cmd, c, code)
		worst = worseExit(worst, code)
		switch {
		case code == 0:
		case code >= exitExecute, cmd.name == "attach":
			return code
		case undoes && before != nil:
			if i > 0 {
				a.undo(t.res.Name, before)
			}
			return code
		}
	}
	if cmd.name == "suspend-io" && worst == 0 {
		a.warnOfChangingDisks(t)
	}
	if cmd.name == "down" && worst == 0 && !a.opts.dryRun {
		lasthandlers.Remove(runDir, t.res.Name)
	}
	return worst
}

// objectIsMissing tells, for commands that undo cannot take back, whether a call is about a volume or a
// peer that is in the configuration and not in the daemon.
var objectIsMissing = map[string]func(r *running, c *call) bool{
	"connect":           (*running).lacksPeer,
	"invalidate-remote": (*running).lacksPeerDevice,
	"pause-sync":        (*running).lacksPeerDevice,
	"resume-sync":       (*running).lacksPeerDevice,
	"verify":            (*running).lacksPeerDevice,
	"resize":            (*running).lacksMinor,
	"suspend-io":        (*running).lacksMinor,
}

func (r *running) lacksMinor(c *call) bool { return r.minor(c) == nil }
func (r *running) lacksPeer(c *call) bool  { return r.connection(c.peer()) == nil }

// lacksPeerDevice is for a call of the form NAME RESOURCE ID VOLUME.
func (r *running) lacksPeerDevice(c *call) bool {
	return r.lacksPeer(c) || !slices.ContainsFunc(r.host.Volumes, func(v *config.VolumeSection) bool { return itoa(v.VNR) == c.args[3] })
}

// doomedCall returns the first call that the daemon will refuse because it lacks the volume or the peer, or nil.
func doomedCall(cmd *command, r *running, calls []*call) *call {
	if missing := objectIsMissing[cmd.name]; r != nil && missing != nil {
		if i := slices.IndexFunc(calls, func(c *call) bool { return missing(r, c) }); i >= 0 {
			return calls[i]
		}
	}
	return nil
}

// alreadyDone tells, for the commands that fail when they are repeated, whether a call would change nothing.
var alreadyDone = map[string]func(a *app, r *running, c *call) bool{
	"attach":    func(_ *app, r *running, c *call) bool { v := r.minor(c); return v != nil && r.hasDisk(v.VNR) },
	"del-minor": func(_ *app, r *running, c *call) bool { return r.minor(c) == nil },
	"new-peer":  func(_ *app, r *running, c *call) bool { return r.connection(c.peer()) != nil },
	"del-peer":  func(_ *app, r *running, c *call) bool { return r.connection(c.peer()) == nil },
	"new-path":  func(_ *app, r *running, c *call) bool { return r.hasPath(c) },
	"del-path":  func(_ *app, r *running, c *call) bool { return !r.hasPath(c) },
	"connect": func(a *app, r *running, c *call) bool {
		return len(a.opts.passOn) == 0 && !standAlone(r.connection(c.peer())) // A call with a flag is never skipped.
	},
	"pause-sync":  func(a *app, _ *running, c *call) bool { return a.pausedByUser(c) },
	"resume-sync": func(a *app, _ *running, c *call) bool { return !a.pausedByUser(c) },
	"invalidate": func(a *app, r *running, c *call) bool {
		v := r.minor(c)
		return v != nil && a.coversVolume(c.res, anyPeer, itoa(v.VNR), "StartingSyncT", "WFBitMapT", "WFSyncUUID", "SyncTarget", "PausedSyncT")
	},
	"invalidate-remote": func(a *app, _ *running, c *call) bool {
		return a.coversVolume(c.res, c.peer(), c.args[3], "StartingSyncS", "WFBitMapS", "SyncSource", "PausedSyncS")
	},
	"verify": func(a *app, _ *running, c *call) bool {
		return len(a.passOn()) == 0 && a.peerVolume(c).Replication == "VerifyS" // A call with a range is never skipped.
	},
}

// stillToDo leaves out the calls that are done already. If all are done, it returns all, so that the daemon refuses
// them as DRBD does.
func (a *app) stillToDo(cmd *command, r *running, calls []*call) []*call {
	done := alreadyDone[cmd.name]
	if r == nil || done == nil {
		return calls
	}
	if left := slices.DeleteFunc(slices.Clone(calls), func(c *call) bool { return done(a, r, c) }); len(left) > 0 {
		return left
	}
	return calls
}

// minor returns the running volume that a call of either tool is about, or nil.
func (r *running) minor(c *call) *config.VolumeSection {
	word := c.args[1]
	if c.tool == toolMeta {
		word = c.args[0]
	}
	if i := slices.IndexFunc(r.host.Volumes, func(v *config.VolumeSection) bool { return itoa(v.Minor) == word }); i >= 0 {
		return r.host.Volumes[i]
	}
	return nil
}

// hasPath reports whether the path of a call is there: NAME RESOURCE ID LOCAL REMOTE.
func (r *running) hasPath(c *call) bool {
	k := r.connection(c.peer())
	return k != nil && slices.ContainsFunc(k.Paths, func(p *config.PathSection) bool {
		return plain(p.Local) == plain(c.path[0]) && plain(p.Remote) == plain(c.path[1])
	})
}

// pausedByUser reports whether pause-sync is in force for a call.
func (a *app) pausedByUser(c *call) bool { return strings.Contains(a.peerVolume(c).Paused, "user") }

// peerVolume returns the status of the peer device that a call of the form NAME RESOURCE ID VOLUME is about.
func (a *app) peerVolume(c *call) peerVolumeSnapshot {
	for _, k := range a.snapshotOf(c.res).Connections {
		for _, v := range k.Volumes {
			if k.ID == c.peer() && itoa(v.Volume) == c.args[3] {
				return v
			}
		}
	}
	return peerVolumeSnapshot{}
}

const anyPeer = -1

// coversVolume reports whether a resync of a whole volume runs with a peer, in one of the given
// replication states. A resync of a part does not do the job of the command that is being repeated.
func (a *app) coversVolume(res string, peer int, volume string, states ...string) bool {
	s := a.snapshotOf(res)
	for _, d := range s.Devices {
		for _, k := range s.Connections {
			v := k.volume(d.Volume)
			meant := itoa(d.Volume) == volume && (peer == anyPeer || peer == k.ID)
			if meant && slices.Contains(states, v.Replication) && max(v.Total/2, v.OutOfSync) >= d.Size {
				return true
			}
		}
	}
	return false
}

// warnOfUnusedWords says so if a command has nothing to do, or does not pass on what the user gave it
// for the lower tool.
func (a *app) warnOfUnusedWords(cmd *command, t target, calls []*call) {
	if len(calls) == 0 {
		if (cmd.scope == scopeConnection || cmd.scope == scopePeerDevice) && len(t.links()) == 0 && !a.meansAll() {
			fmt.Fprintf(a.stderr, "%s has no peer in the configuration: %s has nothing to do.\n", t.res.Name, cmd.name)
		}
		return
	}
	for _, p := range a.opts.passOn {
		has := func(c *call) bool { return slices.Contains(c.args, p.text) }
		if p.name == "" && !slices.ContainsFunc(calls, func(c *call) bool { return has(c) || slices.ContainsFunc(c.orElse, has) }) {
			fmt.Fprintf(a.stderr, "'%s' has no effect on %s.\n", p.text, cmd.name)
		}
	}
}

// warnOfUnusedOptions warns of options on the command line that urbd does not act on.
func (a *app) warnOfUnusedOptions(cmd *command) {
	for _, p := range a.opts.passOn {
		for _, g := range cmd.groups {
			if slices.ContainsFunc(config.Options(g), func(o *config.Option) bool { return o.Name == p.name && !o.Implemented }) {
				fmt.Fprintf(a.stderr, "option '--%s' is not implemented yet and has no effect\n", p.name)
			}
		}
	}
	if a.opts.proxyCtl {
		fmt.Fprintln(a.stderr, "option '--drbd-proxy-ctl' has no effect: urbd does not drive DRBD Proxy")
	}
}
