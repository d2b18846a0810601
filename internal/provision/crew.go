package provision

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

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/remote"
)

// recordPromise is the promise of a volume that has a record.
const recordPromise = "urbd"

// participant is a machine that apply or destroy has to do with.
type participant struct {
	name  string // As the configuration has it, or else uname.
	named *Node  // It is nil unless the command line names the machine.
	// isKnown says that a node of the resource has this machine in its file or as a peer.
	isKnown bool

	session *session // It is nil if the machine was not reached. The inspection is empty then.
	inspection
}

// crew is the machines of a resource that exists, and those that are to join it.
type crew struct {
	resource string
	all      []*participant
	lead     *participant // Its file was read first. That is this machine if it has the resource.
	stderr   io.Writer

	absent []string // These hosts are not contacted.
}

func (p *participant) do(s step, q changeRequest) (*changeReply, error) {
	r, err := p.session.ask(request{Step: s, Change: &q})
	if err != nil {
		return nil, err
	}
	return r.Change, nil
}

func (p *participant) inspect(resource string) error {
	q := changeRequest{Resource: resource}
	if p.named != nil {
		q.Volume = volume{Disk: p.named.Disk, MetaDisk: p.named.MetaDisk}
	}
	r, err := p.do(stepInspect, q)
	if err == nil {
		p.inspection = *r.Inspection
	}
	return err
}

// own returns what the machine's file says of the machine itself, or nil.
func (p *participant) own() *host { return p.Definition.host(p.name) }

// peerNames returns the peers that the machine's daemon has, without a witness.
func (p *participant) peerNames(fits func(*control.Connection) bool) (names []string) {
	if p.State != nil {
		for i := range p.State.Connections {
			if c := &p.State.Connections[i]; c.Net.Witness == "" && fits(c) {
				names = append(names, c.Net.Name)
			}
		}
	}
	return names
}

func anyConnection(*control.Connection) bool { return true }
func isConnected(c *control.Connection) bool { return c.Info.State == genl.Connected }

// known returns the nodes that the machine's file or daemon has.
func (p *participant) known() []string {
	names := p.peerNames(anyConnection)
	if p.Definition != nil {
		for _, h := range p.Definition.Hosts {
			names = append(names, h.Name)
		}
	}
	return names
}

func hasName(names []string, name string) bool {
	return slices.ContainsFunc(names, func(n string) bool { return sameName(n, name) })
}

func (p *participant) isPrimary() bool {
	return p.State != nil && p.State.Info.Role == genl.RolePrimary
}

// find returns the machine of a name, or nil.
func (c *crew) find(name string) *participant {
	if i := slices.IndexFunc(c.all, func(p *participant) bool { return sameName(p.name, name) }); i >= 0 {
		return c.all[i]
	}
	return nil
}

func (c *crew) reached() []*participant {
	return slices.DeleteFunc(slices.Clone(c.all), func(p *participant) bool { return p.session == nil })
}

func (c *crew) close() {
	for _, p := range c.reached() {
		_ = p.session.Close() // Every step has had its answer.
	}
}

// contact starts the agent of a machine, and inspects it. named may be nil.
func (c *crew) contact(sshHost string, named *Node) (p *participant, err error) {
	p = &participant{named: named}
	if p.session, err = openSession(&Node{Host: sshHost}, c.stderr); err != nil {
		return nil, err
	}
	if err := p.inspect(c.resource); err != nil {
		_ = p.session.Close() // err says more.
		return nil, err
	}
	p.name = p.Name
	return p, nil
}

