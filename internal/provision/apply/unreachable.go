package apply

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/provision/reshape"
)

// This file is what apply does about nodes that it removes and cannot reach. They keep their file, and may come back.

// unreachableRemoved returns the nodes that a stage removes without reaching them.
func (c *change) unreachableRemoved(s reshape.Stage) []string {
	return slices.DeleteFunc(slices.Clone(s.Dropped), func(name string) bool { return c.Find(name).Session != nil })
}

// describeUnreachable returns the lines of the plan that say what becomes of such nodes, and what remains dangerous.
func (c *change) describeUnreachable(s reshape.Stage) (lines []string) {
	names := c.unreachableRemoved(s)
	if len(names) == 0 {
		return nil
	}
	for _, name := range names {
		lines = append(lines, fmt.Sprintf("%s cannot be reached. If it comes back, run 'urbdadm destroy %s' there, which cleans only that node.", name, c.Resource))
	}
	var informers []string
	for _, m := range s.Layout {
		if p := c.Find(m.Name); p.State != nil {
			informers = append(informers, p.NodeName)
		}
	}
	danger := "A removed node is not told of that"
	if len(informers) > 0 {
		lines = append(lines, fmt.Sprintf("A removed node that reaches %s learns that it has left, and then runs no service and sends no backup.", prose.List(informers, "or")))
		danger = "A removed node that cannot reach them, or has another shared-secret, does not learn of its removal"
	}
	lines = append(lines, danger+", and MAY SERVE ITS OLD DATA, also at the address of a service. Keep it off the network until it is cleaned.")
	if c.hasBackup() {
		lines = append(lines, "If the newest backup has writes that only the removed nodes had, it stays for good, and later backups go on without them.")
	}
	return lines
}
