package check

import (
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/cli/build"
	"github.com/urbd/urbd/scripts/gotool"
)

// tableBelow returns the rows of the first table after a heading, without its head.
func tableBelow(t *testing.T, name, heading string) (rows [][]string) {
	t.Helper()
	top, err := root()
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(page(t, top, name), "# "+heading+"\n")
	_, text, _ = strings.Cut(text, " --- |\n")
	text, _, _ = strings.Cut(text, "\n\n")
	for line := range strings.Lines(text) {
		cells := strings.Split(strings.Trim(line, "|\n"), "|")
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		rows = append(rows, cells)
	}
	if len(rows) == 0 {
		t.Fatalf("%s has no table below %q", name, heading)
	}
	return rows
}

// The README shows the columns of protocol C, and among its rows is the one in which urbd is slowest.
func TestREADMEHasTheMeasuredFigures(t *testing.T) {
	var measured [][]string
	for _, row := range tableBelow(t, "docs/performance.md", "Beside kernel DRBD") {
		measured = append(measured, []string{row[0], row[1], row[3], row[5]})
	}
	has := func(rows [][]string, row []string) bool {
		return slices.ContainsFunc(rows, func(other []string) bool { return slices.Equal(other, row) })
	}
	shown := tableBelow(t, "README.md", "Speed")
	for _, row := range shown {
		if !has(measured, row) {
			t.Errorf("the README has %q, and docs/performance.md does not", row)
		}
	}
	for column := 1; column < len(measured[0]); column++ {
		// Figures below 1 have the same form, so they sort as text.
		slowest := slices.MinFunc(measured, func(a, b []string) int { return strings.Compare(a[column], b[column]) })
		if !has(shown, slowest) {
			t.Errorf("the README leaves out %q", slowest)
		}
	}
}

func TestReleasesHaveTheirNames(t *testing.T) {
	var want [][]string
	for _, commit := range gotool.Releases {
		want = append(want, []string{build.Name(commit), commit})
	}
	want = append(want, []string{build.Current, "this tree"})
	if got := tableBelow(t, "CHANGELOG.md", "Releases"); !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("CHANGELOG.md has %q, and the programs have %q", got, want)
	}
}
