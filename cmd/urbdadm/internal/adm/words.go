package adm

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/refusal"
)

// This file checks the options that a command passes on to the lower tools, urbdsetup and urbdmeta. Those check their
// options too, but too late: a command may have several steps, and some commands fall back to urbdmeta when urbdsetup
// has refused. A "word" here is an argument between "--" and the command, which drbdadm passes on without looking at
// it.

// setupOptions has the options of urbdsetup that the commands of urbdadm hand on.
var setupOptions = map[string]*genl.OptionSet{
	"up": genl.ConnectOptions, "adjust": genl.ConnectOptions, "adjust-with-progress": genl.ConnectOptions, "connect": genl.ConnectOptions,
	"primary": genl.RoleOptions, "secondary": genl.RoleOptions,
	"attach": genl.DiskOptions, "disk-options": genl.DiskOptions, "detach": genl.DetachOptions, "new-minor": genl.DeviceOptions,
	"new-peer": genl.NetOptions, "net-options": genl.NetOptions, "peer-device-options": genl.PeerDeviceOptions,
	"disconnect": genl.DisconnectOptions, "del-peer": genl.DisconnectOptions,
	"new-resource": genl.ResourceOptions, "resource-options": genl.ResourceOptions,
	"resize": genl.ResizeOptions, "check-resize": genl.ResizeOptions, "verify": genl.VerifyOptions, "suspend-io": genl.SuspendIOOptions,
	"invalidate": genl.InvalidateOptions, "invalidate-remote": genl.InvalPeerOptions, "new-current-uuid": genl.NewUUIDOptions,
}

// lowerToolChecksWords reports whether each step of c is a call of one tool with all the words that stood behind "--".
// That tool then refuses a wrong word at the first step.
func (c *command) lowerToolChecksWords() bool {
	return slices.Contains([]string{"add-slots", "apply-al", "clear-unknown-flags", "create-md", "dump-md", "dump-superblock", "repair-md",
		"set-gi", "wipe-md", "status", "wait-connect", "wait-sync", "wait-con-int"}, c.name)
}

// nameWords resolves each word to the option of urbdsetup that it stands for, perhaps as an abbreviation. It returns
// the first word that is no such option.
func (a *app) nameWords(cmd *command) (unknown string, found bool) {
	var named []passed
	for words := a.opts.passOn; len(words) > 0; words = words[1:] {
		w := words[0]
		if w.name != "" {
			named = append(named, w)
			continue
		}
		typed, value, hasValue := strings.Cut(w.text, "=")
		name, needsValue := cmd.setupOption(typed)
		if name == "" {
			return w.text, true
		}
		if needsValue && !hasValue && len(words) > 1 {
			words = words[1:]
			value, hasValue = words[0].text, true
		}
		text := "--" + name
		switch {
		case name == "overwrite-data-of-peer":
			name, text = "force", w.text
		case hasValue:
			text += "=" + value
		}
		named = append(named, passed{name, text, value, w.text})
	}
	a.opts.passOn = named
	return "", false
}

// setupOption returns the whole name of the only option of urbdsetup that a word can stand for, or "".
func (c *command) setupOption(word string) (name string, needsValue bool) {
	set := setupOptions[c.name]
	if word == "-o" && c.name == "primary" {
		word = "--overwrite-data-of-peer"
	}
	beginning, isLong := strings.CutPrefix(word, "--")
	if set == nil || !isLong || beginning == "" {
		return "", false
	}
	var names []string
	for _, o := range set.Options {
		names = append(names, o.Name)
	}
	if c.name == "primary" {
		names = append(names, "overwrite-data-of-peer")
	}
	if strings.HasSuffix(c.name, "-options") {
		names = append(names, "set-defaults")
	}
	if !slices.Contains(names, beginning) {
		if names = slices.DeleteFunc(names, func(n string) bool { return !strings.HasPrefix(n, beginning) }); len(names) != 1 {
			return "", false
		}
		beginning = names[0]
	}
	o := set.Find(beginning)
	return beginning, o != nil && o.Kind != genl.Boolean
}

// checkWords refuses the words and the values of options that a step of cmd would refuse or ignore.
func (a *app) checkWords(cmd *command) error {
	if !cmd.lowerToolChecksWords() {
		if word, found := a.nameWords(cmd); found && !a.goesOnAfterMistake(cmd) {
			return refusal.Because("%s does not take '%s'", cmd.name, word).
				Then("Correct it, or leave it out. Write the resources behind the command.")
		}
	}
	given := map[string]string{}
	for _, p := range a.opts.passOn {
		if p.name == "" {
			continue
		}
		if err := cmd.checkValue(p); err != nil {
			return err
		}
		// urbdadm would go by the first value, and the lower tool by the last.
		if first, again := given[p.name]; again && !cmd.takesOptionsPerHost() && p.name != "without" && !sameValue(first, p.value) && cmd.decidesBy(p.name) {
			return refusal.Because("option '--%s' has two values", p.name).Then("Give it only once.")
		}
		given[p.name] = p.value
	}
	return nil
}

// takesOptionsPerHost reports whether an option of c may be given once for each of several hosts.
func (c *command) takesOptionsPerHost() bool {
	return c.name == "init" || c.name == "apply" || c.name == "destroy" || c.name == "service"
}

// decidesBy reports whether an option chooses what c does, and does not just override a line of the configuration.
func (c *command) decidesBy(option string) bool {
	return !slices.ContainsFunc(c.groups, func(g config.Group) bool {
		return slices.ContainsFunc(config.Options(g), func(o *config.Option) bool { return o.Name == option })
	})
}

// sameValue compares two values of an option. A flag without a value means yes.
func sameValue(x, y string) bool { return x == y || x+y == "yes" && (x == "" || y == "") }

func (c *command) checkValue(p passed) error {
	invalid := func(why any) error {
		value := p.value
		if p.name == "shared-secret" {
			value = "..." // Messages may end up in a log.
		}
		return refusal.Because("Option --%s: invalid argument '%s': %v", p.name, value, why).Then("Correct the value.")
	}
	if set := setupOptions[c.name]; set != nil && set.Find(p.name) != nil {
		if _, err := set.Parse(set.Find(p.name), p.value); err != nil {
			return invalid(err)
		}
		return nil
	}
	options := c.options()
	at := slices.IndexFunc(options, func(o cmdOption) bool { return o.name == p.name })
	switch {
	case at < 0 && p.value != "", at >= 0 && options[at].arg == getopt.None && p.value != "":
		return invalid("it takes none")
	case at < 0, p.name == "color":
	case options[at].arg == getopt.Required && p.value == "":
		return refusal.Because("option '--%s' requires an argument", p.name).Then("Write it as --%s=VALUE.", p.name)
	case options[at].arg == getopt.Optional && !slices.Contains([]string{"", "yes", "no"}, p.value):
		return invalid("must be yes or no")
	}
	return nil
}

// checkSource refuses a --sync-from-peer-node-id that is not among the peers of a target.
func (a *app) checkSource(t target) error {
	id, err := strconv.Atoi(a.option("sync-from-peer-node-id"))
	if err != nil || id < 0 || t.res.DerivedIDs && t.onlyK == nil && id <= 1 { // A running pair may have its derived ids the other way round.
		return nil
	}
	var peers []string
	for _, k := range t.links() {
		if k.Peer.NodeID == id {
			return nil
		}
		peers = append(peers, fmt.Sprintf("%s has %d", k.Peer.Name, k.Peer.NodeID))
	}
	return refusal.Because("%s has no peer with the node-id %d.", t.name, id).Then("Correct --sync-from-peer-node-id: %s.", strings.Join(peers, ", "))
}
