package statefile

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/stored"
)

// This file moves the state files of a resource to another name. Each file's Row (table.go) says whether it follows,
// stays or blocks the rename. A symbolic link records the intent before the first move, so that FinishRename can
// complete a rename that a crash has interrupted.

// moveFile is os.Rename, except in tests.
var moveFile = os.Rename

func checkNames(names ...string) error {
	for _, name := range names {
		if name == "." || name != filepath.Base(name) || !filepath.IsLocal(name) {
			return fmt.Errorf("%q is no name of a resource", name)
		}
	}
	return nil
}

func (f File) steps(from, to string) string {
	return strings.NewReplacer("OLD", from, "NEW", to).Replace(f.Row.Steps)
}

// CheckRename refuses a rename that a file cannot follow, and names the steps to take. It changes nothing.
func (roots Roots) CheckRename(from, to string) error {
	if err := checkNames(from, to); err != nil {
		return err
	}
	var reasons []string
	for _, f := range roots.Find(from, func(r *Row) bool { return r.AtRename == Blocks }) {
		reasons = append(reasons, fmt.Sprintf("%s cannot follow to another name. %s", f.Path, f.steps(from, to)))
	}
	if len(reasons) > 0 {
		return errors.New(strings.Join(reasons, ". "))
	}
	return nil
}

// StepsAfterRename returns what is left to the administrator, as sentences.
func (roots Roots) StepsAfterRename(from, to string) (steps []string) {
	for _, f := range roots.Find(from, func(r *Row) bool { return r.AtRename == Stays }) {
		steps = append(steps, f.steps(from, to)+".")
	}
	return steps
}

// Rename moves the files of a resource, and then calls commit, which may be nil. If either fails, the files go back.
// The caller has called CheckRename, and no resource that is up has the new name.
func (roots Roots) Rename(from, to string, commit func() error) error {
	if err := cmp.Or(checkNames(from, to), roots.FinishRename(from)); err != nil {
		return err
	}
	if err := roots.Vacate(to); err != nil {
		return err
	}
	return roots.move(from, to, commit)
}

// move records the rename, moves the files, and removes the record (the rename intent of the package comment). The new
// name has no files.
func (roots Roots) move(from, to string, commit func() error) (err error) {
	note := Renaming.Path(roots[VarLib], from)
	if roots[VarLib] != "" {
		if err := cmp.Or(atomicfile.MakeDir(filepath.Dir(note)), os.Symlink(to, note), atomicfile.SyncParents(note, 1)); err != nil {
			return fmt.Errorf("%w. Make %s writable, with room to spare", err, roots[VarLib])
		}
	}
	if err = roots.gather(from, to); err == nil && commit != nil {
		err = commit()
	}
	if err != nil {
		if stuck := roots.gather(to, from); stuck != nil {
			return errors.Join(err, stuck) // The record stays for FinishRename.
		}
	}
	if roots[VarLib] != "" {
		_ = atomicfile.Remove(note) // If it stays, FinishRename finds nothing left to move.
	}
	return err
}

// FinishRename completes an interrupted rename in favour of the resource with this name. It has to be called before any
// of the resource's files is read.
func (roots Roots) FinishRename(name string) error {
	for _, note := range roots.Find("", func(r *Row) bool { return r == Renaming }) {
		from := note.Resource
		to, err := os.Readlink(note.Path)
		if err != nil || checkNames(to) != nil || name != from && name != to {
			continue
		}
		if name == from {
			from = to
		}
		if err := roots.gather(from, name); err != nil {
			return fmt.Errorf("an interrupted rename cannot be finished: %w", err)
		}
		if err := atomicfile.Remove(note.Path); err != nil {
			return err
		}
	}
	return nil
}

// gather moves what is still under the name from. It can be repeated.
func (roots Roots) gather(from, to string) error {
	for _, f := range roots.Find(from, func(r *Row) bool { return r.AtRename == Follows }) {
		if err := f.moveTo(to); err != nil {
			return err
		}
	}
	if roots[VarLib] == "" {
		return nil
	}
	names := slices.DeleteFunc(FormerNames(roots[VarLib], to), func(name string) bool { return name == from || name == to })
	return namesFile.Write(Names.Path(roots[VarLib], to), append(names, from))
}

func (f File) moveTo(name string) error {
	if f.Row == BackupFolder {
		return moveFolderNote(f, name)
	}
	if err := moveFile(f.Path, f.pathUnder(name)); err != nil || f.Row.Root == Run {
		return err
	}
	return atomicfile.SyncParents(f.Path, 1)
}

// Vacate frees a name for a resource that is new to it, so that the resource inherits no file. If the node knows disks
// under that name, their resource may only be down, and may yet come up under another name. So all its files are set
// aside together.
func (roots Roots) Vacate(name string) error {
	if err := cmp.Or(checkNames(name), roots.FinishRename(name)); err != nil {
		return err
	}
	if len(roots.Find(name, func(r *Row) bool { return r == Disk })) > 0 {
		if err := (Roots{VarLib: roots[VarLib]}).move(name, roots.asideName(name), nil); err != nil {
			return err
		}
	}
	if _, err := roots.SetBlocksAside(name); err != nil {
		return err
	}
	return roots.Forget(name, nil)
}

// asideName returns a name that no resource can have, and that has no files.
func (roots Roots) asideName(name string) string {
	for at := time.Now(); ; at = at.Add(time.Second) {
		aside := name + "~" + at.Format("20060102-150405")
		if len(roots.Find(aside, func(r *Row) bool { return r.AtRename == Follows })) == 0 {
			return aside
		}
	}
}

var namesFile = stored.Kind{Next: "Remove it. A backup into a folder that has a former name of the resource then needs --force once"}

// FormerNames returns the names that a resource has had on this node. A file that cannot be used has none.
func FormerNames(varLib, resource string) (names []string) {
	_ = namesFile.Read(Names.Path(varLib, resource), &names)
	return names
}

// CheckNames returns the error of a file of former names that cannot be used.
func CheckNames(path string) error { return namesFile.Read(path, new([]string)) }

// LastRename returns a time that changes whenever a program renames a resource's files, or sets them aside.
func LastRename(varLib string) time.Time {
	info, err := os.Stat(Renaming.Folder(varLib))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}
