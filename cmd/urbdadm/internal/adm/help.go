package adm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/cli/build"
	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/cli/spelling"
	"github.com/urbd/urbd/internal/cli/terminal"
)

// Version is the version that the build has given to the program.
var Version = "devel"

// apiVersion is that of DRBD 9's netlink family.
const apiVersion = 2

func (a *app) showHelp([]target) int {
	if len(a.opts.targets) == 0 {
		a.listCommands(isEveryday)
		return 0
	}
	if a.opts.targets[0] == "all" {
		a.listCommands(func(string) bool { return true })
		return 0
	}
	if ok, err := a.manualFor(a.opts.targets); ok {
		if err != nil {
			return a.refuse(exitExecute, err, checkOutput)
		}
		return 0
	}
	cmd := findCommand(a.opts.targets[0])
	if cmd == nil {
		a.unknown(a.opts.targets[0])
		return exitUsage
	}
	return a.helpCommand(cmd)
}

// unknown answers to a word that is no command.
func (a *app) unknown(word string) {
	fmt.Fprintf(a.stderr, "%s: Unknown command '%s'\n", a.name, word)
	var names []string
	for i := range commands {
		if commands[i].class != classHandler || commands[i].isMain() {
			names = append(names, commands[i].name)
		}
	}
	if best := spelling.Nearest(word, names); best != "" {
		fmt.Fprintf(a.stderr, "did you mean '%s'? ", best)
	}
	fmt.Fprintf(a.stderr, "'%s --help' lists the commands\n", a.name)
}

func isEveryday(name string) bool { return slices.Contains(everyday, name) }

// listCommands prints the help of the program, with those commands for which isShown is true. Under DRBD's name it
// always has all of them.
func (a *app) listCommands(isShown func(name string) bool) {
	hasLeftOut := false
	fmt.Fprintf(a.stdout, "\nUSAGE: %s COMMAND [OPTION...] {all|RESOURCE...}\n", a.name)
	if a.underDRBDName() { // Scripts that were written for DRBD may read this form.
		a.helpGeneral()
		fmt.Fprintf(a.stdout, "\nCOMMANDS:\n")
		a.columns(classMain)
	} else {
		for _, t := range tasks {
			shown := slices.DeleteFunc(slices.Clone(t.commands), func(row summary) bool { return !isShown(row.name) })
			hasLeftOut = hasLeftOut || len(shown) < len(t.commands)
			if len(shown) > 0 {
				a.helpTable(t.title, shown)
			}
		}
		a.helpGeneral()
	}
	fmt.Fprintf(a.stdout, "\nEXAMPLES:\n")
	for _, name := range []string{"init", "health", "primary"} {
		fmt.Fprintf(a.stdout, "  %s %s\n", a.name, findCommand(name).example)
	}
	fmt.Fprintf(a.stdout, "\n'%s help COMMAND' explains a command.\n", a.name)
	if hasLeftOut {
		fmt.Fprintf(a.stdout, "'%s help all' also lists the commands for rare repairs, scripts and experts.\n", a.name)
	}
}

func (a *app) helpTable(title string, rows []summary) {
	fmt.Fprintf(a.stdout, "\n%s:\n", strings.ToUpper(title))
	for _, row := range rows {
		fmt.Fprintf(a.stdout, "  %-22s%s\n", row.name, row.text)
	}
}

func (a *app) helpGeneral() {
	fmt.Fprintf(a.stdout, "\nGENERAL OPTIONS:\n")
	for _, g := range generalOptions {
		value, short := "", ""
		if g.arg == getopt.Required {
			value, short = "=...", " ..."
		}
		fmt.Fprintf(a.stdout, "  %-33s%s\n", fmt.Sprintf("--%s%s, -%c%s", g.long, value, g.short, short), g.help)
	}
}

