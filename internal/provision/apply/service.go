package apply

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/reshape"
	"github.com/urbd/urbd/internal/service"
)

// This file is what apply does for a resource that has a service. A node that leaves loses the service in
// protocol.StepDown.

func (c *change) hasService() bool {
	return slices.ContainsFunc(c.All, func(p *nodeset.Node) bool { return p.IsKnown && p.HasService })
}

func errServiceNeedsThree(resource string) error {
	return fmt.Errorf("the service of %s needs three nodes. Add a node without a disk or a witness, or run 'urbdadm service %[1]s remove' first", resource)
}

func (c *change) checkService() error {
	staysWithIt := func(p *nodeset.Node) bool { return p.HasService && c.targets[p.NodeName].wanted != nil }
	// A single node may get a second one first. Only a service that can fail over must not lose that unnoticed.
	couldFailOver := len(c.Lead.Definition.Hosts) > 2 || c.Lead.Definition.Witness != nil
	switch {
	case !c.hasService():
		return nil
	case len(c.stages[len(c.stages)-1].Layout) == 2 && !c.endsWithWitness() && couldFailOver:
		return errServiceNeedsThree(c.Resource)
	case !slices.ContainsFunc(c.All, staysWithIt):
		return fmt.Errorf("no node that has the service of %s would stay. Add the new nodes first, and remove the old ones with a second command", c.Resource)
	}
	for _, s := range c.stages {
		if s.Change == reshape.LoseDisk && c.Find(s.Node).IsPrimary() {
			return fmt.Errorf("%s is to give its disk up, but it has the service. Run 'urbdadm move %s NODE' first", s.Node, c.Resource)
		}
	}
	return nil
}

// checkServiceOnNodes has the nodes that stay or join check whether they could run the service.
func (c *change) checkServiceOnNodes() (err error) {
	if !c.hasService() {
		return nil
	}
	c.serviceNotes, err = c.serviceJob(c.stages[len(c.stages)-1].Layout).CheckSpread(c.plannedVolumes())
	if err != nil {
		return fmt.Errorf("not all nodes could run the service of %s:\n%w", c.Resource, err)
	}
	return nil
}

// plannedVolumes returns the wanted volumes of each node, by the name under which ssh reaches it.
func (c *change) plannedVolumes() map[string][]service.PlannedVolume {
	all := map[string][]service.PlannedVolume{}
	for _, p := range c.Reached() {
		if wanted := c.targets[p.NodeName].wanted; wanted != nil {
			for _, v := range wanted.Volumes {
				all[p.Session.Host] = append(all[p.Session.Host], service.PlannedVolume{Number: uint32(v.Number), Minor: uint32(v.Minor), HasDisk: v.Disk != ""})
			}
		}
	}
	return all
}

// spreadService gives the service to those nodes of a layout that are new, or have got or lost their disks.
func (c *change) spreadService(layout reshape.Layout) error {
	if !c.hasService() {
		return nil
	}
	return c.serviceJob(layout).Spread(c.plannedVolumes())
}

func (c *change) serviceJob(layout reshape.Layout) *service.Job {
	j := &service.Job{Resource: c.Resource, Out: c.out, Err: c.Stderr}
	for _, m := range layout {
		if c.targets[m.Name].wanted != nil {
			j.Hosts = append(j.Hosts, c.Find(m.Name).Session.Host)
		}
	}
	return j
}
