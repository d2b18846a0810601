package bootstrap

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/cmd/urbdadm/internal/service"
)

// This file is what apply does for a resource that has a service. A node that leaves loses the service in stepDown.

func (c *change) hasService() bool {
	return slices.ContainsFunc(c.all, func(p *participant) bool { return p.isKnown && p.HasService })
}

func (c *change) checkService() error {
	if c.hasService() && len(c.stages[len(c.stages)-1].Layout) < 3 {
		return fmt.Errorf("the service of %s needs three nodes. Add a node without a disk, or run 'urbdadm service %[1]s remove' first", c.resource)
	}
	return nil
}

// spreadService gives the service to the nodes that are new, and to those that have got or lost their disks.
func (c *change) spreadService() error {
	if !c.hasService() {
		return nil
	}
	j := &service.Job{Resource: c.resource, Out: c.out, Err: c.stderr}
	for _, p := range c.reached() {
		if c.targets[p.name].wanted != nil {
			j.Hosts = append(j.Hosts, p.session.Host)
		}
	}
	return j.Spread()
}
