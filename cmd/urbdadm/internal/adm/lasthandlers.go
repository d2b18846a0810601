package adm

import (
	"fmt"
	"os"
	"strconv"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/ondisk/lasthandlers"
	"github.com/urbd/urbd/internal/ondisk/nohandler"
	"github.com/urbd/urbd/internal/splitbrain"
)

// This file runs the handlers of a resource, the administrator's programs for events such as fence-peer. The daemon
// calls urbdadm for each event, and by then the configuration may be unreadable, or may no longer name this host. So
// up, adjust and each handler's run store a note of the configured handlers, and that note is used when the
// configuration fails.

// rememberHandlers stores the note of each target's handlers. If that fails, a later handler can run only while the
// configuration is good.
func (a *app) rememberHandlers(targets []target) {
	var names []string
	for _, o := range config.Options(config.GroupHandler) {
		names = append(names, o.Name)
	}
	mentions := map[string]map[string]int{} // Many resources may share a file.
	for _, t := range targets {
		note := lasthandlers.Note{Programs: map[string]string{}, Env: a.configuredEnv(t), Stacked: t.host.Lower != nil,
			Mentions: map[string]map[string]int{}}
		for _, name := range names {
			if program, set := handlerOf(t.res, name); set {
				note.Programs[name] = program
			}
		}
		for _, file := range a.filesWithHandlersOf(t.res) {
			if mentions[file] == nil {
				mentions[file] = lasthandlers.CountMentions(readRegular(file), names)
			}
			note.Mentions[file] = mentions[file]
		}
		_ = note.Write(runDir, t.res.Name)
	}
}

// filesWithHandlersOf returns the files in which an administrator would give a resource a handler.
func (a *app) filesWithHandlersOf(res *config.Resource) []string {
	files := []string{a.conf.Tree.File, res.Section.Body.File}
	if common := a.conf.Tree.Common; common != nil {
		files = append(files, common.Pos.File)
	}
	return files
}

// readRegular returns the text of a regular file, or nil. A pipe could not be read a second time.
func readRegular(file string) []byte {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	text, _ := config.Disk{}.ReadFile(file)
	return text
}

// isHandlerCall reports whether the command line is like the daemon's call of a handler.
func (a *app) isHandlerCall(cmd *command) bool {
	isPlain := a.opts.configFile == "" && len(a.opts.exclude) == 0 && len(a.opts.passOn) == 0 && len(a.opts.targets) == 1
	return cmd.class == classHandler && isPlain && a.registered() != "" && (cmd.name != "split-brain" || a.calledAsHandler())
}

// runHandler carries out the daemon's call of a handler.
func (a *app) runHandler(cmd *command) int {
	err := a.readConfig()
	var t target
	if err == nil {
		t, err = a.find(a.opts.targets[0])
	}
	if err != nil {
		return a.runLastHandler(cmd.name, a.opts.targets[0], err)
	}
	if !a.opts.dryRun && cmd.name != "disconnected" { // "down" causes that handler, and may have removed the note by now.
		a.rememberHandlers([]target{t})
		if a.registered() == "" { // The resource was destroyed since the daemon's call, and nobody else would remove the note.
			lasthandlers.Remove(runDir, t.res.Name)
		}
	}
	return a.runCommand(cmd)
}

// runLastHandler runs a handler as it was last configured. why says what is wrong with the configuration.
func (a *app) runLastHandler(name, resource string, why error) int {
	note, err := a.lastHandlers(name, resource)
	if err != nil {
		code := exitUsage
		if a.conf == nil {
			code = a.refuseConfig(why)
		} else {
			fmt.Fprintln(a.stderr, why)
		}
		fmt.Fprintf(a.stderr, "%v %s\n%s\n", err, nextStep(err, ""), lasthandlers.NotRun)
		return code
	}
	fmt.Fprintf(a.stderr, "%v\nThe handlers of the last good configuration are used.\n", why)
	if name == "before-resync-target" && a.putsResyncOff(resource) {
		return 1
	}
	program, set := note.Programs[name]
	if !set {
		return 0
	}
	c := handlerCall(name, resource, program, note.Env)
	if name == "split-brain" {
		c.env = append(c.env, inHandlerEnv+"=1")
	}
	return a.do(c)
}

// lastHandlers returns the note by which a handler is run, or says why no note can be trusted for that handler.
func (a *app) lastHandlers(name, resource string) (*lasthandlers.Note, error) {
	note := lasthandlers.Read(runDir, resource)
	if sources, wasAbsent := nohandler.WasAbsent(runDir, resource, name); note == nil && wasAbsent { // The resource's own note is lost or damaged.
		note = &lasthandlers.Note{Env: []string{"DRBD_RESOURCE=" + resource}, Mentions: map[string]map[string]int{}}
		for _, file := range sources {
			note.Mentions[file] = nil
		}
	}
	if note == nil {
		return nil, refusal.Because("It is not known whether %s has the handler %s.", resource, name).Then("Correct the configuration.")
	}
	if a.conf != nil && a.conf.Find(resource) != nil { // Only the host is missing, and handlers do not depend on the host.
		note.Programs = map[string]string{}
		if program, set := handlerOf(a.conf.Find(resource), name); set {
			note.Programs[name] = program
		}
		return note, nil
	}
	if _, set := note.Programs[name]; !set {
		if file := note.FileThatAdds(name, readRegular); file != "" {
			return nil, refusal.Because("%s may have been meant to give %s the handler %s.", file, resource, name).Then("Correct the configuration.")
		}
	}
	return note, nil
}

// putsResyncOff reports whether the repair of a split brain has yet to save what a resync would overwrite, and prints
// that reason.
func (a *app) putsResyncOff(resource string) bool {
	volume, err := strconv.Atoi(os.Getenv("DRBD_VOLUME"))
	if err != nil || a.opts.dryRun || !splitbrain.BlocksResync(runDir, resource, volume) {
		return false
	}
	fmt.Fprintln(a.stderr, "The resync is put off: 'urbdadm split-brain --keep' first saves the blocks that it will overwrite.")
	return true
}
