package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// plant makes a tree the working directory, in which a program uses one function of a library, and a test uses one helper.
// Each further file is given as its name and its text.
func plant(t *testing.T, more ...string) {
	t.Chdir(t.TempDir())
	files := append([]string{
		"go.mod", "module planted\n\ngo 1.27\n",
		"cmd/main.go", "package main\n\nimport \"planted/lib\"\n\nfunc main() { lib.Used() }\n",
		"lib/lib.go", "package lib\n\nfunc Used() {}\n",
		"lib/libtest/helper.go", "package libtest\n\nfunc Help() {}\n",
		"lib/lib_test.go", "package lib\n\nimport \"planted/lib/libtest\"\n\nfunc init() { libtest.Help() }\n",
	}, more...)
	for i := 0; i < len(files); i += 2 {
		if err := os.MkdirAll(filepath.Dir(files[i]), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(files[i], []byte(files[i+1]), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

//urbd:long
func TestDeadCodeIsFound(t *testing.T) {
	for _, c := range []struct {
		name, want string // want is a part of the one failure.
		files      []string
	}{
		{"an export that only a test uses", "no program reaches", []string{
			"lib/more.go", "package lib\n\nfunc Unused() {}\n",
			"lib/more_test.go", "package lib\n\nfunc init() { Unused() }\n",
		}},
		{"one of two exports, of which another module uses the other", "no program reaches", []string{
			"lib/more.go", "package lib\n\nfunc Borrowed() {}\n\nfunc Unused() {}\n",
			"lib/more_test.go", "package lib\n\nfunc init() { Unused() }\n",
			"nested/go.mod", "module nested\n\ngo 1.27\n\nrequire planted v0.0.0\n\nreplace planted => ../\n",
			"nested/main.go", "package main\n\nimport \"planted/lib\"\n\nfunc main() { lib.Borrowed() }\n",
		}},
		{"a helper that no test uses", "no test reaches", []string{"lib/libtest/more.go", "package libtest\n\nfunc Unused() {}\n"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			plant(t, c.files...)
			var got outcome
			if err := got.findDeadCode(); err != nil {
				t.Fatal(err)
			}
			if got.passed != 1 || got.failed != 1 || !strings.Contains(got.failures[0], c.want) {
				t.Errorf("%d passed, and these failed: %q; want one of each, and %q", got.passed, got.failures, c.want)
			}
		})
	}
}

func TestVetReachesModulesAndTags(t *testing.T) {
	const mistake = "\n\nfunc Same(a int) int { a = a; return a }\n"
	plant(t,
		"lib/tagged.go", "//go:build rare\n\npackage lib"+mistake,
		"nested/go.mod", "module nested\n\ngo 1.27\n",
		"nested/nested.go", "package nested"+mistake)
	var got outcome
	if err := vet(&got); err == nil || got.passed != 1 || got.failed != 2 {
		t.Errorf("%d passed, %d failed, %v; want a failure for the tag and one for the nested module", got.passed, got.failed, err)
	}
}
