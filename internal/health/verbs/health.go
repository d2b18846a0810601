package verbs

import (
	"errors"

	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/verb"
)

var healthVerb = verb.Verb{Name: "health", Usage: verb.CheckedResources, Run: run(command.health), Example: "health r0",
	Options: []verb.Option{
		{Name: "all-nodes", Arg: getopt.None, Help: "Ask all nodes through ssh, and compare the settings that must be equal."},
		{Name: "watch", Arg: getopt.None, Help: "With --all-nodes, ask again every two seconds."},
		{Name: "quiet", Arg: getopt.None, Help: "Print nothing if all is well, as cron wants it."},
		{Name: "json", Arg: getopt.Optional, Help: "Print the report as JSON."},
		{Name: "settings", Arg: getopt.Required, Help: "Add to the JSON the settings that --all-nodes compares. A secret is shown as its digest with this SALT."}},
	Help: "say what is wrong, what is at risk and what to do; exit code 0 is OK, 1 a warning, 2 critical"}

func (c command) health() int {
	if c.Has("all-nodes") {
		return c.healthOfAllNodes(c.NamedResources())
	}
	if c.Has("watch") {
		c.UsageError(errors.New("--watch needs --all-nodes: add it, or watch this node with 'urbdadm status --watch'"))
		return verb.ExitNotKnown
	}
	answer := c.evaluate(c.NamedResources(), c.Last("settings"))
	switch {
	case c.Has("quiet") && answer.Level == health.OK:
	case c.Has("json"):
		c.PrintJSON(answer)
	default:
		c.printHealth(answer, len(c.Words) > 0 || c.IsVerbose)
	}
	return int(answer.Level)
}
