package adm

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/spelling"
)

// This file parses urbdadm's command line as drbdadm does. Options may stand anywhere. The general ones are urbdadm's
// own, and all others are passed on to the lower tools, urbdsetup and urbdmeta. Unknown words between "--" and the
// command are passed on too, and words.go checks them.

// failure returns an error whose text is the whole message for the user.
func failure(format string, args ...any) error { return fmt.Errorf(format, args...) }

// generalOption is an option of urbdadm itself.
type generalOption struct {
	long  string
	short byte
	arg   getopt.Arg
	help  string
	set   func(o *options, value string)
}

var generalOptions = []generalOption{
	{"stacked", 'S', getopt.None, "Work on the resources that are stacked on others.", func(o *options, _ string) { o.stacked = true }},
	{"dry-run", 'd', getopt.None, "Print the commands that would be run, and change nothing.", func(o *options, _ string) { o.dryRun = true }},
	{"verbose", 'v', getopt.None, "Print each command that is run.", func(o *options, _ string) { o.verbose++ }},
	{"config-file", 'c', getopt.Required, "Read this configuration file.", func(o *options, v string) { o.configFile = v }},
	{"config-to-test", 't', getopt.Required, "Read this file, too, and only check it.", func(o *options, v string) { o.test = append(o.test, v) }},
	{"config-to-exclude", 'E', getopt.Required, "Read the configuration without this file.", func(o *options, v string) { o.exclude = append(o.exclude, v) }},
	{"drbdsetup", 's', getopt.Required, "Run this program instead of urbdsetup.", func(o *options, v string) { o.setup = v }},
	{"drbdmeta", 'm', getopt.Required, "Run this program instead of urbdmeta.", func(o *options, v string) { o.meta = v }},
	{"drbd-proxy-ctl", 'p', getopt.Required, "This has no effect, because urbd does not drive DRBD Proxy.", func(o *options, _ string) { o.proxyCtl = true }},
	{"sh-varname", 'n', getopt.Required, "Also print the name of each resource as the value of this shell variable.", func(o *options, v string) { o.shVarname = v }},
	{"version", 'V', getopt.None, "Print the versions as shell variables.", func(o *options, _ string) { o.version = true }},
	{"setup-option", 'W', getopt.Required, "Hand this word on to urbdsetup or urbdmeta.", func(o *options, v string) { o.passOn = append(o.passOn, passed{text: v}) }},
	{"help", 'h', getopt.None, "Explain the command, or list all commands.", func(o *options, _ string) { o.help = true }},
}

// options are the general options of one invocation.
type options struct {
	stacked, dryRun, version, help bool
	proxyCtl                       bool
	verbose                        int
	configFile                     string
	test, exclude                  []string
	setup, meta                    string
	shVarname                      string

	command string
	targets []string
	passOn  []passed // The options for the lower tools, in the order in which they were given.
}

// passed is an option for a lower tool.
type passed struct {
	name  string // The name without dashes, or "" for a word that is no known option.
	text  string // as it is passed on
	value string
	typed string // as the user wrote it
}

// parseArgs sorts arguments into general options, options of the lower tools,
// the command and its targets. As getopt_long does, it takes options anywhere
// up to "--" and accepts unambiguous beginnings of long ones.
func parseArgs(args []string) (o *options, err error) {
	o = &options{}
	if len(args) > 1 && args[0] == "help" && strings.HasPrefix(args[1], "--") {
		// This is the build's call for the man page or the completion.
		o.command, o.targets = args[0], args[1:]
		return o, nil
	}
	s := &getopt.Scanner{Rest: args}
	s.Options = func() []getopt.Option { return optionsFor(firstCommand(append([]string{o.command}, s.Rest...))) }
	for s.More() {
		item, mistake := s.Next()
		switch {
		case mistake != nil:
			return o, refuseOption(mistake)
		case item.Name == "":
			o.takeWord(item.Typed, s.OptionsHaveEnded())
		default:
			o.takeOption(item)
		}
	}
	if cmd := findCommand(o.command); cmd != nil {
		o.passOn = cmd.recognise(o.passOn)
	}
	return o, nil
}

