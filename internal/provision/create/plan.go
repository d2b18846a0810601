package create

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/confedit"
	"github.com/urbd/urbd/internal/provision/protocol"
	"github.com/urbd/urbd/replication/unit"
)

// This file makes and prints the plan of "urbdadm init" from the surveys, the facts that each node's agent has
// reported. It chooses the addresses, the port, the minor, and the source, which is the node whose data the others get.
// A repeated command has to make the same choices, and recognises the meta data of its earlier run by their stamp, a
// device UUID derived from the resource's secret.

const firstMinor = 1

// member is a node with what its survey has found.
type member struct {
	node *provision.Node
	*protocol.Survey
	address      netip.Addr // for replication
	ask          func(protocol.Request) (*protocol.Reply, error)
	isLocal      bool      // The command runs on this node.
	extraVolumes []*member // The same node with the disk of each further volume.
}

// plan is what a run will do.
type plan struct {
	spec    *provision.Spec
	members []*member
	choices
	witness *confedit.Witness // It is nil for none.

	// The rest is for "init --from".
	restore      *backupRestore
	stored       model.Volume // The volume of the backup that the disks of members get.
	maxSector    uint32       // The largest sector on which its data can be used, or 0.
	extraVolumes []*plan      // There is one for each further volume, with members of its own.
}

// parts returns a plan for each volume.
func (p *plan) parts() []*plan { return append([]*plan{p}, p.extraVolumes...) }

// makePlan picks the addresses and choices. checkDisks checks the disks later. restore may be nil.
func makePlan(spec *provision.Spec, members []*member, start *backupRestore) (*plan, error) {
	p := &plan{spec: spec, members: members, restore: start}
	if start != nil {
		p.stored = start.backup.Volumes[0]
	}
	for i := range spec.ExtraVolumes {
		part := &plan{spec: spec, restore: start, stored: start.backup.Volumes[i+1]}
		for _, m := range members {
			if m.Disk != nil {
				part.members = append(part.members, m.extraVolumes[i])
			}
		}
		p.extraVolumes = append(p.extraVolumes, part)
	}
	for i, m := range members {
		if !provision.NodeName().MatchString(m.Name) {
			return nil, fmt.Errorf("%s calls itself %q (uname -n): give it a plain host name", m.node.Host, m.Name)
		}
		if at := slices.IndexFunc(members[:i], func(o *member) bool { return strings.EqualFold(o.Name, m.Name) }); at >= 0 {
			return nil, fmt.Errorf("%s and %s both call themselves %s (uname -n): name different machines, or give one another name with hostnamectl", members[at].node.Host, m.node.Host, m.Name)
		}
	}
	if err := p.findAddresses(); err != nil {
		return nil, err
	}
	if w := spec.Witness; w != nil && w.Address != "" {
		if len(members) != 2 {
			return nil, provision.ErrNoPair
		}
		p.planWitness()
	}
	if err := p.choose(); err != nil {
		return nil, err
	}
	for i, part := range p.extraVolumes {
		part.choices = choices{secret: fmt.Sprint(p.secret, "/", part.stored.Number), minor: p.minor + 1 + i} // The secret only makes the stamps.
	}
	return p, nil
}

// findAddresses takes for each node the address that was named, or the one that ssh has used.
// The node on which init runs takes the one from which it reaches another node.
func (p *plan) findAddresses() error {
	var known netip.Addr
	for _, m := range p.members {
		m.address = cmp.Or(m.node.Address, m.Address)
		known = cmp.Or(known, m.address)
	}
	if m := p.members[0]; len(p.members) == 1 && !known.IsValid() { // No other node shows the way. The plan names the address.
		if i := slices.IndexFunc(m.Addresses, netip.Addr.IsGlobalUnicast); i >= 0 {
			m.address = m.Addresses[i]
		}
	}
	for i, m := range p.members {
		if !m.address.IsValid() && known.IsValid() {
			r, err := m.ask(protocol.Request{Step: protocol.StepAddress, Toward: known})
			if err != nil {
				return err
			}
			m.address = r.Address
		}
		problem := ""
		switch {
		case !m.address.IsGlobalUnicast():
			problem = "cannot be reached by other machines"
		case !slices.Contains(m.Addresses, m.address):
			problem = "is not one of its own"
		case m.address.Is4() != p.members[0].address.Is4():
			problem = "is not of the same IP version as that of " + p.members[0].Name
		case slices.ContainsFunc(p.members[:i], func(o *member) bool { return o.address == m.address }):
			problem = "is that of another node, too"
		default:
			continue
		}
		return fmt.Errorf("%s: the address %v %s. Name the address for replication with --address %s:ADDRESS", m.node.Host, m.address, problem, m.node.Name())
	}
	return nil
}

