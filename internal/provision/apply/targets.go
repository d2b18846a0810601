package apply

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/nodeset"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/replication/md"
)

// This file works out, for each machine, what it is in the resource now and what it shall be. The wanted state comes
// from the command line or, if that names no nodes, from the configuration file of the lead, which is usually this
// machine.

// A target is the current and the wanted configuration of one machine.
type target struct {
	now    *protocol.Host // It is nil for a machine that is no node yet.
	wanted *protocol.Host // It is nil for a node that is to be removed.

	mayOverwrite bool
	newDisks     []newDisk
}

// joins reports whether the machine has to be set up. A node that was installed anew is still in the others' files.
func (c *change) joins(p *nodeset.Node) bool {
	t := c.targets[p.NodeName]
	return t.wanted != nil && (t.now == nil || p.Own() == nil)
}

func (c *change) findTargets() (err error) {
	if len(c.Lead.Own().Volumes) == 0 {
		return fmt.Errorf("%s has no volume on %s. Add one to %s first", c.Resource, c.Lead.NodeName, c.Lead.File)
	}
	c.targets = map[string]*target{}
	for _, p := range c.All {
		c.targets[p.NodeName] = &target{now: c.currentHost(p)}
	}
	for _, name := range c.spec.Overwritten {
		if c.Lead.Definition.Host(name) == nil {
			return fmt.Errorf("--overwrite: %q is none of the nodes in %s: write the host as it stands there", name, c.Lead.File)
		}
	}
	for _, p := range c.All {
		t := c.targets[p.NodeName]
		if c.byFile() {
			t.wanted, t.mayOverwrite = c.Lead.Definition.Host(p.NodeName), protocol.HasName(c.spec.Overwritten, p.NodeName)
		} else if p.Arg != nil {
			t.mayOverwrite = p.Arg.Overwrite
			if t.wanted, err = c.namedHost(p); err != nil {
				return err
			}
		}
		if err := c.checkNewcomer(p); err != nil {
			return err
		}
	}
	return nil
}

// currentHost returns a machine's present part in the resource, or nil if it has none. The sources may disagree after
// an interrupted run. The machine's own daemon then counts first, then its own file, and then the files of the others.
func (c *change) currentHost(p *nodeset.Node) *protocol.Host {
	var configured *protocol.Host
	isMember := p == c.Lead
	for _, o := range c.All {
		isWantedFile := c.byFile() && o == c.Lead
		if o != p && o.IsKnown && (protocol.HasName(o.PeerNames(nodeset.AnyConnection), p.NodeName) || !isWantedFile && o.Definition.Host(p.NodeName) != nil) {
			isMember = true
		}
		if h := o.Definition.Host(p.NodeName); h != nil && o.IsKnown && !isWantedFile && (configured == nil || o == p) {
			configured = h
		}
	}
	if !isMember {
		return nil
	}
	h := *cmp.Or(configured, c.Lead.Definition.Host(p.NodeName), c.unconfiguredHost(p.NodeName))
	h.Volumes = slices.Clone(h.Volumes)
	if p.State == nil {
		return &h
	}
	if p.Definition != nil && p.Definition.DerivedIDs {
		h.ID = int(p.State.Opts.NodeID)
	}
	running := &protocol.Host{Volumes: protocol.AttachedVolumes(p.State)}
	for i, v := range h.Volumes {
		if d := p.State.Device(uint32(v.Number)); d != nil && (d.Disk != nil || d.Info.IntentionalDiskless) {
			h.Volumes[i] = running.Volume(v.Number)
			h.Volumes[i].Minor = v.Minor
		}
	}
	return &h
}

// unconfiguredHost stands for a node that only the daemons still know. Unless known otherwise, it is assumed to have
// disks, and so perhaps newer data.
func (c *change) unconfiguredHost(name string) *protocol.Host {
	h := &protocol.Host{Name: name, ID: -1}
	for _, v := range c.Lead.Own().Volumes {
		h.Volumes = append(h.Volumes, protocol.Volume{Number: v.Number, Minor: v.Minor, Disk: "(not known)"})
	}
	return h
}

// namedHost returns what the command line asks for a machine.
func (c *change) namedHost(p *nodeset.Node) (*protocol.Host, error) {
	model := &c.Lead.Definition.Hosts[0]
	if len(model.Volumes) != 1 {
		return nil, fmt.Errorf("%s has %d volumes, and the command line can name only one disk for each node.\nMake the change in %s by hand, one node at a time, and run 'urbdadm apply %[1]s' after each",
			c.Resource, len(model.Volumes), c.Lead.File)
	}
	now := c.targets[p.NodeName].now
	h := *cmp.Or(now, &protocol.Host{Name: p.NodeName, ID: -1, Volumes: model.Volumes})
	v := h.Volume(model.Volumes[0].Number)
	if now == nil || p.Named.Disk == "" || p.Named.MetaDisk != "" {
		v.MetaDisk, v.IsIndexed = p.Named.MetaDisk, false
	}
	v.Disk = p.Named.Disk
	h.Volumes = []protocol.Volume{v}
	if now == nil || p.Own() == nil {
		return &h, c.assignIdentity(p, &h)
	}
	if named := p.Arg.Address; named.IsValid() && named != addressOf(h.Address) {
		return nil, fmt.Errorf("%s has the address %s, and --address is for new nodes. To change it, write it into %s and run 'urbdadm apply %s'", p.NodeName, h.Address.Addr, c.Lead.File, c.Resource)
	}
	return &h, nil
}

