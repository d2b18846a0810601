package provision

import (
	"fmt"
	"slices"
)

// remindOfBackup names the nodes with disks that lack the repeated backup which others have. apply does not set it up there,
// because a new node seldom has the far side's key yet. A node that leaves loses the backup in stepDown.
func (c *change) remindOfBackup() {
	if !slices.ContainsFunc(c.all, func(p *participant) bool { return p.isKnown && p.HasBackup }) {
		return
	}
	for _, m := range c.stages[len(c.stages)-1].Layout {
		if m.Disk != "" && !c.find(m.Name).HasBackup {
			fmt.Fprintf(c.out, "Warning: %s takes no part in the repeated backup. Repeat 'urbdadm backup %s' with --every and all its other options.\n", m.Name, c.resource)
		}
	}
}
