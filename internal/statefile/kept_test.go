package statefile

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func put(t *testing.T, path, text string) {
	t.Helper()
	must(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o600)))
}

func newRoots(t *testing.T) Roots {
	top := t.TempDir()
	return Roots{top + "/lib", top + "/run/urbd", top + "/etc", top + "/units"}
}

// example returns a path of a row.
func example(roots Roots, r *Row, name string) string {
	values := map[string]string{"NAME": name, "NODE": "1", "VOLUME": "0", "MINOR": "7", "DATE": "20260302-191502.114", "KEY": "key"}
	return filepath.Join(roots[r.Root], expand(r.Pattern, strings.Clone, func(word string) string { return values[word] }))
}

// furnish gives a resource a file of each row that has a name and does not block a rename. Each file has the text mark.
func furnish(t *testing.T, roots Roots, name, mark string) {
	for _, r := range slices.Backward(Table()) {
		path := example(roots, r, name)
		switch {
		case r == BackupFolder:
			must(t, FolderNote{name, "/backups", mark}.Write(roots[VarLib]))
		case !strings.Contains(r.Pattern, "NAME") || r == Names || r.AtEnd == ByOwner:
		case r == Votes || r == Scrubs || r == Copies:
			put(t, path+"/other", mark)
		default:
			put(t, path, mark)
		}
	}
}

// contents returns the text of each file that outlasts a reboot, except the former names.
func contents(t *testing.T, roots Roots) map[string]string {
	all := map[string]string{}
	must(t, filepath.WalkDir(roots[VarLib], func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && filepath.Dir(path) != Names.Folder(roots[VarLib]) {
			text, _ := os.ReadFile(path)
			all[strings.TrimPrefix(path, roots[VarLib])] = string(text)
		}
		return err
	}))
	return all
}

// expectOnly demands the files that furnish makes for these names and marks, and no others.
func expectOnly(t *testing.T, roots Roots, marks map[string]string) {
	t.Helper()
	model := newRoots(t)
	for name, mark := range marks {
		furnish(t, model, name, mark)
	}
	if got, want := contents(t, roots), contents(t, model); !maps.Equal(got, want) {
		t.Fatalf("the node has\n%q\nwant\n%q", got, want)
	}
}

// The neighbours' names begin as that of the resource does, and go on like the rest of a pattern.
var neighbours = map[string]string{"r0.1": "a", "r0-0": "b", "r0.json": "c"}

func withNeighbours(t *testing.T) Roots {
	roots := newRoots(t)
	furnish(t, roots, "r0", "ours")
	for name, mark := range neighbours {
		furnish(t, roots, name, mark)
	}
	return roots
}

func neighboursAnd(name, mark string) map[string]string {
	all := maps.Clone(neighbours)
	all[name] = mark
	return all
}

func TestEachRowFindsItsOwnPath(t *testing.T) {
	for _, r := range Table() {
		roots := newRoots(t)
		path := example(roots, r, "r-0.1")
		must(t, os.MkdirAll(roots[r.Root], 0o755))
		put(t, path, "")
		found := r.Find(roots[r.Root], "")
		if len(found) != 1 || found[0].Path != path || strings.Contains(r.Pattern, "NAME") && found[0].Resource != "r-0.1" {
			t.Errorf("%s: found %+v", r.Pattern, found)
		}
		if (r.AtRename == Blocks || r.AtRename == Stays) == (r.Steps == "") {
			t.Errorf("%s: only a file that cannot follow has steps, and it needs them", r.Pattern)
		}
	}
}

func TestAllFilesFollowARename(t *testing.T) {
	roots := withNeighbours(t)
	must(t, roots.Rename("r0", "r1", nil))
	expectOnly(t, roots, neighboursAnd("r1", "ours"))
	must(t, roots.Rename("r1", "r2", nil))
	if names := FormerNames(roots[VarLib], "r2"); !slices.Equal(names, []string{"r0", "r1"}) || FormerNames(roots[VarLib], "r1") != nil {
		t.Errorf("the former names are %q", names)
	}
}

