package defects

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

// Every defect still has its place, and the planted tree builds.
func TestOverlay(t *testing.T) {
	top, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	overlay, err := Overlay(top, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c := exec.Command("go", "build", "-overlay", overlay, "-o", t.TempDir(), "./scripts/sim")
	c.Dir = top
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
}

func TestNames(t *testing.T) {
	var listed, placed []string
	for _, d := range All {
		listed = append(listed, d.Name)
	}
	for _, m := range regexp.MustCompile(`planted\("([^"]*)"\)`).FindAllStringSubmatch(planted, -1) {
		placed = append(placed, m[1])
	}
	slices.Sort(listed)
	slices.Sort(placed)
	if placed = slices.Compact(placed); !slices.Equal(listed, placed) {
		t.Errorf("the list has\n%v\nplanted.diff\n%v", listed, placed)
	}
}
