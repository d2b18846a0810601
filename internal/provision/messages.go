package provision

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/internal/notify"
	"github.com/urbd/urbd/internal/provision/reshape"
)

// spreadMessages gives the settings of "urbdadm notify" to those nodes of a layout that stay and lack them. They belong to
// the whole machine, so a node that leaves keeps them, and a failure does not stop the change of one resource.
func (c *change) spreadMessages(layout reshape.Layout) {
	j := &notify.Job{Out: c.out, Err: c.stderr}
	var staying []string
	var isSetUp, isLacking bool
	for _, m := range layout {
		p := c.find(m.Name)
		if !slices.Contains(c.reached(), p) {
			continue
		}
		j.Hosts, isSetUp = append(j.Hosts, p.session.Host), isSetUp || p.HasMessages
		if c.targets[m.Name].wanted != nil {
			staying, isLacking = append(staying, p.session.Host), isLacking || !p.HasMessages
		}
	}
	if !isSetUp || !isLacking {
		return
	}
	if err := j.Spread(staying); err != nil {
		fmt.Fprintf(c.out, "Warning: not all nodes can send messages, and 'urbdadm notify' shows which. %v.\n", err)
	}
}
