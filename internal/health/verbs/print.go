package verbs

import (
	"fmt"

	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/health"
)

// printHealth prints the answer for people. Its first line is what a monitoring system shows.
func (c command) printHealth(answer health.NodeReport, healthyToo bool) {
	fmt.Fprintf(c.Out, "%v: %s\n", answer.Level, answer.Summary)
	for _, text := range answer.Problems {
		fmt.Fprintln(c.Out)
		terminal.Labelled(c.Out, "reason", text)
	}
	for _, text := range answer.Notes {
		fmt.Fprintln(c.Out)
		terminal.Labelled(c.Out, "note", text)
	}
	for _, r := range answer.Resources {
		if r.Level == health.OK && !healthyToo {
			continue
		}
		fmt.Fprintf(c.Out, "\n%s: %v\n", r.Name, r.Level)
		terminal.Labelled(c.Out, "state", r.State)
		for i, f := range r.Findings {
			if i > 0 {
				fmt.Fprintln(c.Out)
			}
			c.printFinding(f)
		}
		for _, text := range r.Notes {
			terminal.Labelled(c.Out, "note", text)
		}
		if c.IsVerbose {
			for _, text := range r.Logged {
				terminal.Labelled(c.Out, "log", text)
			}
			c.printChecks(r.Checks)
		}
	}
}

func (c command) printFinding(f health.Finding) {
	for _, line := range [][2]string{{"reason", f.Reason}, {"doing", f.Doing}, {"risk", f.Risk}, {"next", f.Next}} {
		if line[1] != "" {
			terminal.Labelled(c.Out, line[0], line[1])
		}
	}
}

func (c command) printChecks(checks []health.Check) {
	fmt.Fprintln(c.Out)
	for _, check := range checks {
		terminal.Labelled(c.Out, string(check.Result), check.Name+": "+check.Text)
	}
}
