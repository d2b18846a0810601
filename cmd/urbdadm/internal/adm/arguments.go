package adm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/pattern"
	"github.com/urbd/urbd/internal/verb"
)

// A command checks all its arguments before its first step. This file has the exceptions that scripts for DRBD rely
// on, and guesses what somebody meant by an argument that names no resource. words.go checks the options.

// onlyAsk lists the commands that change nothing, except for those that begin with "sh-". onlyAdd lists the commands
// that endanger neither data nor service, unless they get an option.
var (
	onlyAsk = []string{"cstate", "dstate", "dump", "dump-md", "dump-superblock", "dump-xml", "get-gi", "peer-role", "role", "show-gi",
		"status", "wait-con-int", "wait-connect", "wait-sync"}
	onlyAdd = []string{"attach", "connect", "new-minor", "new-path", "new-peer", "new-resource", "resume-sync", "up"}
)

// goesOnAfterMistake reports whether cmd is run for its good arguments although another one is wrong.
func (a *app) goesOnAfterMistake(cmd *command) bool {
	asks := slices.Contains(onlyAsk, cmd.name) || strings.HasPrefix(cmd.name, "sh-")
	return a.underDRBDName() && (asks || slices.Contains(onlyAdd, cmd.name) && len(a.opts.passOn) == 0)
}

// checkTargets refuses targets that exist, but on which cmd cannot work. It returns the exit code.
func (a *app) checkTargets(cmd *command, targets []target) int {
	for _, t := range targets {
		if a.lacksDisk(cmd, t) && !a.goesOnAfterMistake(cmd) {
			return a.refuseWithoutDisk(cmd, t)
		}
		if cmd.name == "new-current-uuid" && t.onlyK != nil {
			return a.refuse(exitUsage, refusal.Because("%s concerns all peers, but '%s' names one.", cmd.name, t.name).
				Then("For all of them, run: %s %s %s/%d", a.name, cmd.name, t.res.Name, t.only.VNR), "")
		}
		if err := a.checkSource(t); err != nil {
			return a.refuse(exitUsage, err, "")
		}
	}
	return 0
}

// lacksDisk reports whether cmd means nothing for t, because t has no lower disk here.
func (a *app) lacksDisk(cmd *command, t target) bool {
	return slices.Contains(needDisk, cmd.name) && len(t.disks()) == 0 && !a.meansAll()
}

func (a *app) refuseWithoutDisk(cmd *command, t target) int {
	fmt.Fprintf(a.stderr, "The %s command requires a local disk, but the configuration gives none.\nRun it on a node that has a disk for %s.\n", cmd.name, t.name)
	return exitConfig
}

// areConfigured reports whether all of args name something in the configuration. It explains those that do not.
func (a *app) areConfigured(cmd *command, args []string) bool {
	all := true
	for _, arg := range args {
		if _, err := a.find(arg); err != nil && arg != "all" {
			fmt.Fprintln(a.stderr, err)
			a.advise(a.adviceOnTarget(cmd, arg))
			all = false
		}
	}
	return all
}

// checkHealthArguments checks the arguments of health, may-stop and doctor that those commands would ignore: a volume,
// a connection, and whatever stands beside "all". The commands themselves explain a resource that they do not find.
func (a *app) checkHealthArguments(cmd *command) bool {
	besideAll := slices.Contains(a.opts.targets, "all")
	ignored := slices.DeleteFunc(slices.Clone(a.opts.targets), func(arg string) bool { return arg == "all" || !besideAll && verb.ResourceOf(arg) == arg })
	if len(ignored) == 0 || a.loadIfConfigured() != nil || a.conf == nil {
		return true
	}
	// A resource that urbdsetup has made is in no configuration.
	ignored = slices.DeleteFunc(ignored, func(arg string) bool { return !besideAll && a.conf.Find(verb.ResourceOf(arg)) == nil })
	return a.areConfigured(cmd, ignored)
}

