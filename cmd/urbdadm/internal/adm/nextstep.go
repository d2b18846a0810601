package adm

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/spelling"
	"github.com/urbd/urbd/internal/verb"
)

// This file adds the "next step" to a refusal: a sentence that tells the user what to do. urbdadm words its refusals as
// drbdadm does, and prints the next step below them, except when it was called as drbdadm. urbdsetup and urbdmeta add
// their own.

// underDRBDName reports whether the program was called as drbdadm. It then keeps to DRBD's words,
// because the programs that call it so may match them.
func (a *app) underDRBDName() bool { return strings.HasPrefix(a.name, "drbd") }

// advise prints a next step below a refusal. text may be empty.
func (a *app) advise(text string) {
	if text != "" && !a.underDRBDName() {
		fmt.Fprintln(a.stderr, text)
	}
}

// refuse prints an error with its next step, and returns code. otherwise is the next step of an
// error that has none of its own.
func (a *app) refuse(code int, err error, otherwise string) int {
	fmt.Fprintln(a.stderr, err)
	a.advise(nextStep(err, otherwise))
	return code
}

// Next steps for errors that have none of their own.
const (
	checkOutput = "Check the file or the program that gets the output."
	checkDaemon = "Check the daemon with 'urbdadm health', and the machine with 'urbdadm doctor'."
	checkFile   = "Name a file that can be read with --config-file."
)

// nextStep returns what to do about err. For a mistake in a configuration it names the place, too.
func nextStep(err error, otherwise string) string {
	next := refusal.Next(err, otherwise)
	if mistake, ok := errors.AsType[*config.Error](err); ok && next == mistake.NextStep() {
		next += fmt.Sprintf("\nThe place is line %d, column %d of %s. 'urbdadm sh-nop' checks the configuration and changes nothing.",
			mistake.Pos.Line, mistake.Pos.Column, mistake.Pos.File)
	}
	return next
}

// adviceOnTarget says what to write in place of an argument that cmd has refused.
func (a *app) adviceOnTarget(cmd *command, arg string) string {
	const tryAsRoot = "Files that only root can read were left out, so try the command as root."
	name := verb.ResourceOf(arg)
	res := a.conf.Find(name)
	switch guess := a.adviceOnSlip(cmd, arg); {
	case arg == "all" && len(a.all()) > 0:
		return "" // The refusal says what the command takes.
	case res == nil && guess != "":
		return guess
	case res == nil && os.Geteuid() != 0 && len(a.all()) == 0:
		return tryAsRoot
	case res == nil && os.Geteuid() != 0:
		return a.adviceOnResources(name) + " " + tryAsRoot
	case res == nil:
		return a.adviceOnResources(name)
	case a.hostOf(res) == nil:
		return fmt.Sprintf("The name behind one 'on' in %s has to be %s, which is what 'uname -n' prints here.", res.Section.Pos.File, a.node)
	}
	t, err := a.find(arg)
	if err == nil { // The argument exists, but is wider or narrower than what cmd works on.
		if cmd.scope == scopeOneVolume && t.only == nil {
			return fmt.Sprintf("The volumes of %s are: %s.", name, strings.Join(volumeNames(t), ", "))
		}
		return fmt.Sprintf("For the whole resource, run: %s %s %s", a.name, cmd.name, name)
	}
	whole := target{local: local{res, a.hostOf(res), a.node}}
	parts := volumeNames(whole)
	for _, k := range whole.links() {
		parts = append(parts, name+":"+k.Peer.Name)
	}
	return fmt.Sprintf("On this node %s has these volumes and connections: %s.", name, strings.Join(parts, ", "))
}

func volumeNames(t target) (names []string) {
	for _, v := range t.volumes() {
		names = append(names, fmt.Sprintf("%s/%d", t.res.Name, v.VNR))
	}
	return names
}

// adviceOnResources helps somebody who has typed no name of a resource, or a wrong one.
func (a *app) adviceOnResources(typed string) string {
	const mostListed = 8
	var names []string
	for _, t := range a.all() {
		names = append(names, t.name)
	}
	switch meant := spelling.Nearest(typed, names); {
	case len(names) == 0:
		return fmt.Sprintf("%s has no resource with a section 'on %s'. 'urbdadm init' sets one up.", a.conf.Tree.File, a.node)
	case typed != "" && meant != "":
		return fmt.Sprintf("Did you mean '%s'?", meant)
	case len(names) > mostListed:
		return "'urbdadm sh-resources' lists the resources of this node."
	}
	return "The resources of this node are: " + strings.Join(names, ", ") + "."
}

// adviceOnQuestion says what to do if urbdsetup was asked about a resource that is not up.
func (a *app) adviceOnQuestion(c *call, code int) string {
	asksOnly := c.name == "status" || strings.HasPrefix(c.name, "wait-")
	if c.tool == toolSetup && asksOnly && code == exitConfig && c.res != "" && !a.serverKnows(c.res) {
		return fmt.Sprintf("%s is not up: '%s up %[1]s' brings it up.", c.res, a.name)
	}
	return ""
}

// volumeOf returns the variable that tells urbdmeta the name of its volume, for its advice.
func (a *app) volumeOf(c *call) []string {
	if c.tool != toolMeta || a.conf == nil {
		return nil
	}
	if res := a.conf.Find(c.res); res != nil && a.hostOf(res) != nil {
		for _, v := range a.hostOf(res).Volumes {
			if itoa(v.Minor) == c.args[0] {
				return []string{fmt.Sprintf("URBD_VOLUME=%s/%d", c.res, v.VNR)}
			}
		}
	}
	return nil
}

// adviceOnOption helps somebody who has given cmd an option of other commands.
func adviceOnOption(cmd *command, name string) string {
	const mostListed = 5
	var takers []string
	for i := range commands {
		if slices.ContainsFunc(commands[i].options(), func(o cmdOption) bool { return o.name == name }) {
			takers = append(takers, commands[i].name)
		}
	}
	if len(takers) == 0 || len(takers) > mostListed {
		return fmt.Sprintf("Leave it out: %s does not take it.", cmd.name)
	}
	return fmt.Sprintf("Leave it out: --%s is an option of %s.", name, strings.Join(takers, ", "))
}