// choose takes secret, port and minor from an earlier run, or picks new ones.
func (p *plan) choose() error {
	earlier := slices.IndexFunc(p.members, func(m *member) bool { return m.Existing != "" })
	if earlier < 0 {
		p.choices = choices{secret: rand.Text(), port: p.spec.Port, minor: p.spec.Minor}
	} else {
		p.choices, _ = choicesIn(p.members[earlier].Existing)
		p.port = cmp.Or(p.spec.Port, p.port)
		if p.spec.Minor >= 0 {
			p.minor = p.spec.Minor
		}
	}
	for _, m := range p.members {
		if m.Existing != "" && m.Existing != p.configText() {
			return fmt.Errorf("%s: %s exists already, and is not what this command would write.\n"+
				"To finish an earlier init, repeat it with the same nodes, disks and options. For another resource, choose another name.\n"+
				"To change %s, run 'urbdadm apply %[3]s' with the nodes and disks that it shall have", m.node.Host, m.File, p.spec.Resource)
		}
	}
	var minors, ports []int
	for _, m := range p.members {
		if m.Existing != "" {
			continue // The resource itself may have the port and the minor.
		}
		r, err := m.ask(protocol.Request{Step: protocol.StepPorts, Port: cmp.Or(p.port, protocol.FirstPort)})
		if err != nil {
			return err
		}
		if p.port != 0 && slices.Contains(r.Ports, p.port) {
			return fmt.Errorf("%s: the TCP port %d is taken. Free it, or name another one with --port", m.node.Host, p.port)
		}
		for _, minor := range m.Minors {
			for i := range p.parts() { // The volumes get minors that follow each other.
				if p.minor >= 0 && p.minor+i == minor {
					return fmt.Errorf("%s: the minor %d is taken. Free it, or name another one with --minor", m.node.Host, minor)
				}
				minors = append(minors, minor-i)
			}
		}
		ports = append(ports, r.Ports...)
	}
	if p.minor < 0 {
		p.minor = firstFree(firstMinor, minors)
	}
	if p.port == 0 {
		p.port = firstFree(protocol.FirstPort, ports)
		if p.port >= protocol.FirstPort+protocol.PortsTried {
			return fmt.Errorf("no TCP port from %d on was found that is free on all nodes: name one with --port", protocol.FirstPort)
		}
	}
	return nil
}

func firstFree(from int, taken []int) int {
	for slices.Contains(taken, from) {
		from++
	}
	return from
}

// prepared reports whether an earlier run has made the meta data of m.
func (p *plan) prepared(m *member) bool {
	return m.Disk != nil && (m.MetaDevice().Stamp == p.stamp(m.Name) || m.MetaDevice().Stamp == p.zeroStamp(m.Name))
}

// inUse reports whether the disk of m has data of this resource.
func (p *plan) inUse(m *member) bool { return p.prepared(m) && m.MetaDevice().MetaUsed }

// source returns the node whose data all others get, or nil if the resource has data already.
func (p *plan) source() (first *member) {
	if slices.ContainsFunc(p.members, p.inUse) {
		return nil
	}
	for _, m := range p.members {
		isBetter := first == nil || p.endsAsZeroes(m) && (!p.endsAsZeroes(first) || p.restore != nil && m.isLocal)
		if m.node.Keep || m.Disk != nil && isBetter {
			first = m
		}
	}
	return first
}

// show prints the plan for a person.
func (p *plan) show(w io.Writer) {
	fmt.Fprintf(w, "Plan for the resource %s: a volume of %s, /dev/drbd%d on each node, TCP port %d.\n", p.spec.Resource, prose.Size(p.volumeSize()), p.minor, p.port)
	for _, part := range p.extraVolumes {
		fmt.Fprintf(w, "Volume %d has %s, and is /dev/drbd%d.\n", part.stored.Number, prose.Size(part.volumeSize()), part.minor)
	}
	for _, m := range p.members {
		fmt.Fprintf(w, "\n%s (%v)\n", m.Name, m.address)
		for _, step := range p.stepsOf(m) {
			fmt.Fprintf(w, "  %s\n", step)
		}
	}
	fmt.Fprintln(w)
	switch source := p.source(); {
	case source == nil:
		fmt.Fprintln(w, "The resource has data already. No node is promoted.")
	case p.skipsResync() || len(p.members) == 1:
		fmt.Fprintf(w, "%s becomes Primary.\n", source.Name)
	default:
		fmt.Fprintf(w, "%s becomes Primary, and its disk is copied to the other disks.\n", source.Name)
	}
	p.showZeroes(w)
	switch {
	case len(p.members) == 1:
		fmt.Fprintln(w, "One node has no second copy. 'urbdadm apply' adds nodes later, while the volume is in use.")
	case p.witness != nil:
		fmt.Fprintf(w, "The witness at %s is the third vote, and gets no data. After a failure, writes go on only where 2 of the 3 reach each other.\n", p.witness.Address)
	case len(p.members) == 2:
		fmt.Fprintln(w, "Two nodes have no quorum, so a node becomes Primary only by 'urbdadm primary'.")
		fmt.Fprintln(w, "A witness is recommended, so that either node can take over by itself. Run 'urbd witness' on any third machine, also a far one, and add --witness HOST --token TOKEN.")
	default:
		fmt.Fprintf(w, "After a failure, writes go on only where %d of the %d nodes reach each other.\n", len(p.members)/2+1, len(p.members))
	}
	if p.restore != nil {
		p.showRestore(w)
	}
}