// checkOwnWords checks the arguments of a command that needs no configuration. It returns the exit code.
func (a *app) checkOwnWords(cmd *command) int {
	switch {
	case cmd.usage == "" && len(a.opts.targets) > 0:
		return a.usageError(failure("%s takes no arguments: leave '%s' out", cmd.name, a.opts.targets[0]), cmd.name)
	case cmd.usage == verb.CheckedResources && !a.checkHealthArguments(cmd):
		a.advise(verb.NothingDone)
		return verb.ExitNotKnown
	}
	return 0
}

// sizeWord matches a size as people write it. Its groups are the number and the first letter of the unit.
var sizeWord = pattern.Lazy(`^(?:size=)?([0-9]+)([kKmMgGtTs]?)(?:i?[bB])?$`)

// adviceOnSlip guesses what was meant by an argument that is no resource, and says what to type. It returns "" if it
// has no guess.
func (a *app) adviceOnSlip(cmd *command, arg string) string {
	t, ok := a.firstGoodTarget()
	if !ok {
		return ""
	}
	line := func(verb, rest string) string { return fmt.Sprintf("%s %s %s", a.name, verb, rest) }
	takes := func(name string) bool {
		return slices.ContainsFunc(cmd.options(), func(o cmdOption) bool { return o.name == name })
	}
	option, _, _ := strings.Cut(arg, "=")
	volume := ""
	if t.only != nil {
		volume = "/" + itoa(t.only.VNR)
	}
	onPeer := t.res.Name + ":" + arg + volume
	_, peerErr := a.find(onPeer)
	_, volumeErr := a.find(t.name + "/" + arg)
	takesVolume := cmd.scope == scopeVolume || cmd.scope == scopePeerDevice || cmd.scope == scopeOneVolume
	switch size := sizeWord().FindStringSubmatch(arg); {
	case t.host.Name == arg || t.host.Is(arg):
		return fmt.Sprintf("%s is this node, and a command acts on the node where it is typed. Leave the name out: %s", arg, line(cmd.name, t.name))
	case peerErr == nil && cmd.name == "invalidate":
		return fmt.Sprintf("%s is a node, and invalidate throws away the copy on this node. To overwrite the copy on %[1]s, run: %s", arg, line("invalidate-remote", onPeer))
	case peerErr == nil && (cmd.scope == scopeConnection || cmd.scope == scopePeerDevice) && cmd.queue == nil:
		return fmt.Sprintf("%s is a node. For the connection to it, run: %s", arg, line(cmd.name, onPeer))
	case slices.ContainsFunc(t.res.Hosts, func(h *config.Host) bool { return h.Name == arg || h.Is(arg) }):
		return fmt.Sprintf("%s is a node, and a command acts on the node where it is typed. To act there, run on %[1]s: %s", arg, line(cmd.name, t.name))
	case volumeErr == nil && takesVolume:
		return fmt.Sprintf("For volume %s, run: %s", arg, line(cmd.name, t.name+"/"+arg))
	case size != nil && size[2] != "" && takes("size"):
		return "A size is an option. Run: " + line(cmd.name, t.name+" --size="+size[1]+size[2])
	case size != nil && takes("size"):
		return "A size is an option, and needs its unit K, M or G, as in: " + line(cmd.name, t.name+" --size="+size[1]+"M")
	case takes(option):
		return "An option begins with two dashes. Run: " + line(cmd.name, t.name+" --"+arg)
	case (arg == "yes" || arg == "no") && len(a.opts.passOn) > 0:
		return fmt.Sprintf("Join an option and its value with '=', as in --%s=%s.", a.opts.passOn[len(a.opts.passOn)-1].name, arg)
	}
	return ""
}

// firstGoodTarget returns what the first argument names that names anything.
func (a *app) firstGoodTarget() (t target, found bool) {
	for _, arg := range a.opts.targets {
		if t, err := a.find(arg); err == nil {
			return t, true
		}
	}
	return t, false
}
