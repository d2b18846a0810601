package apply

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/provision/reshape"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file grows the volume. Before Linux 6.16 the block device of a Primary has to be closed for that.

// growthBlocker returns the Primary whose kernel cannot grow the volume while it is in use as it is, or nil.
func (c *change) growthBlocker() *nodeset.Node {
	isOpen := func(d control.Device) bool { return d.Info.IsOpen }
	for _, p := range c.Reached() {
		if p.IsPrimary() && p.State.Facts.CannotGrowInUse && slices.ContainsFunc(p.Devices(), isOpen) {
			return p
		}
	}
	return nil
}

// planGrowth notes what the growth needs. A service that runs can be stopped for it. Other users have to end by themselves.
func (c *change) planGrowth() {
	if c.stages[len(c.stages)-1].Change == reshape.Grow {
		c.blocker = c.growthBlocker()
	}
}

func (c *change) stopsService() bool {
	return c.blocker != nil && c.blocker.ServiceMode == servicefile.Run
}

// growthDetails are the lines of the plan about the kernel's limit.
func (c *change) growthDetails() []string {
	switch p := c.blocker; {
	case p == nil:
		return nil
	case c.stopsService():
		return []string{cannotGrow(p) + " So the service is stopped for the moment of the growth, and started again.",
			"It does not wait for the new space. If this command is interrupted, the service starts again by itself."}
	}
	return []string{cannotGrow(c.blocker) + " " + c.howToFree(c.blocker) + " before this step, or the volume keeps its size."}
}

func cannotGrow(p *nodeset.Node) string {
	return fmt.Sprintf("The kernel of %s cannot grow a volume that is in use; that needs Linux 6.16.", p.NodeName)
}

func (c *change) howToFree(p *nodeset.Node) string {
	if p.ServiceMode == servicefile.Paused {
		return fmt.Sprintf("Run 'urbdadm service %s resume' and plan again, or 'urbdadm service %[1]s stop',", c.Resource)
	}
	return fmt.Sprintf("Unmount it on %s and stop its users, which 'urbdadm health %s' there names,", p.NodeName, c.Resource)
}

// prepareGrowth moves the checksums to the end of the grown disks. A resize would move them too, but its peers would
// time out. This comes before all stages, because the volume may grow by itself in one of them.
func (c *change) prepareGrowth() error {
	for _, p := range c.Reached() {
		if c.cluster == nil || !c.cluster.Grows || p.State == nil {
			continue
		}
		if _, err := p.Do(protocol.StepChecksums, protocol.ChangeRequest{}); err != nil {
			return err
		}
	}
	if c.spec.KeepsNewSpace && c.cluster != nil && c.cluster.Grows { // Otherwise such a growth would zero the room.
		return c.zeroNewSpace(c.keptDisks())
	}
	return nil
}

// hasGrown reports whether the volume has its new size on p, as far as the last refresh has shown.
func (c *change) hasGrown(p *nodeset.Node) bool {
	return p.State != nil && len(p.State.Devices) == 1 && p.State.Devices[0].Stats.Size<<9+noticeableRoom > c.room()
}

// resize grows the volume, unless it has grown by itself, as it does when its last small disk is replaced.
func (c *change) resize(p *nodeset.Node) error {
	layout := c.stages[len(c.stages)-1].Layout
	var nodes []*nodeset.Node
	for _, m := range layout {
		nodes = append(nodes, c.Find(m.Name))
	}
	if err := c.Refresh(nodes); err != nil || c.hasGrown(p) {
		return err
	}
	if err := c.zeroNewSpace(nodes); err != nil {
		return err
	}
	if err := c.Refresh(nodes); err != nil || c.hasGrown(p) {
		return err
	}
	grow := func() error {
		_, err := p.Do(protocol.StepResize, protocol.ChangeRequest{KeepsNewSpace: c.spec.KeepsNewSpace})
		if err != nil && c.Refresh(nodes) == nil && c.hasGrown(p) { // The resync of that growth has refused ours.
			return nil
		}
		return err
	}
	switch blocker := c.growthBlocker(); {
	case blocker == nil:
		return grow()
	case c.stopsService():
		return c.serviceJob(layout).WhileStopped("'urbdadm apply' has stopped it to grow the volume", grow)
	case blocker.ServiceMode == servicefile.Run:
		return fmt.Errorf("%s\nRepeat the command, whose plan then stops the service for the growth", cannotGrow(blocker))
	default:
		return fmt.Errorf("%s\n%s before the volume can grow. Repeat the command then", cannotGrow(blocker), c.howToFree(blocker))
	}
}