func addressOf(a config.Address) netip.Addr {
	addr, _ := netip.ParseAddr(a.Addr) // A host without an address of its own gets the zero value.
	return addr
}

// assignIdentity gives a joining machine a node-id, an address and a port, unless it has ones that fit.
func (c *change) assignIdentity(p *nodeset.Node, h *protocol.Host) error {
	if !provision.NodeName().MatchString(p.NodeName) {
		return fmt.Errorf("%s calls itself %q (uname -n): give it a plain host name", p.Arg.Host, p.NodeName)
	}
	if h.ID < 0 {
		h.ID = c.unusedID()
		if h.ID < 0 {
			return fmt.Errorf("%s has no node-id left for %s. Remove another node first", c.Resource, p.NodeName)
		}
	}
	model := c.Lead.Own().Address
	if model.IsZero() { // The addresses are in connection sections, and the editor says what to do.
		return nil
	}
	addr := p.Arg.Address
	if !addr.IsValid() && slices.Contains(p.Addresses, addressOf(h.Address)) {
		addr = addressOf(h.Address)
	}
	if !addr.IsValid() {
		r, err := p.Session.Call(protocol.Request{Step: protocol.StepAddress, Toward: addressOf(model)})
		if err != nil {
			return err
		}
		addr = r.Address
	}
	if !addr.IsGlobalUnicast() || !slices.Contains(p.Addresses, addr) || addr.Is4() != addressOf(model).Is4() {
		return fmt.Errorf("%s: %v is no address of its own that fits to %s of %s. Name the address for replication with --address %[1]s:ADDRESS", p.Arg.Name(), addr, model.Addr, c.Lead.NodeName)
	}
	h.Address = config.Address{Family: model.Family, Addr: addr.String(), Port: cmp.Or(c.spec.Port, h.Address.Port, model.Port)}
	return nil
}

// unusedID prefers an id above all that are in use, because a node that is gone may have had a lower one.
func (c *change) unusedID() int {
	var used uint32
	for _, p := range c.All {
		for _, h := range []*protocol.Host{c.targets[p.NodeName].now, c.targets[p.NodeName].wanted} {
			if h != nil && h.ID >= 0 {
				used |= 1 << h.ID
			}
		}
		if p.State != nil && p.IsKnown {
			for _, d := range p.State.Devices {
				used |= d.Facts.FormerPeers
			}
		}
	}
	lowest := -1
	for id := range md.MaxNodes {
		if w := c.Lead.Definition.Witness; w != nil && w.ID == id {
			continue
		}
		if used>>id == 0 {
			return id
		}
		if lowest < 0 && used&(1<<id) == 0 {
			lowest = id
		}
	}
	return lowest
}

// checkNewcomer refuses a joining machine on which something is in the way.
func (c *change) checkNewcomer(p *nodeset.Node) error {
	if p.Session == nil || !c.joins(p) {
		return nil
	}
	if p.State != nil && p.Own() == nil {
		return fmt.Errorf("%s: %s is up there, but is not in its configuration. Run 'urbdsetup down %[2]s' there first", p.NodeName, c.Resource)
	}
	hasWantedFile := c.byFile() && string(p.Text) == string(c.Lead.Text) // The user has copied the edited file.
	if p.State != nil || p.Definition != nil && !hasWantedFile {
		return fmt.Errorf("%s has a resource %s of its own, or one that is left from the time when it was a node. If that is not needed, run 'urbdadm destroy %[2]s' there first", p.NodeName, c.Resource)
	}
	h := c.targets[p.NodeName].wanted
	for _, v := range h.Volumes {
		if slices.Contains(p.Minors, v.Minor) {
			return fmt.Errorf("%s: the minor %d is taken. Free it, or write the node into %s by hand with another minor, and run 'urbdadm apply %s'", p.NodeName, v.Minor, c.Lead.File, c.Resource)
		}
	}
	if h.Address.IsZero() {
		return nil
	}
	r, err := p.Session.Call(protocol.Request{Step: protocol.StepPorts, Port: h.Address.Port})
	if err == nil && slices.Contains(r.Ports, h.Address.Port) {
		return fmt.Errorf("%s: the TCP port %d is taken. Free it, or name another one for this node with --port, or in the file", p.NodeName, h.Address.Port)
	}
	return err
}
