package check

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/cli/build"
	"github.com/urbd/urbd/internal/release"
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

// The README's headline rows are rows of the measured table. They include the discard, which is furthest from the bare disk.
func TestREADMEHasTheMeasuredFigures(t *testing.T) {
	top, err := root()
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(page(t, top, "docs/performance.md"), "\n## On slow disks and links\n")
	section, _, _ = strings.Cut(section, "\n## ")
	rows := tableBelow(t, "README.md", "Speed")
	for _, row := range rows {
		if line := "| " + strings.Join(row, " | ") + " |"; !strings.Contains(section, "\n"+line+"\n") {
			t.Errorf("docs/performance.md, \"On slow disks and links\", lacks this row of the README:\n%s", line)
		}
	}
	if !slices.ContainsFunc(rows, func(row []string) bool { return strings.HasPrefix(row[0], "discard") }) {
		t.Error("the README leaves out the row in which replication costs most")
	}
}

func TestReleasesHaveTheirNames(t *testing.T) {
	var want [][]string
	for i, commit := range gotool.Releases {
		want = append(want, []string{fmt.Sprintf("0.%d", i+1), commit})
	}
	want = append(want, []string{build.Current, "this tree"})
	for _, level := range []release.Level{release.Oldest, release.Current} {
		if !slices.ContainsFunc(want, func(row []string) bool { return row[0] == level.String() }) {
			t.Errorf("the level %d came with %q, which is no release", level, level)
		}
	}
	if got := tableBelow(t, "CHANGELOG.md", "Releases"); !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("CHANGELOG.md has %q, and the programs have %q", got, want)
	}
}