func (a *app) helpCommand(c *command) int {
	targets := " {all|RESOURCE...}"
	if c.scope == scopeNone {
		targets = ""
	}
	if c.usage != "" {
		targets = " " + c.usage
	}
	fmt.Fprintf(a.stdout, "\nUSAGE: %s %s [OPTION...]%s\n", a.name, c.name, targets)
	fmt.Fprintf(a.stdout, "\n%s: %s.\n", c.name, c.help)
	if text := cmp.Or(c.details, details[c.name]); text != "" {
		fmt.Fprintf(a.stdout, "\n%s\n", strings.Join(terminal.Wrap(text, 79), "\n"))
	}
	if arguments := scopeArguments[c.scope]; arguments != nil && c.usage == "" {
		a.helpTable("Arguments", arguments)
	}
	if a.underDRBDName() {
		a.helpGeneral()
	}
	if opts := c.options(); len(opts) > 0 {
		fmt.Fprintf(a.stdout, "\nOPTIONS FOR %s:\n", c.name)
		task := ""
		for _, o := range opts {
			if o.task != task {
				task = o.task
				fmt.Fprintf(a.stdout, "\n %s:\n", task)
			}
			text := "--" + o.name + [...]string{"", "=...", "[=...]"}[o.arg]
			fmt.Fprintln(a.stdout, strings.TrimRight(fmt.Sprintf("  %-33s%s", text, o.help), " "))
		}
	}
	fmt.Fprintf(a.stdout, "\nEXAMPLE:\n  %s %s\n", a.name, c.example)
	if !a.underDRBDName() {
		fmt.Fprintf(a.stdout, "\n'%s --help' lists the options of all commands, such as --dry-run.\n", a.name)
	}
	fmt.Fprintln(a.stdout)
	return 0
}

// isMain reports whether 'help all', the man page and completion offer c. split-brain is also a handler.
func (c *command) isMain() bool { return c.class == classMain || c.name == "split-brain" }

// columns lists the commands of a class, two to a line.
func (a *app) columns(which class) {
	var names []string
	for i := range commands {
		if c := &commands[i]; (c.class == which || which == classMain && c.isMain()) && c.name != "help" {
			names = append(names, c.name)
		}
	}
	if which == classMain {
		slices.Sort(names)
	}
	half := (len(names) + 1) / 2
	for i := range half {
		right := ""
		if i+half < len(names) {
			right = names[i+half]
		}
		fmt.Fprintf(a.stdout, " %-35s %-35s\n", names[i], right)
	}
}

func (a *app) hiddenCommands([]target) int {
	fmt.Fprintf(a.stdout, "\nThese additional commands might be useful for writing\nnifty shell scripts around %s:\n\n", a.name)
	a.columns(classShell)
	fmt.Fprintf(a.stdout, "\nThese commands are run by the server to report events:\n\n")
	a.columns(classHandler)
	fmt.Fprintf(a.stdout, "\nThese commands ought to be used by experts and developers:\n\n")
	a.columns(classExpert)
	return 0
}

// printVersion prints lines that a shell can evaluate. It needs no daemon: programs ask once,
// at their start, and give up on a node that has no version then.
func (a *app) printVersion() int {
	fmt.Fprintf(a.stdout, "DRBDADM_BUILDTAG=%s\n", line([]string{buildTag()}))
	fmt.Fprintf(a.stdout, "DRBDADM_API_VERSION=%d\n", apiVersion)
	fmt.Fprintf(a.stdout, "DRBD_KERNEL_VERSION_CODE=%s\n", build.Module().Code())
	fmt.Fprintf(a.stdout, "DRBD_KERNEL_VERSION=%s\n", build.Module())
	fmt.Fprintf(a.stdout, "DRBDADM_VERSION_CODE=%s\n", build.Utils.Code())
	fmt.Fprintf(a.stdout, "DRBDADM_VERSION=%s\n", build.Utils)
	fmt.Fprintf(a.stdout, "URBD_VERSION=%s\n", line([]string{build.Version(Version)}))
	return 0
}

func buildTag() string {
	revision, at := build.Revision()
	return "GIT-hash: " + cmp.Or(revision, strings.Repeat("0", 40)) + " build by urbd, " + cmp.Or(at, "unknown")
}
