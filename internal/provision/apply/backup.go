package apply

import (
	"slices"

	"github.com/urbd/urbd/internal/backup/repeater"
	"github.com/urbd/urbd/internal/backup/undo"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/reshape"
)

// This file copies a resource's backup schedule, snapshot destination, service and notification settings to the nodes
// that "urbdadm apply" adds. A layout is the list of nodes after a stage of the plan. A node that leaves loses the
// schedule in protocol.StepDown.

func (c *change) hasBackup() bool {
	return slices.ContainsFunc(c.All, func(p *nodeset.Node) bool { return p.IsKnown && p.HasBackup })
}

// spreadBackup gives the schedule to those nodes of a layout that stay and lack it. It may be copied from a node that
// is to leave.
func (c *change) spreadBackup(layout reshape.Layout) error {
	if !c.hasBackup() {
		return nil
	}
	j := &repeater.Job{Resource: c.Resource, Out: c.out, Err: c.Stderr}
	var staying []string
	for _, m := range layout {
		p := c.Find(m.Name)
		if !slices.Contains(c.Reached(), p) {
			continue
		}
		j.Hosts = append(j.Hosts, p.Session.Host)
		if m.Disk == "" {
			j.Diskless = append(j.Diskless, p.Session.Host)
		}
		if c.targets[m.Name].wanted != nil {
			staying = append(staying, p.Session.Host)
		}
	}
	return j.Spread(staying)
}

// spreadSnapshotDestination is spreadBackup for the destination of the snapshots.
func (c *change) spreadSnapshotDestination(layout reshape.Layout) error {
	j := &undo.Job{Resource: c.Resource, Out: c.out, Err: c.Stderr}
	var staying []string
	for _, m := range layout {
		p := c.Find(m.Name)
		if !slices.Contains(c.Reached(), p) {
			continue
		}
		j.Hosts = append(j.Hosts, p.Session.Host)
		if c.targets[m.Name].wanted != nil {
			staying = append(staying, p.Session.Host)
		}
	}
	if len(staying) == 0 || !slices.ContainsFunc(c.All, func(p *nodeset.Node) bool { return p.IsKnown && p.HasSnapshotDestination }) {
		return nil
	}
	return j.Spread(staying)
}

// spreadSettings gives the nodes of a layout the settings of the messages, the service, the repeated backup and the
// destination of the snapshots.
func (c *change) spreadSettings(layout reshape.Layout) error {
	c.spreadNotifySettings(layout)
	if err := c.spreadService(layout); err != nil {
		return err
	}
	if err := c.spreadBackup(layout); err != nil {
		return err
	}
	return c.spreadSnapshotDestination(layout)
}

func (c *change) spreadNotifySettings(layout reshape.Layout) {
	var all []provision.NotifyHost
	for _, m := range layout {
		if p := c.Find(m.Name); slices.Contains(c.Reached(), p) {
			all = append(all, provision.NotifyHost{Host: p.Session.Host, HasMessages: p.HasMessages, Stays: c.targets[m.Name].wanted != nil})
		}
	}
	provision.DistributeNotifySettings(all, c.out, c.Stderr)
}
