package provision

import (
	"fmt"
	"io"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/notify"
	"github.com/urbd/urbd/internal/notify/notifyfile"
	"github.com/urbd/urbd/internal/provision/reshape"
)

// This file has the settings of "urbdadm notify" follow the nodes. They belong to the whole machine, so a failure to spread
// them does not stop the change of one resource.

// A messenger is a machine that may have the settings, or need them.
type messenger struct {
	host               string
	hasMessages, stays bool
}

// spreadMessages gives the settings that one machine has to those that stay and lack them.
func spreadMessages(all []messenger, out, stderr io.Writer) {
	j := &notify.Job{Out: out, Err: stderr}
	var staying []string
	var isSetUp, isLacking bool
	for _, m := range all {
		j.Hosts, isSetUp = append(j.Hosts, m.host), isSetUp || m.hasMessages
		if m.stays {
			staying, isLacking = append(staying, m.host), isLacking || !m.hasMessages
		}
	}
	if !isSetUp || !isLacking {
		return
	}
	if err := j.Spread(staying); err != nil {
		fmt.Fprintf(out, "Warning: not all nodes can send messages, and 'urbdadm notify' shows which. %v.\n", err)
	}
}

func (p *plan) spreadMessages(std Streams) {
	var all []messenger
	for _, m := range p.members {
		all = append(all, messenger{m.node.Host, m.HasMessages, true})
	}
	spreadMessages(all, std.Out, std.Err)
}

func (c *change) spreadMessages(layout reshape.Layout) {
	var all []messenger
	for _, m := range layout {
		if p := c.find(m.Name); slices.Contains(c.reached(), p) {
			all = append(all, messenger{p.session.Host, p.HasMessages, c.targets[m.Name].wanted != nil})
		}
	}
	spreadMessages(all, c.out, c.stderr)
}

// endMessages takes the settings from a machine that leaves its last resource, because their URL may have a token.
func (a *agent) endMessages() (notes []string, _ error) {
	if a.only != nil || !notifyfile.Exists() {
		return nil, nil
	}
	conf, err := loadConfig()
	if err != nil {
		return nil, err
	}
	running, _ := daemonResources("") // Without a daemon nothing runs.
	if slices.ContainsFunc(conf.List, func(r *config.Resource) bool { return r.Name != a.job.Resource }) ||
		slices.ContainsFunc(running, func(r control.Resource) bool { return r.Name != a.job.Resource }) {
		return nil, nil
	}
	return []string{a.survey.Name + " has no resource left, and sends no more messages."}, notify.RemoveHere()
}

func showNotes(out io.Writer, notes []string) {
	for _, note := range notes {
		fmt.Fprintln(out, note)
	}
}
