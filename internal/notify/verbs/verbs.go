// Package verbs has urbdadm's verbs notify and notifier.
package verbs

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/urbd/urbd/internal/cli/getopt"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/notify"
	"github.com/urbd/urbd/internal/notify/notifyfile"
	"github.com/urbd/urbd/internal/notify/sender"
	"github.com/urbd/urbd/internal/verb"
)

// All are the verbs of this feature.
var All = []verb.Verb{notifyVerb, notifierVerb}

var notifyVerb = verb.Verb{Name: "notify", Run: runNotify, Usage: "[test|off]", Example: "notify --mail ops@example.org",
	Help: "have all nodes send a message when a finding of health appears, gets worse or ends, and when a service moves",
	Details: "With --mail, --url-file or --program it sets up all nodes of this node's resources through ssh, and replaces what they had. " +
		"Without them it shows what each node sends. test has the unit of each node send a test, and off ends the messages.",
	Options: []verb.Option{
		{Name: "mail", Arg: getopt.Required, Help: "Send mail to this ADDRESS through sendmail. It may be repeated."},
		{Name: "url-file", Arg: getopt.Required, Help: "Post to the URL in this FILE, or with - to the one on standard input."},
		{Name: "format", Arg: getopt.Required, Help: "Post this FORMAT: " + notifyfile.FormatNames() + ". The default follows from the URL."},
		{Name: "proxy-file", Arg: getopt.Required, Help: "Reach the URL through the proxy in this FILE, or with - through the one on standard input."},
		{Name: "program", Arg: getopt.Required, Help: "Run the program with this whole PATH as root, with JSON on its standard input."},
		{Name: "without", Arg: getopt.Required, Help: "Leave out this NODE, which is down. Repeat the command when it is back."},
	}}

var notifierVerb = verb.Verb{Name: "notifier", IsExpert: true, Run: runNotifier, Example: "notifier",
	Help: "send the messages of this node; the unit urbd-notify runs this command",
	Options: []verb.Option{
		{Name: "period", Arg: getopt.Required, Help: "Poll health at this interval, as in 5s or 1m. The default is 15s, and all waits but the reminder's grow with it."},
		{Name: "show", Arg: getopt.None, Help: "Print what this node has sent, for the other nodes."},
	}}

func runNotify(c *verb.Call) int {
	options := notifyfile.Options{}
	for _, name := range notifyfile.OptionNames {
		options[name] = c.All(name)
	}
	setsUp := options.AreGiven()
	// No word is repeated in the refusal, because it may be a URL.
	if len(c.Words) > 1 || len(c.Words) == 1 && (setsUp || c.Words[0] != "test" && c.Words[0] != "off") {
		return c.UsageError(errors.New("notify is for all resources, and takes test, or off, or its options: give just one of these"))
	}
	hosts, err := hostsOf(c)
	if err != nil {
		return c.Report(err)
	}
	j := &notify.Job{Hosts: slices.Clone(hosts), DryRun: c.DryRun, Out: c.Out, Err: c.Err}
	for _, word := range c.All("without") {
		host, err := verb.HostAmong("the configuration", hosts, word)
		if err != nil {
			return c.UsageError(fmt.Errorf("--without: %w", err))
		}
		j.Hosts = slices.DeleteFunc(j.Hosts, func(h string) bool { return h == host })
	}
	switch {
	case len(j.Hosts) == 0:
		return c.UsageError(errors.New("--without names all nodes: leave it out for those that are up"))
	case setsUp:
		s, err := options.Settings(c.In)
		if err != nil {
			return c.UsageError(err)
		}
		return c.Report(j.Set(s))
	case len(c.Words) == 0:
		return c.Report(j.Show())
	case c.Words[0] == "test":
		return c.Report(j.Test())
	}
	return c.Report(j.Remove())
}

// hostsOf returns this node, and then the other nodes of all its resources.
func hostsOf(c *verb.Call) ([]string, error) {
	conf, err := c.LoadConfig()
	hosts := []string{conf.Node}
	for _, l := range conf.All() {
		for _, h := range l.Res.Machines() {
			if h != l.Host && !slices.Contains(hosts, h.Name) {
				hosts = append(hosts, h.Name)
			}
		}
	}
	return hosts, err
}

func runNotifier(c *verb.Call) int {
	if len(c.Words) > 0 || c.DryRun {
		return c.UsageError(errors.New("notifier takes no resource and has no dry run: leave that out"))
	}
	node, err := c.Node()
	if err != nil {
		return c.Report(err)
	}
	if c.Has("show") {
		shown, err := notify.Show(node)
		if err == nil {
			err = jsonform.Write(c.Out, shown)
		}
		return c.Report(err)
	}
	n := &notify.Notifier{Node: node, Period: sender.DefaultPeriod, Log: c.JournalLog(), Peers: func() []string {
		hosts, _ := hostsOf(c) // A wrong configuration is a finding, and this node then reports it without asking its peers.
		return hosts[1:]
	}}
	if c.Has("period") {
		if n.Period, err = time.ParseDuration(c.Last("period")); err != nil || n.Period < 100*time.Millisecond || n.Period > time.Hour {
			return c.UsageError(errors.New("--period is out of range: give a time from 100ms to 1h"))
		}
	}
	s, err := notifyfile.Read(notifyfile.Path())
	if err != nil {
		return c.Report(err)
	} else if s == nil {
		return c.UsageError(fmt.Errorf("%s is missing. Run 'urbdadm notify' to set messages up", notifyfile.Path()))
	}
	if n.Self, err = os.Executable(); err != nil {
		return c.Report(err)
	}
	ctx, stop := verb.Interruptible()
	defer stop()
	return c.Report(n.Run(ctx, s))
}
