package provision

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/provision/protocol"
)

// ReportPeriod is how often a long wait prints its progress.
const ReportPeriod = 30 * time.Second

// ShowLeftovers names what a node still has. l may be nil.
func ShowLeftovers(w io.Writer, l *protocol.Leftovers, node string) {
	if l == nil {
		return
	}
	for _, path := range slices.Concat(l.Blocks, l.Changed) {
		fmt.Fprintf(w, "%s still has blocks of the volume in %s. Delete them when you no longer need them.\n", node, path)
	}
	for _, place := range l.Backups {
		fmt.Fprintf(w, "The backups that %s has made in %s stay.\n", node, place)
	}
}

// ShowNotes prints the notes of an agent, one per line.
func ShowNotes(out io.Writer, notes []string) {
	for _, note := range notes {
		fmt.Fprintln(out, note)
	}
}

// Mode says how far a command goes.
type Mode uint8

const (
	Ask      Mode = iota // shows the plan, asks, and carries it out
	Yes                  // the same without the question
	PlanOnly             // shows the plan
	Print                // prints the configuration
)

// Streams are the standard streams of the command.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
}

// Unchanged adds to an error that the command has changed nothing.
func Unchanged(err error) error { return fmt.Errorf("%w.\nNothing was changed", err) }

// Confirmed asks whether to carry the plan out, and reports the answer.
func Confirmed(std Streams) bool { return terminal.Confirmed(std.In, std.Out) }
