package check

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// What the releases exported is still there. testdata/api.txt is the list of the last one,
// which has all lines of those before it. It is written anew at a release, by URBD_API=write.
func TestAPI(t *testing.T) {
	top, err := root()
	if err != nil {
		t.Fatal(err)
	}
	all, err := compile(top)
	if err != nil {
		t.Fatal(err)
	}
	now, err := api(all)
	if err != nil {
		t.Fatal(err)
	}
	name := filepath.Join("testdata", "api.txt")
	if os.Getenv("URBD_API") == "write" {
		if err := os.WriteFile(name, []byte(strings.Join(now, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	released, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(released)) {
		line = strings.TrimSuffix(line, "\n")
		if _, ok := slices.BinarySearch(now, line); !ok {
			t.Errorf("a program that uses this no longer compiles, or gets another value:\n%s", line)
		}
	}
}
