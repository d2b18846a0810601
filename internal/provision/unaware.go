package provision

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/internal/kept"
	"github.com/urbd/urbd/internal/ondisk/removed"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/provision/reshape"
)

// This file is what apply does about nodes that it removes and cannot reach. They keep their file, and may come back.

// removedUnaware returns those nodes of a stage.
func (c *change) removedUnaware(s reshape.Stage) []string {
	return slices.DeleteFunc(slices.Clone(s.Dropped), func(name string) bool { return c.find(name).session != nil })
}

// describeUnaware returns the lines of the plan that say what becomes of them, and what remains dangerous.
func (c *change) describeUnaware(s reshape.Stage) (lines []string) {
	names := c.removedUnaware(s)
	if len(names) == 0 {
		return nil
	}
	for _, name := range names {
		lines = append(lines, fmt.Sprintf("%s cannot be reached. If it comes back, run 'urbdadm destroy %s' there, which cleans only that node.", name, c.resource))
	}
	var tellers []string
	for _, m := range s.Layout {
		if p := c.find(m.Name); p.State != nil {
			tellers = append(tellers, p.name)
		}
	}
	danger := "A removed node is not told of that"
	if len(tellers) > 0 {
		lines = append(lines, fmt.Sprintf("A removed node that reaches %s learns that it has left, and then runs no service and sends no backup.", prose.List(tellers, "or")))
		danger = "One that does not, or has another shared-secret, learns nothing"
	}
	lines = append(lines, danger+", and MAY SERVE ITS OLD DATA, also at the address of a service. Keep it off the network until it is cleaned.")
	if c.hasBackup() {
		lines = append(lines, "If the newest state of the backup has writes that only the removed nodes had, it stays for good, and the backup goes on without them.")
	}
	return lines
}

// noteRemoved has the daemon answer peers that are about to leave the file. It takes their addresses from the daemon, so
// a repeated run finds nothing to note.
func (a *agent) noteRemoved(names []string) error {
	if len(names) == 0 {
		return nil
	}
	r, err := a.state()
	if err != nil || r == nil {
		return err
	}
	for _, k := range r.Connections {
		if !hasName(names, k.Net.Name) {
			continue
		}
		n := removed.Node{Name: k.Net.Name, NodeID: k.PeerNodeID}
		for _, p := range k.Paths {
			n.Paths = append(n.Paths, removed.Path{Local: p.MyAddr.AddrPort, Remote: p.PeerAddr.AddrPort})
		}
		if err := removed.Add(kept.NewHome(kept.Usual(), r.Name), n); err != nil {
			return fmt.Errorf("%s could not be told of its removal later: %w", n.Name, err)
		}
	}
	return nil
}
