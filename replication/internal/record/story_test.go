package record

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// This file writes what the explorer finds as a story that the simulator can play. replication/sim/story_test.go describes
// the format.

var update = flag.Bool("update", false, "write the stories that the explorer finds into the simulator's test data")

// storyFolder has the stories that the simulator's tests play.
const storyFolder = "../../sim/testdata/stories"

// finding is a way to break a promise.
type finding struct {
	in      *search
	without rule
	breaks  violation
	steps   []string // These follow the beginning of the case.
}

// String returns the story.
func (f *finding) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "# The explorer has found this in the case %q.\n# At the end %s.\n", f.in.name, f.breaks)
	b.WriteString("disks:")
	f.in.disks.Each(func(i int) { fmt.Fprintf(&b, " %c", 'a'+i) })
	fmt.Fprintf(&b, "\nprimary: %c\n", 'a'+f.in.primary)
	if f.without != 0 {
		fmt.Fprintf(&b, "without rule: %d\n", f.without)
	}
	fmt.Fprintf(&b, "\n%s\n\n# The search began here.\n%s\n", strings.Join(f.in.begin, "\n"), strings.Join(f.steps, "\n"))
	return b.String()
}

// compareWithFile fails unless the simulator's tests have this very story.
func (f *finding) compareWithFile(t *testing.T, name string) {
	t.Helper()
	path := filepath.Join(storyFolder, name+".txt")
	fmt.Printf("without rule %v %s: replication/sim/testdata/stories/%s.txt\n", f.without, f.breaks, name)
	if *update {
		if err := os.WriteFile(path, []byte(f.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if have, err := os.ReadFile(path); err != nil || string(have) != f.String() {
		t.Errorf("%s is not the story that the explorer finds. Run 'go test ./replication/internal/record -update', and then 'make long JOB=story'. It finds:\n%v", path, f)
	}
}

// prepare makes one step of a case's beginning. A beginning may have steps that the search does not try.
// The record cannot tell a detached disk from one that is connected and does not follow the Primary, and
// the search may use such a disk at any time. So an attach changes nothing here.
func (w *world) prepare(line string) {
	i := int(line[0] - 'a')
	switch line[1:] {
	case " detaches its disk":
		for j := range w.nodes {
			if m := &w.nodes[j]; m.followers.Has(i) {
				m.followers, m.dirty = m.followers&^nodes.Of(i), true
				w.settle(j)
			}
		}
	case " attaches its disk":
	case " wants its voters back":
		w.nodes[i].spare = 0
		w.settle(i)
	case " has its vote copied":
		w.admin.copiedVote = w.nodes[i].stored
	case " has a snapshot taken":
		w.snapshot = snapshot{of: nodes.Of(i), vote: w.nodes[i].stored, counters: w.nodes[i].counters}
	case " finds the copy of its vote":
		w.nodes[i].stored = w.admin.copiedVote
		w.restart(i, false)
	default:
		w.play(line)
	}
}
