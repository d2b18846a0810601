package provision

import (
	"slices"

	"github.com/urbd/urbd/internal/backup/repeater"
	"github.com/urbd/urbd/internal/backup/undo"
	"github.com/urbd/urbd/internal/provision/reshape"
)

// This file is what apply does for a resource that has snapshots, or whose backup is repeated. A node that leaves loses the schedule in stepDown.

func (c *change) hasBackup() bool {
	return slices.ContainsFunc(c.all, func(p *participant) bool { return p.isKnown && p.HasBackup })
}

// spreadBackup gives the schedule to those nodes of a layout that stay and lack it. It may come from one that is to leave.
func (c *change) spreadBackup(layout reshape.Layout) error {
	if !c.hasBackup() {
		return nil
	}
	j := &repeater.Job{Resource: c.resource, Out: c.out, Err: c.stderr}
	var staying []string
	for _, m := range layout {
		p := c.find(m.Name)
		if !slices.Contains(c.reached(), p) {
			continue
		}
		j.Hosts = append(j.Hosts, p.session.Host)
		if m.Disk == "" {
			j.Diskless = append(j.Diskless, p.session.Host)
		}
		if c.targets[m.Name].wanted != nil {
			staying = append(staying, p.session.Host)
		}
	}
	return j.Spread(staying)
}

// spreadHome is spreadBackup for the place of the snapshots.
func (c *change) spreadHome(layout reshape.Layout) error {
	j := &undo.Job{Resource: c.resource, Out: c.out, Err: c.stderr}
	var staying []string
	for _, m := range layout {
		p := c.find(m.Name)
		if !slices.Contains(c.reached(), p) {
			continue
		}
		j.Hosts = append(j.Hosts, p.session.Host)
		if c.targets[m.Name].wanted != nil {
			staying = append(staying, p.session.Host)
		}
	}
	if len(staying) == 0 || !slices.ContainsFunc(c.all, func(p *participant) bool { return p.isKnown && p.HasHome }) {
		return nil
	}
	return j.Spread(staying)
}

// spreadDuties gives the messages, the service, the repeated backup and the place of the snapshots to the nodes of a layout.
func (c *change) spreadDuties(layout reshape.Layout) error {
	c.spreadMessages(layout)
	if err := c.spreadService(layout); err != nil {
		return err
	}
	if err := c.spreadBackup(layout); err != nil {
		return err
	}
	return c.spreadHome(layout)
}
