package adm

import (
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/spelling"
)

// failure is a message for the user that needs no further words.
func failure(format string, args ...any) error { return fmt.Errorf(format, args...) }

// argKind says whether a long option takes a value.
type argKind uint8

const (
	noArg argKind = iota
	needArg
	mayArg // only as --option=value
)

// generalOption is an option of urbdadm itself.
type generalOption struct {
	long  string
	short byte
	arg   argKind
	help  string
	set   func(o *options, value string)
}

var generalOptions = []generalOption{
	{"stacked", 'S', noArg, "Work on the resources that are stacked on others.", func(o *options, _ string) { o.stacked = true }},
	{"dry-run", 'd', noArg, "Print the commands that would be run, and change nothing.", func(o *options, _ string) { o.dryRun = true }},
	{"verbose", 'v', noArg, "Print each command that is run.", func(o *options, _ string) { o.verbose++ }},
	{"config-file", 'c', needArg, "Read this configuration file.", func(o *options, v string) { o.configFile = v }},
	{"config-to-test", 't', needArg, "Read this file, too, and only check it.", func(o *options, v string) { o.test = append(o.test, v) }},
	{"config-to-exclude", 'E', needArg, "Read the configuration without this file.", func(o *options, v string) { o.exclude = append(o.exclude, v) }},
	{"drbdsetup", 's', needArg, "Run this program instead of urbdsetup.", func(o *options, v string) { o.setup = v }},
	{"drbdmeta", 'm', needArg, "Run this program instead of urbdmeta.", func(o *options, v string) { o.meta = v }},
	{"drbd-proxy-ctl", 'p', needArg, "This has no effect, because urbd does not drive DRBD Proxy.", func(o *options, _ string) { o.proxyCtl = true }},
	{"sh-varname", 'n', needArg, "Also print the name of each resource as the value of this shell variable.", func(o *options, v string) { o.shVarname = v }},
	{"version", 'V', noArg, "Print the versions as shell variables.", func(o *options, _ string) { o.version = true }},
	{"setup-option", 'W', needArg, "Hand this word on to urbdsetup or urbdmeta.", func(o *options, v string) { o.passOn = append(o.passOn, passed{text: v}) }},
	{"help", 'h', noArg, "Explain the command, or list all commands.", func(o *options, _ string) { o.help = true }},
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
	passOn  []passed // options of the lower tools, in order
}

// passed is an option for a lower tool.
type passed struct {
	name  string // without dashes; "" for words that are passed on unseen
	text  string // as it is passed on
	value string
	typed string // as the user wrote it
}

// parseArgs sorts arguments into general options, options of the lower tools,
// the command and its targets. As getopt_long does, it takes options anywhere
// up to "--" and accepts unambiguous beginnings of long ones.
func parseArgs(args []string) (o *options, err error) {
	o = &options{}
	if len(args) > 1 && args[0] == "help" && strings.HasPrefix(args[1], "--") { // not for users
		o.command, o.targets = args[0], args[1:]
		return o, nil
	}
	p := &argParser{o: o, rest: args}
	for len(p.rest) > 0 {
		arg := p.rest[0]
		p.rest = p.rest[1:]
		switch {
		case p.noMore || arg == "-" || !strings.HasPrefix(arg, "-"):
			p.word(arg)
		case arg == "--":
			p.noMore = true
		case strings.HasPrefix(arg, "--"):
			err = p.long(arg)
		default:
			err = p.short(arg[1:])
		}
		if err != nil {
			return o, err
		}
	}
	if cmd := findCommand(o.command); cmd != nil {
		o.passOn = cmd.recognise(o.passOn)
	}
	return o, nil
}

// recognise finds the options of c among the words that stood behind "--": they
// mean what they mean behind the command. Others are passed on unseen.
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
		if !hasValue && known[at].arg == needArg && i+1 < len(words) {
			i++
			value = words[i].text
			w.text += "=" + value
		}
		out = append(out, passed{name, w.text, value, w.text})
	}
	return out
}

type argParser struct {
	o      *options
	rest   []string
	noMore bool
}

// word takes an argument that is no option: words before the command that are no
// command are for the lower tool.
func (p *argParser) word(arg string) {
	switch {
	case p.o.command != "":
		p.o.targets = append(p.o.targets, arg)
	case p.noMore && findCommand(arg) == nil:
		p.o.passOn = append(p.o.passOn, passed{text: arg})
	default:
		p.o.command = arg
	}
}