func TestRenameSetsAnEarlierResourceAside(t *testing.T) {
	roots := newRoots(t)
	furnish(t, roots, "r1", "earlier")
	must(t, roots.Rename("r0", "r1", nil))
	aside := Disk.Find(roots[VarLib], "")[0].Resource
	if !strings.HasPrefix(aside, "r1~") {
		t.Fatalf("the earlier resource is now %s", aside)
	}
	expectOnly(t, roots, map[string]string{aside: "earlier"})
}

func TestEitherNameGetsAllFilesAfterACrash(t *testing.T) {
	defer func() { moveFile = os.Rename }()
	for _, name := range []string{"r0", "r1"} {
		for moves, hasCrashed := 0, true; hasCrashed; moves++ {
			roots, left := newRoots(t), moves
			furnish(t, roots, "r0", "ours")
			moveFile = func(from, to string) error {
				left--
				if left < 0 {
					panic("the power is cut")
				}
				return os.Rename(from, to)
			}
			func() {
				defer func() { _ = recover() }()
				must(t, roots.Rename("r0", "r1", func() error { hasCrashed = false; panic("the power is cut") }))
			}()
			moveFile = os.Rename
			must(t, roots.FinishRename(name))
			expectOnly(t, roots, map[string]string{name: "ours"})
		}
	}
}

func TestFailedRenameLeavesTheFiles(t *testing.T) {
	roots := withNeighbours(t)
	if err := roots.Rename("r0", "r1", func() error { return io.ErrShortWrite }); !errors.Is(err, io.ErrShortWrite) {
		t.Errorf("the error is %v", err)
	}
	for _, name := range []string{"", ".", "..", "x/../r0"} {
		if roots.Rename("r0", name, nil) == nil || roots.Rename(name, "r0", nil) == nil || roots.Forget(name, nil) == nil || roots.Wipe(name) == nil {
			t.Errorf("%q is taken for a name", name)
		}
	}
	expectOnly(t, roots, neighboursAnd("r0", "ours"))
}

func TestEndLeavesOnlyBlocksAndNoneToTheNextResource(t *testing.T) {
	roots := withNeighbours(t)
	left, err := roots.SetBlocksAside("r0")
	must(t, errors.Join(err, roots.Forget("r0", nil)))
	if files := roots.Find("r0", func(*Row) bool { return true }); len(files) > 0 || len(left) != 2 {
		t.Fatalf("r0 still has %+v, and has left %q", files, left)
	}
	must(t, errors.Join(os.Remove(left[0]+"/other"), os.Remove(left[0]), os.Remove(left[1])))
	expectOnly(t, roots, neighbours)
}

func TestRemovedVolumeIsForgotten(t *testing.T) {
	roots := withNeighbours(t)
	lib := roots[VarLib]
	for _, path := range []string{Disk.Path(lib, "r0", 1, 5), Vote.Path(lib, "r0", 1, 5), Vote.Path(lib, "r0", 1, 5) + ".seen",
		Vote.Path(lib, "r0", 1, 5) + ".seen-generation"} {
		put(t, path, "")
	}
	must(t, roots.ForgetVolumesBut("r0", []int{0}))
	expectOnly(t, roots, neighboursAnd("r0", "ours"))
}

func TestWipeOverwritesBlocksAndSparesWhatAUserHasChanged(t *testing.T) {
	roots, dir := withNeighbours(t), t.TempDir()
	for _, name := range []string{"/image", "/edited"} {
		put(t, dir+name, "ours")
		must(t, NoteCopy(roots[VarLib], "r0", dir+name))
	}
	put(t, dir+"/edited", "the user's")
	var open []*os.File
	for _, path := range []string{dir + "/image", example(roots, SplitBrain, "r0"), example(roots, Resyncs, "r0")} {
		f, err := os.Open(path)
		must(t, err)
		defer f.Close()
		open = append(open, f)
	}
	must(t, roots.Wipe("r0"))
	for _, f := range open {
		if text, _ := io.ReadAll(f); !bytes.Equal(text, make([]byte, 4)) {
			t.Errorf("%s had %q when it was removed", f.Name(), text)
		}
	}
	if text, _ := os.ReadFile(dir + "/edited"); string(text) != "the user's" || !slices.Equal(roots.Copies("r0"), []Copy{{Path: dir + "/edited"}}) {
		t.Errorf("the user's file has %q, and the copies are %v", text, roots.Copies("r0"))
	}
	must(t, roots.Forget("r0", nil))
	expectOnly(t, roots, neighbours)
}
