// Package shell keeps the passwords in an administrator's shell command, such as a handler or the check of a service,
// from other users. No pattern tells a password from another argument, so everything except the names of the program
// and of its variables counts as secret.
package shell

import (
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/pattern"
)

// Path is the shell that runs a line.
const Path = "/bin/sh"

// Call returns the arguments with which Path runs a line, and what its environment needs for that. Everybody may read the
// arguments of a process, and only its owner the environment. The programs of the line do not inherit the variable.
func Call(line string) (args, env []string) {
	return []string{"-c", `eval "unset URBD_LINE; $URBD_LINE"`}, []string{"URBD_LINE=" + line}
}

// Blank stands for what Public has left out.
const Blank = "SECRET"

// assignment has the name and the value of a variable as its groups. It matches only if its end is beyond doubt.
var assignment = pattern.Lazy(`^(\w+)=((?:'[^']*'|"[^"\\$\x60]*"|[\w.,:/@%+=-])*) +`)

var programName = pattern.Lazy(`^[\w./+-]+$`)

// onlySwitches matches arguments such as "-q -v", which have no room for a password.
var onlySwitches = pattern.Lazy(`^(?: *-[A-Za-z](?: |$))*$`)

// split returns the matches of assignment at the beginning of a line, and what follows them. program is empty if it
// cannot be told for certain.
func split(line string) (assignments [][]string, program, arguments string) {
	line = strings.TrimSpace(line)
	for found := assignment().FindStringSubmatch(line); found != nil; found = assignment().FindStringSubmatch(line) {
		assignments, line = append(assignments, found), line[len(found[0]):]
	}
	program, arguments, _ = strings.Cut(line, " ")
	if !programName().MatchString(program) {
		return nil, "", line
	}
	return assignments, program, arguments
}

// Public returns what may be shown or stored of a line: the names of its variables and of its program. Blank stands for each
// value, and for all arguments together, unless those are only options of one letter.
func Public(line string) string {
	assignments, program, arguments := split(line)
	var words []string
	for _, a := range assignments {
		words = append(words, a[1]+"="+Blank)
	}
	if program == "" && arguments != "" || !onlySwitches().MatchString(arguments) {
		arguments = Blank
	}
	return strings.TrimSpace(strings.Join(append(words, program, arguments), " "))
}

// HasBlank reports whether a line still has Blank in one of the places in which Public puts it.
func HasBlank(line string) bool {
	assignments, _, arguments := split(line)
	return arguments == Blank || strings.TrimSpace(line) == Blank || slices.ContainsFunc(assignments, func(a []string) bool { return a[2] == Blank })
}

// usualSecret has the usual forms of a password. A value that begins like a path, an option or an expansion is none.
var usualSecret = pattern.Lazy(`(?i)(?:pass(?:word|wd|phrase)?|pwd|secret|token|key|bearer)[=: ]+["']?[^\s"'$\x60/<-]` +
	`|\s-p *["']?\d*[^\s\d"'$\x60/<;-]` + // The fence agents and ipmitool have this option. A number is a port, or a percentage.
	`|://[^\s/:@]+:[^\s/@$]+@`)

// SeemsSecret reports whether a line has a password in one of the usual forms. Other lines may have one too.
func SeemsSecret(line string) bool { return usualSecret().MatchString(line) }