func (p *argParser) short(letters string) error {
	for i := 0; i < len(letters); i++ {
		g := shortOption(letters[i])
		if g == nil {
			return refusal.Because("invalid option -- '%c'", letters[i]).
				Then("Write the long name of the option, with two dashes before it.")
		}
		if g.arg == noArg {
			g.set(p.o, "")
			continue
		}
		value := letters[i+1:]
		if value == "" {
			if len(p.rest) == 0 {
				return refusal.Because("option requires an argument -- '%c'", letters[i]).
					Then("Write its value behind -%c.", letters[i])
			}
			value, p.rest = p.rest[0], p.rest[1:]
		}
		g.set(p.o, value)
		return nil
	}
	return nil
}

func shortOption(c byte) *generalOption {
	for i := range generalOptions {
		if generalOptions[i].short == c {
			return &generalOptions[i]
		}
	}
	return nil
}

func (p *argParser) long(arg string) error {
	name, value, hasValue := strings.Cut(arg[2:], "=")
	cmd := p.command()
	full, err := completeOption(name, cmd)
	if err != nil {
		return err
	}
	kind := optionKind(full, cmd)
	switch {
	case hasValue && kind == noArg:
		return refusal.Because("option '--%s' doesn't allow an argument", full).
			Then("Leave out the '=' and the value.")
	case !hasValue && kind == needArg:
		if len(p.rest) == 0 {
			return refusal.Because("option '--%s' requires an argument", full).
				Then("Write it as --%s=VALUE.", full)
		}
		value, hasValue, p.rest = p.rest[0], true, p.rest[1:]
	}
	for i := range generalOptions {
		if generalOptions[i].long == full {
			generalOptions[i].set(p.o, value)
			return nil
		}
	}
	text := "--" + full
	if hasValue {
		text += "=" + value
	}
	p.o.passOn = append(p.o.passOn, passed{full, text, value, arg})
	return nil
}

// command returns the command, which may also stand behind the present option, or nil. Two commands may have different
// options of one name.
func (p *argParser) command() *command {
	for _, word := range append([]string{p.o.command}, p.rest...) {
		if cmd := findCommand(word); cmd != nil {
			return cmd
		}
	}
	return nil
}

// option returns the option of c that has a name. c may be nil.
func (c *command) option(name string) (o cmdOption, ok bool) {
	if c != nil {
		for _, o := range c.options() {
			if o.name == name {
				return o, true
			}
		}
	}
	return o, false
}

// completeOption finds the only known option that starts with name. The options of a later command count only for that
// command, so that they make no abbreviation ambiguous that users know, such as --stat.
func completeOption(name string, cmd *command) (string, error) {
	all := knownOptions()
	if slices.Contains(all, name) {
		return name, nil
	}
	var match []string
	for _, o := range all {
		if strings.HasPrefix(o, name) && countsFor(cmd, o) {
			match = append(match, o)
		}
	}
	switch len(match) {
	case 0:
		if meant := spelling.Nearest(name, all); meant != "" {
			return "", refusal.Because("unrecognized option '--%s'\ndid you mean '--%s'?", name, meant).
				Then("Correct the option, or leave it out.")
		}
		return "", refusal.Because("unrecognized option '--%s'", name).
			Then("Correct the option, or leave it out.")
	case 1:
		return match[0], nil
	}
	return "", refusal.Because("option '--%s' is ambiguous; possibilities: '--%s'", name, strings.Join(match, "' '--")).
		Then("Write the whole name of the option.")
}

// laterCommands are those whose options must not get in the way of the abbreviations of other commands.
var laterCommands = []string{"scrub", "backup", "restore", "view"}

// countsFor reports whether an abbreviation may stand for an option when it is given to cmd, which may be nil.
func countsFor(cmd *command, option string) bool {
	if _, ok := cmd.option(option); ok || slices.ContainsFunc(generalOptions, func(g generalOption) bool { return g.long == option }) {
		return true
	}
	return slices.ContainsFunc(commands, func(c command) bool {
		_, ok := c.option(option)
		return ok && !slices.Contains(laterCommands, c.name)
	})
}

// knownOptions lists the long options of urbdadm and of all its commands.
func knownOptions() []string {
	set := map[string]bool{}
	for _, g := range generalOptions {
		set[g.long] = true
	}
	for i := range commands {
		for _, o := range commands[i].options() {
			set[o.name] = true
		}
	}
	var all []string
	for name := range set {
		all = append(all, name)
	}
	sort.Strings(all)
	return all
}

func optionKind(name string, cmd *command) argKind {
	if o, ok := cmd.option(name); ok {
		return o.arg
	}
	for _, g := range generalOptions {
		if g.long == name {
			return g.arg
		}
	}
	for i := range commands {
		for _, o := range commands[i].options() {
			if o.name == name {
				return o.arg
			}
		}
	}
	return noArg
}
