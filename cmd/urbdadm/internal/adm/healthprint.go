package adm

import (
	"fmt"
	"io"
	"strings"

	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/health"
)

// printHealth prints the answer for people. Its first line is what a monitoring system shows.
func (a *app) printHealth(answer health.NodeReport, healthyToo bool) {
	fmt.Fprintf(a.stdout, "%v: %s\n", answer.Level, answer.Summary)
	for _, text := range answer.Problems {
		fmt.Fprintln(a.stdout)
		labelled(a.stdout, "reason", text)
	}
	for _, r := range answer.Resources {
		if r.Level == health.OK && !healthyToo {
			continue
		}
		fmt.Fprintf(a.stdout, "\n%s: %v\n", r.Name, r.Level)
		labelled(a.stdout, "state", r.State)
		for i, f := range r.Findings {
			if i > 0 {
				fmt.Fprintln(a.stdout)
			}
			a.printFinding(f)
		}
		for _, text := range r.Notes {
			labelled(a.stdout, "note", text)
		}
		if a.opts.verbose > 0 {
			for _, text := range r.Logged {
				labelled(a.stdout, "log", text)
			}
			a.printChecks(r.Checks)
		}
	}
}

func (a *app) printFinding(f health.Finding) {
	for _, line := range [][2]string{{"reason", f.Reason}, {"doing", f.Doing}, {"risk", f.Risk}, {"next", f.Next}} {
		if line[1] != "" {
			labelled(a.stdout, line[0], line[1])
		}
	}
}

func (a *app) printChecks(checks []health.Check) {
	fmt.Fprintln(a.stdout)
	for _, c := range checks {
		labelled(a.stdout, string(c.Result), c.Name+": "+c.Text)
	}
}

// labelled prints a text behind a label. On a terminal it is broken between words; a pipe gets one line.
func labelled(out io.Writer, label, text string) {
	const margin = 10
	lines := []string{strings.Join(strings.Fields(text), " ")}
	if terminal.Is(out) {
		width, _ := terminal.Size(out)
		lines = health.Wrap(text, width-margin-1)
	}
	fmt.Fprintf(out, "%*s: %s\n", margin-2, label, strings.Join(lines, "\n"+strings.Repeat(" ", margin)))
}
