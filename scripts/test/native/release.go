package native

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/scripts/gotool"
)

// Release returns the folder of the programs that a release's commit builds. They are built once for all tests of a
// package, and go with the cell.
func Release(t testing.TB, commit string) string {
	t.Helper()
	NeedCell(t)
	if !gotool.HasCommit(commit) {
		if gotool.NeedsReleases() {
			t.Fatal(gotool.MissingRelease(commit))
		}
		t.Skip(gotool.MissingRelease(commit))
	}
	dir := filepath.Join(cellDir, "release-"+commit)
	if _, err := os.Stat(dir); err == nil {
		return dir
	}
	if err := gotool.BuildPrograms(t.Context(), dir, commit); err != nil {
		_ = os.RemoveAll(dir) // The next test must not find half of the programs.
		t.Fatal(err)
	}
	return dir
}
