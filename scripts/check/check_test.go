package check

import (
	"bytes"
	"go/ast"
	"go/format"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

const (
	maxFile  = 2 << 20 // bytes of any file; captures are compressed or cut
	maxLines = 750     // of a Go file that is no table; above 450 a reader has to search
)

// tree is read once for all tests.
type tree struct {
	top   string
	names []string
	files []*goFile
}

var readTree = sync.OnceValues(func() (tr tree, err error) {
	if tr.top, err = root(); err != nil {
		return tr, err
	}
	if tr.names, err = files(tr.top); err != nil {
		return tr, err
	}
	tr.files, err = parse(tr.top, tr.names)
	return tr, err
})

func load(t *testing.T) tree {
	t.Helper()
	tr, err := readTree()
	if err != nil {
		t.Fatal(err)
	}
	return tree{tr.top, slices.Clone(tr.names), slices.Clone(tr.files)} // A test may filter its lists in place.
}

func TestImports(t *testing.T) {
	for _, f := range load(t).files {
		r, ok := ruleFor(f.dir)
		if !ok {
			t.Errorf("%s: package %s is not in the table of scripts/check/imports.go", f.name, f.dir)
			continue
		}
		for _, path := range f.imports() {
			if why := r.complaint(f, path); why != "" {
				t.Errorf("%s: imports %s: %s", f.name, path, why)
			}
		}
	}
}

// The table itself: what it has to let through and what not.
func TestRules(t *testing.T) {
	for _, c := range []struct {
		file, path string
		ok         bool
	}{
		{"replication/core.go", "fmt", true},
		{"replication/core.go", "time", false},
		{"replication/core.go", "math/rand/v2", false},
		{"replication/core.go", "log/slog", false},
		{"replication/core_test.go", "time", true},
		{"replication/md/mdtest/image.go", "os", true},
		{"replication/core.go", module + "/transport/wire", true},
		{"replication/core.go", module + "/replication/engine", false},
		{"replication/core.go", module + "/ublk/uring", false},
		{"replication/md/super.go", module + "/replication", false},
		{"replication/engine/loop.go", module + "/replication", true},
		{"replication/engine/loop.go", module + "/replication/disk", false},
		{"replication/engine/loop.go", module + "/ublk/queue", false},
		{"ublk/queue/queue.go", module + "/ublk", false},
		{"ublk/device.go", module + "/ublk/queue", true},
		{"ublk/uapi/abi.go", "golang.org/x/sys/unix", false},
		{"transport/tcp/conn.go", module + "/replication/unit", true},
		{"transport/tcp/conn.go", module + "/replication/state", false},
		{"control/genl/a.go", module + "/control", false},
		{"control/node/a.go", module + "/replication/engine", true},
		{"cmd/urbd/main.go", "github.com/spf13/cobra", true},
		{"ublk/device.go", "github.com/spf13/cobra", false},
		{"ublk/device_test.go", "pgregory.net/rapid", true},
	} {
		r, found := ruleFor(filepath.Dir(c.file))
		f := &goFile{name: c.file, dir: filepath.Dir(c.file), test: strings.HasSuffix(c.file, "_test.go")}
		if why := r.complaint(f, c.path); !found || (why == "") != c.ok {
			t.Errorf("%s imports %s: %q, want allowed %v", c.file, c.path, why, c.ok)
		}
	}
	if _, ok := ruleFor("elsewhere"); ok {
		t.Error("a package outside the table has a rule")
	}
}

func TestFormat(t *testing.T) {
	for _, f := range load(t).files {
		want, err := format.Source(f.source)
		if err != nil {
			t.Errorf("%s: %v", f.name, err)
		} else if !bytes.Equal(want, f.source) {
			t.Errorf("%s: not formatted; gofmt -w %s", f.name, f.name)
		}
	}
}

func TestPackageComments(t *testing.T) {
	documented := map[string]bool{}
	for _, f := range load(t).files {
		if !f.test {
			documented[f.dir] = documented[f.dir] || hasText(f.ast.Doc)
		}
	}
	for dir, ok := range documented {
		if !ok {
			t.Errorf("%s: no file has a package comment", dir)
		}
	}
}

func hasText(c *ast.CommentGroup) bool { return c != nil && strings.TrimSpace(c.Text()) != "" }

func TestLicence(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(load(t).top, "LICENSE"))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"Apache License", "Version 2.0, January 2004", "END OF TERMS AND CONDITIONS"} {
		if !bytes.Contains(text, []byte(want)) {
			t.Errorf("LICENSE lacks %q", want)
		}
	}
}

// Test data may be binary; everything else is text that a reader can review.
func TestFiles(t *testing.T) {
	tr := load(t)
	for _, name := range tr.names {
		st, err := os.Lstat(filepath.Join(tr.top, name))
		if err != nil || !st.Mode().IsRegular() {
			continue
		}
		if st.Size() > maxFile {
			t.Errorf("%s has %d bytes, more than %d", name, st.Size(), maxFile)
		}
		data, err := os.ReadFile(filepath.Join(tr.top, name))
		if err != nil {
			t.Error(err)
			continue
		}
		if bytes.HasPrefix(data, []byte("\x7fELF")) {
			t.Errorf("%s is a program; make build makes those", name)
		}
		if binary(data) && !strings.Contains(name, "testdata/") {
			t.Errorf("%s is binary and not in a testdata folder", name)
		}
	}
}

func TestFileLength(t *testing.T) {
	for _, f := range load(t).files {
		if n := bytes.Count(f.source, []byte("\n")); n > maxLines {
			t.Errorf("%s has %d lines, more than %d: cut it by its nouns", f.name, n, maxLines)
		}
	}
}

// The defaults of encoding/json/v2 would change what partners and scripts get, so only one package chooses the options.
func TestShippedJSONHasOneForm(t *testing.T) {
	for _, f := range load(t).files {
		if f.test || strings.HasPrefix(f.dir, "scripts") || f.dir == "internal/jsonform" || f.dir == "internal/stored" {
			continue
		}
		for _, spec := range f.ast.Imports {
			if path := spec.Path.Value; path == `"encoding/json"` || path == `"encoding/json/v2"` {
				t.Errorf("%s imports %s: use internal/jsonform", f.name, path)
			}
		}
	}
}