// recognise gives their names to those words behind "--" that are options of c, so that they count like any other
// option. It leaves the other words as they are.
func (c *command) recognise(words []passed) (out []passed) {
	known := c.options()
	for i := 0; i < len(words); i++ {
		w := words[i]
		name, value, hasValue := strings.Cut(strings.TrimPrefix(w.text, "--"), "=")
		at := slices.IndexFunc(known, func(o cmdOption) bool { return o.name == name })
		if w.name != "" || !strings.HasPrefix(w.text, "--") || at < 0 {
			out = append(out, w)
			continue
		}
		if !hasValue && known[at].arg == getopt.Required && i+1 < len(words) {
			i++
			value = words[i].text
			w.text += "=" + value
		}
		out = append(out, passed{name, w.text, value, w.text})
	}
	return out
}

// takeWord takes an argument that is no option. Words between "--" and the command are for the lower tool.
func (o *options) takeWord(word string, optionsHaveEnded bool) {
	switch {
	case o.command != "":
		o.targets = append(o.targets, word)
	case optionsHaveEnded && findCommand(word) == nil:
		o.passOn = append(o.passOn, passed{text: word})
	default:
		o.command = word
	}
}

// takeOption sets a general option, and keeps any other for the lower tool.
func (o *options) takeOption(item getopt.Item) {
	if at := slices.IndexFunc(generalOptions, func(g generalOption) bool { return g.long == item.Name }); at >= 0 {
		generalOptions[at].set(o, item.Value)
		return
	}
	text := "--" + item.Name
	if item.HasValue {
		text += "=" + item.Value
	}
	o.passOn = append(o.passOn, passed{item.Name, text, item.Value, item.Typed})
}

func refuseOption(m *getopt.Mistake) error {
	cause := refusal.Because("%v", m)
	switch m.Kind {
	case getopt.UnknownLetter:
		return cause.Then("Write the long name of the option, with two dashes before it.")
	case getopt.UnknownName:
		if meant := spelling.Nearest(m.Name, m.Names); meant != "" {
			cause = refusal.Because("%v\ndid you mean '--%s'?", m, meant)
		}
		return cause.Then("Correct the option, or leave it out.")
	case getopt.Ambiguous:
		return cause.Then("Write the whole name of the option.")
	case getopt.UnwantedValue:
		return cause.Then("Leave out the '=' and the value.")
	}
	if m.Letter != 0 {
		return cause.Then("Write its value behind -%c.", m.Letter)
	}
	return cause.Then("Write it as --%s=VALUE.", m.Name)
}

// firstCommand returns the first command that words name, or nil.
func firstCommand(words []string) *command {
	for _, word := range words {
		if cmd := findCommand(word); cmd != nil {
			return cmd
		}
	}
	return nil
}

// laterCommands are commands that drbdadm lacks. Their options cannot be abbreviated under other commands, so that an
// abbreviation such as --stat stays unambiguous.
var laterCommands = []string{"scrub", "backup", "restore", "view", "checksums", "snapshot", "rollback"}

// optionsFor lists the options of urbdadm and of all its commands by name, as they count for cmd, which may be nil.
// Two commands may have different options of one name.
func optionsFor(cmd *command) []getopt.Option {
	byName := map[string]getopt.Option{}
	for i := range commands {
		isLater := slices.Contains(laterCommands, commands[i].name)
		for _, o := range commands[i].options() {
			first, isKnown := byName[o.name]
			if !isKnown {
				first = getopt.Option{Name: o.name, Arg: o.arg, IsExact: true}
			}
			first.IsExact = first.IsExact && isLater
			byName[o.name] = first
		}
	}
	for _, g := range generalOptions {
		byName[g.long] = getopt.Option{Name: g.long, Short: g.short, Arg: g.arg}
	}
	if cmd != nil {
		for _, o := range slices.Backward(cmd.options()) {
			byName[o.name] = getopt.Option{Name: o.name, Short: byName[o.name].Short, Arg: o.arg}
		}
	}
	return slices.SortedFunc(maps.Values(byName), func(a, b getopt.Option) int { return strings.Compare(a.Name, b.Name) })
}
