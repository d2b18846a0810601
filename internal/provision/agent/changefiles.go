package agent

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/provision/confedit"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/textfile"
)

// This file replaces or removes the configuration file of an existing resource on the agent's node. A new text is first
// loaded as a draft, together with the node's other files, so a text that would break the configuration is never
// written.

// draftFiles is the machine's file system, with the text of one file replaced.
type draftFiles struct {
	config.Disk
	path string
	text []byte
}

func (d draftFiles) ReadFile(name string) ([]byte, error) {
	if name == d.path {
		return d.text, nil
	}
	return d.Disk.ReadFile(name)
}

// loadDraft reads the configuration as it would be with a text in the resource's file.
func (a *agent) loadDraft(text []byte) (*config.Resources, error) {
	s := a.survey
	main, exists := mainFile()
	var extra []string
	if _, err := os.Stat(s.File); !exists {
		main = s.File
	} else if err != nil || s.Include != "" {
		extra = []string{s.File}
	}
	tree, err := config.Load(draftFiles{path: s.File, text: text}, main, extra, nil)
	if err != nil {
		return nil, err
	}
	return tree.Resolve()
}

func (a *agent) tryText(text []byte) (*protocol.Definition, error) {
	conf, err := a.loadDraft(text)
	if err != nil {
		return nil, fmt.Errorf("the resource would not fit into this node's configuration: %w", err)
	}
	if err := checkOptions(conf.Find(a.job.Resource), a.survey.Name); err != nil {
		return nil, err
	}
	return define(conf, a.job.Resource)
}

// writeText installs a text of the resource's file, unless somebody has edited that file since the plan was made.
func (a *agent) writeText(text []byte) error {
	s := a.survey
	now, err := os.ReadFile(s.File)
	switch {
	case err != nil && !errors.Is(err, os.ErrNotExist):
		return err
	case string(now) != s.Existing:
		return fmt.Errorf("%s has changed since the plan was made, and was left as it is. Check the file", s.File)
	}
	if _, err := a.tryText(text); err != nil {
		return err
	}
	if string(text) != s.Existing {
		if err := atomicfile.Edit(s.File, text); err != nil {
			return err
		}
		s.Existing = string(text)
	}
	err = addInclude(s)
	s.Include = ""
	return err
}

// removeResource removes the node's state files for a resource that is down. The configuration file goes last, because
// a later run finds the resource by it.
func (a *agent) removeResource() error {
	d, err := a.definition()
	if err != nil {
		return err
	}
	var minors []int
	for _, v := range cmp.Or(d.Host(a.survey.Name), &protocol.Host{}).Volumes {
		minors = append(minors, v.Minor)
	}
	if err := statefile.Usual().Forget(a.job.Resource, minors); err != nil || d == nil {
		return err
	}
	path := a.survey.File
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	file := confedit.File{Text: string(text), Resource: a.job.Resource}
	rest, err := file.Without()
	if err != nil {
		return err
	}
	if _, err := a.loadDraft([]byte(rest)); err != nil {
		return fmt.Errorf("the configuration would not be valid without %s: %w", a.job.Resource, err)
	}
	if file.IsAlone() && path != a.survey.Main {
		if isGone, err := a.removeFile(); isGone || err != nil {
			return err
		}
	}
	return atomicfile.Edit(path, []byte(rest))
}

// removeFile removes the resource's file, with what init has added to the main file for it. It leaves a file that the
// user includes by its name in another way, because the configuration would miss it.
func (a *agent) removeFile() (isGone bool, err error) {
	s := a.survey
	stored, err := os.ReadFile(s.Main)
	if err != nil {
		return false, err
	}
	main := string(textfile.Decode(stored))
	if without := strings.Replace(main, fmt.Sprintf("\ninclude %q;\n", s.File), "", 1); without != main {
		if stored, err = textfile.EncodeLike(stored, []byte(without)); err != nil {
			return false, fmt.Errorf("%s: %w", s.Main, err)
		}
		err = atomicfile.Edit(s.Main, stored)
	}
	if _, missed := config.Load(filesWithout{path: s.File}, s.Main, nil, nil); err != nil || missed != nil {
		return false, err
	}
	if err := errors.Join(os.Remove(s.File), atomicfile.SyncDir(filepath.Dir(s.File))); err != nil {
		return false, err
	}
	// An /etc/urbd.conf that includes nothing would hide a later /etc/drbd.conf. Remove fails for a folder with files.
	if _, own := chooseFile("", s.Main, nil); strings.TrimSpace(main) == own && os.Remove(resourceDir) == nil {
		return true, os.Remove(s.Main)
	}
	return true, nil
}

// filesWithout is the machine's file system, with one file hidden.
type filesWithout struct {
	config.Disk
	path string
}

func (f filesWithout) ReadFile(name string) ([]byte, error) {
	if name == f.path {
		return nil, os.ErrNotExist
	}
	return f.Disk.ReadFile(name)
}

func (f filesWithout) Glob(pattern string) (names []string, err error) {
	all, err := f.Disk.Glob(pattern)
	for _, name := range all {
		if name != f.path {
			names = append(names, name)
		}
	}
	return names, err
}
