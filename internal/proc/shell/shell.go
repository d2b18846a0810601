// Package shell keeps the passwords in an administrator's line of the shell from other users. Handlers and the check of a
// service are such lines. No pattern tells a password from another argument, so all but the program's name counts as secret.
package shell

import (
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

// firstProgram has the name of the program as its group. It passes over assignments only if their ends are beyond doubt.
var firstProgram = pattern.Lazy(`^(?:\w+=(?:'[^']*'|"[^"\\$\x60]*"|[\w.,:/@%+=-])* +)*([\w./+-]+)(?: |$)`)

// Public returns what may be shown or stored of a line. That is the line if it is only the name of a program, and
// otherwise that name and Blank.
func Public(line string) string {
	line = strings.TrimSpace(line)
	switch found := firstProgram().FindStringSubmatch(line); {
	case line == "" || found != nil && found[1] == line:
		return line
	case found == nil:
		return Blank
	default:
		return found[1] + " " + Blank
	}
}

// usualSecret has the usual forms of a password. A value that begins like a path, an option or an expansion is none.
var usualSecret = pattern.Lazy(`(?i)(?:pass(?:word|wd|phrase)?|pwd|secret|token|key|bearer)[=: ]+["']?[^\s"'$\x60/<-]` +
	`|\s-p *["']?\d*[^\s\d"'$\x60/<;-]` + // The fence agents and ipmitool have this option. A number is a port, or a percentage.
	`|://[^\s/:@]+:[^\s/@$]+@`)

// SeemsSecret reports whether a line has a password in one of the usual forms. Other lines may have one too.
func SeemsSecret(line string) bool { return usualSecret().MatchString(line) }