// gather contacts the nodes of the command line, and all nodes that the resource has by the word of any of its nodes. It
// does so one after the other, because ssh may ask for a password.
func (c *crew) gather(nodes []*Node) error {
	for _, n := range nodes {
		p, err := c.contact(n.Host, n)
		if err != nil {
			return err
		}
		twin := c.find(p.name)
		if c.all = append(c.all, p); twin != nil {
			return fmt.Errorf("%s and %s both call themselves %s (uname -n): name different machines, or give one another name with hostnamectl", twin.named.Host, n.Host, p.name)
		}
	}
	if err := c.findLead(); err != nil {
		return err
	}
	for members := []*participant{c.lead}; len(members) > 0 && !c.leadIsFormerNode(); members = members[1:] {
		for _, name := range members[0].known() {
			p, isNew, err := c.reach(name, members[0].Definition.host(name))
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

func (c *crew) findLead() error {
	here, err := os.Hostname()
	if err != nil {
		return err
	}
	if c.find(here) == nil && !remote.HasRelay() && (os.Geteuid() == 0 || len(c.all) == 0) {
		p, err := c.contact(here, nil)
		switch {
		case err != nil:
			return err
		case p.Definition != nil && p.own() == nil && len(c.all) == 0:
			_ = p.session.Close() // It has answered.
			return fmt.Errorf("%s does not name this machine, %s. Run the command on a node that the file of %s names", p.File, here, c.resource)
		case p.own() == nil:
			_ = p.session.Close() // It has answered.
		default:
			c.all = append(c.all, p)
		}
	}
	for _, p := range c.all {
		if p.own() != nil && (c.lead == nil || p.session.IsLocal) {
			c.lead = p
		}
	}
	switch {
	case c.lead == nil && len(c.all) > 0:
		return fmt.Errorf("none of these nodes has a resource %s. Name at least one that has it; 'urbdadm init' makes a new resource", c.resource)
	case c.lead == nil:
		return fmt.Errorf("the resource %s is not configured here. Run the command on one of its nodes; 'urbdadm sh-resources' lists the names", c.resource)
	}
	return nil
}

// isKnownAs reports whether a name stands for an address. It only spares a second attempt at a machine that ssh has not
// reached, so it takes what the file of hosts or a prompt name server says, and does not wait for a silent one.
func isKnownAs(address, name string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	resolved, _ := net.DefaultResolver.LookupHost(ctx, name)
	return slices.Contains(resolved, address)
}

// reach returns the machine that the resource has under a name, and whether this is the first question for it. It tries
// the name and then the address of h, which may be nil. Another machine may have got either of them.
func (c *crew) reach(name string, h *host) (p *participant, isNew bool, err error) {
	if p = c.find(name); p != nil {
		isNew, p.name, p.isKnown = !p.isKnown, name, true
		return p, isNew, nil
	}
	p = &participant{}
	ways := []string{name}
	if h != nil && h.Address.Addr != name {
		ways = append(ways, h.Address.Addr)
	}
	for _, way := range ways {
		if !sshHost().MatchString(way) || hasName(c.absent, name) || way != name && isKnownAs(way, name) {
			continue
		}
		found, err := c.contact(way, nil)
		if err != nil && !errors.Is(err, remote.ErrNoSSH) && way == name {
			return nil, false, err
		}
		if err == nil && sameName(name, found.Name) {
			p = found
			break
		}
		if err == nil {
			_ = found.session.Close() // It has answered.
		}
	}
	p.name, p.isKnown = name, true
	c.all = append(c.all, p)
	return p, true, nil
}

// leadIsFormerNode reports whether the lead was removed while it was away. Its file then names nodes that have gone on
// without it, and is no reason to change them.
func (c *crew) leadIsFormerNode() bool {
	return slices.ContainsFunc(c.all, func(p *participant) bool {
		theirs := p.known()
		isTheirs := func(name string) bool { return hasName(theirs, name) }
		return p.own() != nil && hasName(c.lead.known(), p.name) && !isTheirs(c.lead.name) && !slices.ContainsFunc(c.lead.peerNames(isConnected), isTheirs)
	})
}

// lock keeps other runs out, and then inspects the machines again. All runs lock in the same order.
func (c *crew) lock() error {
	byName := func(a, b *participant) int { return cmp.Compare(strings.ToLower(a.Name), strings.ToLower(b.Name)) }
	for _, p := range slices.SortedFunc(slices.Values(c.reached()), byName) {
		if _, err := p.do(stepLock, changeRequest{}); err != nil {
			return err
		}
	}
	for _, p := range c.reached() {
		if err := p.inspect(c.resource); err != nil {
			return err
		}
	}
	for _, p := range c.reached() {
		isStranger := func(name string) bool { return c.find(name) == nil }
		if c.lead.own() == nil || p.isKnown && !c.leadIsFormerNode() && slices.ContainsFunc(p.known(), isStranger) {
			return fmt.Errorf("another run has just changed the nodes of %s. Repeat the command", c.resource)
		}
	}
	return nil
}

// refresh asks the daemons for their states again.
func (c *crew) refresh(all []*participant) error {
	for _, p := range all {
		r, err := p.do(stepState, changeRequest{})
		if err != nil {
			return err
		}
		p.State = r.State
	}
	return nil
}

// hasGoodDisk reports whether the machine's disk of a volume is UpToDate.
func (p *participant) hasGoodDisk(number int) bool {
	return slices.ContainsFunc(p.devices(), func(d control.Device) bool { return int(d.Volume) == number && d.Info.DiskState == genl.UpToDate })
}
