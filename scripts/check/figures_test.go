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

// The README shows a whole table of the slow disks and links, so also the row in which urbd is slowest.
func TestREADMEHasTheMeasuredFigures(t *testing.T) {
	top, err := root()
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(page(t, top, "docs/performance.md"), "\n## On slow disks and links\n")
	section, _, _ = strings.Cut(section, "\n## ")
	table := " --- |\n"
	for _, row := range tableBelow(t, "README.md", "Speed") {
		table += "| " + strings.Join(row, " | ") + " |\n"
	}
	if !strings.Contains(section+"\n", table+"\n") {
		t.Errorf("docs/performance.md, \"On slow disks and links\", has no table with just the README's rows:\n%s", table)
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
