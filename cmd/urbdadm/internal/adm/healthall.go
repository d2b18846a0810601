package adm

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/health/allnodes"
)

// This file is "health --all-nodes".

// watchPeriod is the pause between two looks of --watch.
const watchPeriod = 2 * time.Second

func (a *app) healthOfAllNodes(names []string) int {
	nodesOf, own, err := a.nodesOfResources(names)
	if err != nil {
		fmt.Fprintf(a.stderr, "It is not known which nodes to ask: %v\n", err)
		a.advise("'urbdadm health' without --all-nodes asks this node alone.")
		return exitNotKnown
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	for level := health.Critical; ; {
		salt := rand.Text()
		overview := allnodes.Gather(ctx, nodesOf, func(ctx context.Context, node string, resources []string) (*health.NodeReport, error) {
			if node != own {
				return allnodes.AskThroughSSH(ctx, node, resources, salt)
			}
			report := a.judge(resources, salt)
			return &report, nil
		})
		if ctx.Err() != nil {
			return int(level)
		}
		level = overview.Level
		a.printOverview(overview)
		if !a.has("watch") {
			return int(level)
		}
		select {
		case <-ctx.Done():
			return int(level)
		case <-time.After(watchPeriod):
		}
	}
}

// nodesOfResources returns the names of the nodes of each resource, and that of this node.
func (a *app) nodesOfResources(names []string) (nodesOf map[string][]string, own string, err error) {
	if err := a.loadIfConfigured(); err != nil {
		return nil, "", err
	}
	if a.conf == nil {
		return nil, "", errors.New("this node has no configuration. Run the command on a node that has one")
	}
	nodesOf = map[string][]string{}
	for _, t := range a.all() {
		if len(names) == 0 || slices.Contains(names, t.name) {
			own = t.host.Name
			for _, h := range t.res.Hosts {
				nodesOf[t.name] = append(nodesOf[t.name], h.Name)
			}
		}
	}
	for _, name := range names {
		if nodesOf[name] == nil {
			return nil, "", fmt.Errorf("the configuration gives %s no resource %s. 'urbdadm sh-resources' lists the names", a.node, name)
		}
	}
	if len(nodesOf) == 0 {
		return nil, "", fmt.Errorf("the configuration gives %s no resource. Run the command on a node that has one", a.node)
	}
	return nodesOf, own, nil
}

func (a *app) printOverview(o *allnodes.Overview) {
	switch {
	case a.has("json"):
		a.printJSON(o)
		return
	case a.has("watch") && terminal.Is(a.stdout):
		fmt.Fprintf(a.stdout, "\x1b[H\x1b[2J%s  ", time.Now().Format(time.TimeOnly))
	case a.has("watch"):
		fmt.Fprintf(a.stdout, "\n%s  ", time.Now().Format(time.TimeOnly))
	}
	fmt.Fprintf(a.stdout, "%v: %s\n\n%s", o.Level, o.Summary, o.Table())
	for _, f := range o.Findings {
		fmt.Fprintf(a.stdout, "\n%s: %v\n", f.Heading(), f.Level)
		a.printFinding(f.Finding)
	}
	if len(o.Notes) > 0 {
		fmt.Fprintln(a.stdout)
	}
	for _, text := range o.Notes {
		labelled(a.stdout, "note", text)
	}
}
