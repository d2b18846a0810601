package adm

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urbd/urbd/control/client"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/ondisk/lasthandlers"
)

// This file lets status and down work on resources that are up, whatever has become of their configuration.
// Both commands need nothing but a name.

func needsOnlyNames(cmd *command) bool { return cmd.name == "status" || cmd.name == "down" }

// goesOnWithoutConfig reports whether cmd can do its work although the configuration cannot be read. If so it
// says why, and leaves an empty configuration.
func (a *app) goesOnWithoutConfig(cmd *command, why error) bool {
	if !needsOnlyNames(cmd) {
		return false
	}
	var hasWork bool
	switch {
	case len(a.opts.targets) == 0:
		up, _ := client.Names() // Without a daemon, the error of the configuration is as good an answer.
		hasWork = cmd.name == "status" && len(up) > 0
	case a.meansAll():
		hasWork = len(a.upFromOwnFile()) > 0
	default:
		hasWork = !slices.ContainsFunc(a.opts.targets, func(name string) bool { return !a.isOrWasUp(name) })
	}
	if hasWork {
		fmt.Fprintf(a.stderr, "%v\n%s goes on without the configuration.\n", why, cmd.name)
		a.conf = &config.Resources{Tree: &config.Tree{}}
		a.lacksConfig = true
	}
	return hasWork
}

// isOrWasUp reports whether name is a resource that is up. If the configuration cannot be read, a resource that has
// been up since the boot counts too, so that down can be repeated.
func (a *app) isOrWasUp(name string) bool {
	if strings.ContainsAny(name, ":/") {
		return false
	}
	if a.conf == nil || a.lacksConfig {
		if _, err := os.Lstat(linkOf(name)); err == nil && !strings.HasPrefix(name, "minor-") {
			return true
		}
	}
	return a.serverKnows(name)
}

// upFromOwnFile returns the resources that are up, that were brought up from our configuration file, and that
// "all" would mean. A resource of another file is never among them.
func (a *app) upFromOwnFile() []string {
	files := config.DefaultFiles
	if file, err := a.configFile(); err == nil {
		file, _ = filepath.Abs(file) // If that fails, no link matches.
		files = []string{file}
	}
	up, _ := client.Names() // Without a daemon nothing is up.
	return slices.DeleteFunc(up, func(name string) bool {
		file, _ := os.Readlink(linkOf(name))
		note := lasthandlers.Read(runDir, name)
		return !slices.Contains(files, file) || (note != nil && note.Stacked) != a.opts.stacked
	})
}

// allWithoutHost returns what "all" means if the configuration names no resource on this host, because it cannot be
// read or the host has another name.
func (a *app) allWithoutHost() (all []target) {
	for _, name := range a.upFromOwnFile() {
		if a.lacksConfig || a.conf.Find(name) != nil {
			all = append(all, bareTarget(name))
		}
	}
	return all
}

// isUnconfigured reports whether the configuration has no resource of this name on this host.
func (a *app) isUnconfigured(name string) bool {
	res := a.conf.Find(name)
	return res == nil || a.hostOf(res) == nil
}

// bareTarget is a resource of which only the name is known.
func bareTarget(name string) target {
	return target{res: &config.Resource{Name: name}, name: name}
}
