package adm

import (
	"path/filepath"
	"slices"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/nohandler"
)

// notingDisk reads the configuration, and notes what it depends on.
type notingDisk struct {
	config.Disk
	note *nohandler.Note
}

func (d notingDisk) ReadFile(name string) ([]byte, error) {
	d.note.Depend(name)
	return d.Disk.ReadFile(name)
}

func (d notingDisk) Glob(pattern string) ([]string, error) {
	d.note.Depend(filepath.Dir(pattern)) // If that is a pattern itself, it is not found, and no note is left.
	return d.Disk.Glob(pattern)
}

// noteAbsentHandler tells the daemon that it need not run us when a connection ends. That is worth a note
// only where there are many resources.
func (a *app) noteAbsentHandler() {
	handler := config.Find(config.SectionHandlers, nohandler.Handler)
	has := func(r *config.Resource) bool { _, set := r.Handlers.Get(handler); return set }
	if len(a.conf.List) < manyTargets || len(a.opts.exclude) > 0 || slices.ContainsFunc(a.conf.List, has) {
		return
	}
	a.sources.Config = a.conf.Tree.File
	_ = a.sources.Leave(runDir) // Without the note the daemon runs us.
}
