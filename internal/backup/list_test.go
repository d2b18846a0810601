package backup

import (
	"os"
	"path/filepath"
	"testing"
)

func TestListOrEmpty(t *testing.T) {
	nearAndFar(t, func(t *testing.T, p Destination) {
		expect := func(backups int, isBusy bool) {
			t.Helper()
			if l, err := p.ListOrEmpty(t.Context(), nil); err != nil || len(l.Backups) != backups || l.IsBusy != isBusy {
				t.Fatalf("%+v, %v; want %d states, and busy %v", l, err, backups, isBusy)
			}
		}
		if _, err := (Destination{Host: p.Host, Path: filepath.Join(p.Path, "a/b")}).ListOrEmpty(t.Context(), nil); err == nil {
			t.Error("a folder without a parent passes for a new one")
		}
		expect(0, false)
		must(t, os.Mkdir(p.Path, 0o700))
		expect(0, false)
		w, err := (&Options{Destination: p}).openWriter(t.Context(), "")
		must(t, err)
		expect(0, true)
		must(t, w.Close())
		newNode(mib).backUp(t, p)
		expect(1, false)
	})
}

func TestListShowsFilesThatWereTouched(t *testing.T) {
	for pattern, touch := range map[string]func(string) error{
		"layers/*.qcow2":  os.Remove,
		"layers/*.hashes": func(path string) error { return os.Truncate(path, 0) },
		"*Z-*":            os.RemoveAll,
	} {
		p, n := Destination{Path: t.TempDir()}, newNode(mib)
		expect := func(want bool) {
			t.Helper()
			if l, err := p.List(t.Context(), nil); err != nil || l.IsModified != want {
				t.Fatalf("%s: %+v, %v", pattern, l, err)
			}
		}
		n.write(0, 0, 8)
		n.backUp(t, p)
		expect(false)
		paths, _ := filepath.Glob(filepath.Join(p.Path, pattern))
		must(t, touch(paths[0]))
		expect(true)
		_, _ = n.try(p) // It may only report the damage.
		n.backUp(t, p)
		expect(false)
	}
}
