package adm

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/statefile"
)

// This file records which configuration file each running resource came from, as a symbolic link in the run directory.
// The daemon calls urbdadm for a handler without naming a file, and urbdadm finds it by that link.

// runDir holds run-time state: among it, links that say which configuration file
// a running resource came from.
var runDir = folders.Run

// linkOf is the link to the configuration of a resource, or of a device as
// handlers are told of it: minor-N.
func linkOf(name string) string {
	if minor, is := strings.CutPrefix(name, "minor-"); is {
		return statefile.MinorLink.Path(runDir, minor)
	}
	return statefile.ConfigLink.Path(runDir, name)
}

// register remembers the configuration file of resources that are brought up, so
// that a handler still finds it when it was named with --config-file. A link that
// can't be made is no reason to fail: handlers then look in the default places.
func (a *app) register(targets []target) {
	file := a.conf.Tree.File
	if a.opts.dryRun || !filepath.IsAbs(file) || os.MkdirAll(runDir, 0o755) != nil {
		return
	}
	a.noteAbsentHandler()
	a.rememberHandlers(slices.DeleteFunc(slices.Clone(targets), func(t target) bool { return t.host == nil }))
	for _, t := range targets {
		registerAs(linkOf(t.res.Name), file)
		for _, v := range t.volumes() {
			registerAs(linkOf("minor-"+itoa(v.Minor)), file)
		}
	}
}

func registerAs(link, file string) {
	if old, err := os.Readlink(link); err != nil || old != file {
		_ = atomicfile.Symlink(file, link) // See register.
	}
}

// registered returns the file that the resource of a handler call was brought up
// from, or "".
func (a *app) registered() string {
	cmd := findCommand(a.opts.command)
	if cmd == nil || cmd.class != classHandler || len(a.opts.targets) != 1 {
		return ""
	}
	file, err := os.Readlink(linkOf(a.opts.targets[0]))
	if err != nil {
		return ""
	}
	return file
}
