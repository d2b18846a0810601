package native

import (
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

var noted sync.Once

// noteSources accesses the project's folders. The go command records that, and so does not use a cached test result
// when the programs under test have changed.
func noteSources(t testing.TB) {
	noted.Do(func() {
		root, err := moduleRoot()
		if err == nil {
			err = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
				if d != nil && d.IsDir() && path != root && (strings.HasPrefix(d.Name(), ".") || d.Name() == "out" || d.Name() == "bin") {
					return fs.SkipDir
				}
				return err
			})
		}
		if err != nil {
			t.Fatalf("native: the project's files: %v", err)
		}
	})
}
