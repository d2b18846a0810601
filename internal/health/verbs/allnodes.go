package verbs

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
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/verb"
)

// This file is "health --all-nodes".

// watchPeriod is the interval between two polls of --watch.
const watchPeriod = 2 * time.Second

func (c command) healthOfAllNodes(names []string) int {
	nodesOf, own, err := c.nodesOfResources(names)
	if err != nil {
		fmt.Fprintf(c.Err, "It is not known which nodes to ask: %v\n", err)
		c.Advise("'urbdadm health' without --all-nodes asks this node alone.")
		return verb.ExitNotKnown
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	for level := health.Critical; ; {
		salt := rand.Text()
		overview := allnodes.Gather(ctx, nodesOf, func(ctx context.Context, node string, resources []string) (*health.NodeReport, error) {
			if node != own {
				return allnodes.AskThroughSSH(ctx, node, resources, salt)
			}
			report := c.evaluate(resources, salt)
			return &report, nil
		})
		if ctx.Err() != nil {
			return int(level)
		}
		level = overview.Level
		c.printOverview(overview)
		if !c.Has("watch") {
			return int(level)
		}
		if pause.For(ctx, watchPeriod) != nil {
			return int(level)
		}
	}
}

// nodesOfResources returns the names of the nodes of each resource, and that of this node.
func (c command) nodesOfResources(names []string) (nodesOf map[string][]string, own string, err error) {
	conf, err := c.LoadConfig()
	if err != nil {
		return nil, "", err
	}
	if conf.Resources == nil {
		return nil, "", errors.New("this node has no configuration. Run the command on a node that has one")
	}
	nodesOf = map[string][]string{}
	for _, t := range conf.All() {
		if len(names) == 0 || slices.Contains(names, t.Res.Name) {
			own = t.Host.Name
			for _, h := range t.Res.Machines() {
				nodesOf[t.Res.Name] = append(nodesOf[t.Res.Name], h.Name)
			}
		}
	}
	for _, name := range names {
		if nodesOf[name] == nil {
			return nil, "", fmt.Errorf("the configuration gives %s no resource %s. 'urbdadm sh-resources' lists the names", conf.Node, name)
		}
	}
	if len(nodesOf) == 0 {
		return nil, "", fmt.Errorf("the configuration gives %s no resource. Run the command on a node that has one", conf.Node)
	}
	return nodesOf, own, nil
}

func (c command) printOverview(o *allnodes.Overview) {
	switch {
	case c.Has("quiet") && o.Level == health.OK:
		return
	case c.Has("json"):
		c.PrintJSON(o)
		return
	case c.Has("watch") && terminal.Is(c.Out):
		fmt.Fprintf(c.Out, "\x1b[H\x1b[2J%s  ", time.Now().Format(time.TimeOnly))
	case c.Has("watch"):
		fmt.Fprintf(c.Out, "\n%s  ", time.Now().Format(time.TimeOnly))
	}
	fmt.Fprintf(c.Out, "%v: %s\n\n%s", o.Level, o.Summary, o.Table())
	for _, f := range o.Findings {
		fmt.Fprintf(c.Out, "\n%s: %v\n", f.Heading(), f.Level)
		c.printFinding(f.Finding)
	}
	if len(o.Notes) > 0 {
		fmt.Fprintln(c.Out)
	}
	for _, text := range o.Notes {
		terminal.Labelled(c.Out, "note", text)
	}
}
