package terminal

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/proc/procfs"
)

// Typed reports whether a person has typed this program's command at an interactive shell, and can answer a question on
// in. A terminal alone does not tell, because a script inherits the terminal of whoever runs it. So the parent, or the
// parent of sudo, has to be a shell that reads its commands from a terminal and has made a job of this process. If that
// cannot be established, Typed returns false.
func Typed(in io.Reader) bool {
	f, ok := in.(*os.File)
	if !ok {
		return false
	}
	if foreground, err := unix.IoctlGetInt(int(f.Fd()), unix.TIOCGPGRP); err != nil || int32(foreground) != int32(unix.Getpgrp()) {
		return false
	}
	child, ok := processOf(os.Getpid())
	for ok {
		var parent process
		if parent, ok = processOf(child.parent); ok && !slices.Contains([]string{"sudo", "sudo-rs", "doas"}, parent.name) {
			return parent.group != child.group && interactiveShell(parent.name, parent.args)
		}
		child = parent
	}
	return false
}

type process struct {
	name          string
	args          []string // Without the program's name.
	parent, group int
}

func processOf(pid int) (p process, ok bool) {
	stat, ok := procfs.ProcessOf(pid)
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if !ok || err != nil {
		return p, false
	}
	args := strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")[1:]
	return process{name: stat.Name, args: args, parent: stat.Parent, group: stat.Group}, true
}

// interactiveShell reports whether a program is a shell that was given neither a script nor a command.
func interactiveShell(name string, args []string) bool {
	shells := []string{"sh", "bash", "dash", "ash", "zsh", "ksh", "mksh", "fish", "csh", "tcsh"}
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case arg == "--rcfile" || arg == "--init-file":
			i++
		case !strings.HasPrefix(arg, "-"), strings.HasPrefix(arg, "--command"):
			return false
		case !strings.HasPrefix(arg, "--") && strings.Contains(arg, "c"):
			return false
		}
	}
	return slices.Contains(shells, name)
}