// diskSteps says what becomes of the disks of one volume.
func (p *plan) diskSteps(m *member) (steps []string) {
	add := func(format string, args ...any) { steps = append(steps, fmt.Sprintf(format, args...)) }
	switch n := m.node; {
	case m.Disk == nil:
		add("It has no disk: it votes for quorum, and can use the volume over the network.")
	case p.inUse(m):
		add("%s (%s) is part of the resource already.", n.Disk, prose.Size(m.Disk.Size))
	case n.Keep && m.Disk.Content == "":
		add("%s (%s) looks empty. What it holds stays, except where the meta data go.", n.Disk, prose.Size(m.Disk.Size))
	case n.Keep:
		add("%s (%s) holds %s, which stay.", n.Disk, prose.Size(m.Disk.Size), m.Disk.Content)
	case m.Disk.Content != "":
		add("%s (%s) holds %s, which WILL BE DESTROYED.", n.Disk, prose.Size(m.Disk.Size), m.Disk.Content)
	default:
		add("%s (%s) looks empty, and will be overwritten.", n.Disk, prose.Size(m.Disk.Size))
	}
	if m.MetaDisk != nil && m.MetaDisk.Content != "" && !p.prepared(m) {
		add("%s holds %s, which WILL BE DESTROYED.", m.node.MetaDisk, m.MetaDisk.Content)
	}
	return steps
}

// metaSteps says which meta data the disk of one volume gets.
func (p *plan) metaSteps(m *member) (steps []string) {
	if m.Disk == nil || p.prepared(m) {
		return nil
	}
	if p.zeroes(m) {
		steps = append(steps, fmt.Sprintf("Fill %s with zeroes.", m.node.Disk))
	}
	steps = append(steps, fmt.Sprintf("Make meta data with %d bitmap slots on %s.", p.spec.Slots(), cmp.Or(m.node.MetaDisk, "the end of "+m.node.Disk)))
	if bit := p.shapeAt(m.Disk.Size).BytesPerBit; m.MetaDisk == nil && bit > unit.BlockSize {
		steps = append(steps, fmt.Sprintf("Their bitmap gets one bit for each %d KiB, so that the backup fits.", bit>>10))
	}
	return append(steps, p.spec.DescribeChecksums(m.node.Disk, p.checksumsOf(m), p.shapeAt(m.Disk.Size)))
}

func (p *plan) stepsOf(m *member) (steps []string) {
	add := func(format string, args ...any) { steps = append(steps, fmt.Sprintf(format, args...)) }
	steps, metaSteps := p.diskSteps(m), p.metaSteps(m)
	for i, same := range m.extraVolumes {
		steps, metaSteps = append(steps, p.extraVolumes[i].diskSteps(same)...), append(metaSteps, p.extraVolumes[i].metaSteps(same)...)
	}
	if m.Existing == "" {
		add("Write %s.", m.File)
	}
	if m.Include != "" {
		add("Add to %s: %s", m.Main, m.Include)
	}
	steps = append(steps, metaSteps...)
	switch {
	case m.Systemd:
		add("Enable and start the units urbd and urbd@%s, and the timer of the monthly scrub.", p.spec.Resource)
	case m.Running:
		add("Bring the resource up. Without the units of urbd for systemd, nothing does that at the next boot.")
	default:
		add("Start urbd, with its log in %s, and bring the resource up. Without the units of urbd for systemd, nothing does that at the next boot.", protocol.DaemonLog)
	}
	for _, text := range m.Warnings {
		add("Warning: %s", text)
	}
	return steps
}

// checksumsOf returns the checksums to request for the disk of a node.
func (p *plan) checksumsOf(m *member) *protocol.ChecksumRequest {
	w := p.spec.ChecksumRequestFor(m.Disk, m.MetaDisk, max(uint64(p.stored.Size), p.keptBytes()))
	if w == nil {
		return nil
	}
	w.KeepsData = m.node.Keep
	for _, o := range p.spec.Options {
		if o.Option.Name != "size" {
			continue
		}
		if sectors, err := o.Option.Number(o.Value); err == nil && uint64(sectors)<<9 <= p.usable(m) {
			w.Needs = max(w.Needs, uint64(sectors)<<9)
		}
	}
	return w
}
