package service

import (
	"errors"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// ShowHistory prints when the service has run on which node, and why it left. Every node stores the history, so an
// unreachable node only causes a warning.
func (j *Job) ShowHistory() error {
	defer j.close()
	var history servicefile.History
	var missed []error
	for _, host := range j.Hosts {
		n, err := j.reach(host)
		if err == nil {
			err = n.do(stepHistory)
		}
		if err != nil {
			missed = append(missed, err)
			continue
		}
		history = history.Merge(n.History...)
	}
	switch {
	case len(missed) == len(j.Hosts):
		return errors.Join(missed...)
	case len(history) == 0 && j.service() == nil:
		return errors.Join(append(missed, j.noService())...)
	}
	for _, err := range missed {
		fmt.Fprintf(j.Err, "A node is left out: %v\n", err)
	}
	printHistory(j.Out, j.Resource, history)
	return nil
}

func printHistory(out io.Writer, resource string, history servicefile.History) {
	switch moves := history.Last().Moves; {
	case len(history) == 0:
		fmt.Fprintf(out, "The service of %s has no history yet.\n", resource)
		return
	case moves == 1:
		fmt.Fprintf(out, "The service of %s has moved once.\n", resource)
	default:
		fmt.Fprintf(out, "The service of %s has moved %d times.\n", resource, moves)
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "node\tfrom\tuntil\twhy it left")
	for _, s := range history {
		fmt.Fprintf(table, "%s\t%s", program.OneLine(s.Node), prose.Date(s.Began))
		if s.Ended != 0 {
			fmt.Fprintf(table, "\t%s\t%s", prose.Date(s.Ended), program.OneLine(s.Why))
		}
		fmt.Fprintln(table)
	}
	_ = table.Flush() // Nothing can be done about a terminal that is gone.
}
