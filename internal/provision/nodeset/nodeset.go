package nodeset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/internal/remote"
)

// Set is the machines of a resource that exists, and those that are to join it.
type Set struct {
	Resource string
	All      []*Node
	Lead     *Node // The machine whose file was read first: this one, if it has the resource.
	Stderr   io.Writer

	Absent []string // These hosts are not contacted.
}

// Find returns the machine of a name, or nil.
func (c *Set) Find(name string) *Node {
	if i := slices.IndexFunc(c.All, func(p *Node) bool { return protocol.SameName(p.NodeName, name) }); i >= 0 {
		return c.All[i]
	}
	return nil
}

func (c *Set) Reached() []*Node {
	return slices.DeleteFunc(slices.Clone(c.All), func(p *Node) bool { return p.Session == nil })
}

func (c *Set) Close() {
	for _, p := range c.Reached() {
		_ = p.Session.Close() // Every step has had its answer.
	}
}

// contact starts the agent of a machine, and inspects it. named may be nil.
func (c *Set) contact(sshHost string, named *provision.Node) (p *Node, err error) {
	p = &Node{Arg: named}
	if p.Session, err = protocol.Open(sshHost, c.Stderr); err != nil {
		return nil, err
	}
	if err := p.inspect(c.Resource); err != nil {
		_ = p.Session.Close() // err says more.
		return nil, err
	}
	p.NodeName = p.Name
	return p, nil
}

// Discover contacts the nodes of the command line, and every node that any node of the resource knows. It does so one
// after the other, because ssh may ask for a password.
func (c *Set) Discover(nodes []*provision.Node) error {
	for _, n := range nodes {
		p, err := c.contact(n.Host, n)
		if err != nil {
			return err
		}
		twin := c.Find(p.NodeName)
		c.All = append(c.All, p)
		if twin != nil {
			return fmt.Errorf("%s and %s both call themselves %s (uname -n): name different machines, or give one another name with hostnamectl", twin.Arg.Host, n.Host, p.NodeName)
		}
	}
	if err := c.FindLead(); err != nil {
		return err
	}
	for members := []*Node{c.Lead}; len(members) > 0 && !c.LeadIsFormerNode(); members = members[1:] {
		for _, name := range members[0].KnownNodes() {
			p, isNew, err := c.reach(name, members[0].Definition.Host(name))
			if err != nil {
				return err
			}
			if isNew {
				members = append(members, p)
			}
		}
	}
	return nil
}

// FindLead sets Lead to this machine if it has the resource, and otherwise to a contacted machine that has it.
func (c *Set) FindLead() error {
	here, err := os.Hostname()
	if err != nil {
		return err
	}
	if c.Find(here) == nil && !remote.HasRelay() && (os.Geteuid() == 0 || len(c.All) == 0) {
		p, err := c.contact(here, nil)
		switch {
		case err != nil:
			return err
		case p.Definition != nil && p.Own() == nil && len(c.All) == 0:
			_ = p.Session.Close() // It has answered.
			return fmt.Errorf("%s does not name this machine, %s. Run the command on a node that the file of %s names", p.File, here, c.Resource)
		case p.Own() == nil:
			_ = p.Session.Close() // It has answered.
		default:
			c.All = append(c.All, p)
		}
	}
	for _, p := range c.All {
		if p.Own() != nil && (c.Lead == nil || p.Session.IsLocal) {
			c.Lead = p
		}
	}
	switch {
	case c.Lead == nil && len(c.All) > 0:
		return fmt.Errorf("none of these nodes has a resource %s. Name at least one that has it; 'urbdadm init' makes a new resource", c.Resource)
	case c.Lead == nil:
		return fmt.Errorf("the resource %s is not configured here. Run the command on one of its nodes; 'urbdadm sh-resources' lists the names", c.Resource)
	}
	return nil
}

// isKnownAs reports whether a name resolves to an address. It only saves a second attempt at a machine that ssh has not
// reached, so it uses a short timeout, and does not wait for a slow name server.
func isKnownAs(address, name string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	resolved, _ := net.DefaultResolver.LookupHost(ctx, name)
	return slices.Contains(resolved, address)
}

// reach returns the machine that the resource knows under a name. isNew is true the first time that it is found so.
// reach tries the name and then the address of h, which may be nil, and allows for either having passed to another
// machine.
func (c *Set) reach(name string, h *protocol.Host) (p *Node, isNew bool, err error) {
	if p = c.Find(name); p != nil {
		isNew, p.NodeName, p.IsKnown = !p.IsKnown, name, true
		return p, isNew, nil
	}
	p = &Node{}
	ways := []string{name}
	if h != nil && h.Address.Addr != name {
		ways = append(ways, h.Address.Addr)
	}
	for _, way := range ways {
		if !provision.SSHHost().MatchString(way) || protocol.HasName(c.Absent, name) || way != name && isKnownAs(way, name) {
			continue
		}
		found, err := c.contact(way, nil)
		if err != nil && !errors.Is(err, remote.ErrNoSSH) && way == name {
			return nil, false, err
		}
		if err == nil && protocol.SameName(name, found.Name) {
			p = found
			break
		}
		if err == nil {
			_ = found.Session.Close() // It has answered.
		}
	}
	p.NodeName, p.IsKnown = name, true
	c.All = append(c.All, p)
	return p, true, nil
}

// LeadIsFormerNode reports whether the lead was removed while it was away. Its file then names nodes that have gone on
// without it, and is no reason to change them.
func (c *Set) LeadIsFormerNode() bool {
	return slices.ContainsFunc(c.All, func(p *Node) bool {
		theirs := p.KnownNodes()
		isTheirs := func(name string) bool { return protocol.HasName(theirs, name) }
		return p.Own() != nil && protocol.HasName(c.Lead.KnownNodes(), p.NodeName) && !isTheirs(c.Lead.NodeName) && !slices.ContainsFunc(c.Lead.PeerNames(IsConnected), isTheirs)
	})
}

// Lock keeps other runs out, and then inspects the machines again. All runs lock in the same order.
func (c *Set) Lock() error {
	byName := func(a, b *Node) int { return cmp.Compare(strings.ToLower(a.Name), strings.ToLower(b.Name)) }
	for _, p := range slices.SortedFunc(slices.Values(c.Reached()), byName) {
		if _, err := p.Do(protocol.StepLock, protocol.ChangeRequest{}); err != nil {
			return err
		}
	}
	for _, p := range c.Reached() {
		if err := p.inspect(c.Resource); err != nil {
			return err
		}
	}
	for _, p := range c.Reached() {
		isUnknown := func(name string) bool { return c.Find(name) == nil }
		if c.Lead.Own() == nil || p.IsKnown && !c.LeadIsFormerNode() && slices.ContainsFunc(p.KnownNodes(), isUnknown) {
			return fmt.Errorf("another run has just changed the nodes of %s. Repeat the command", c.Resource)
		}
	}
	return nil
}

// Refresh asks the daemons for their states again.
func (c *Set) Refresh(all []*Node) error {
	for _, p := range all {
		r, err := p.Do(protocol.StepState, protocol.ChangeRequest{})
		if err != nil {
			return err
		}
		p.State = r.State
	}
	return nil
}
