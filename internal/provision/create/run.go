package create

import (
	"errors"
	"fmt"
	"io"
	"net/netip"

	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/protocol"
)

// This file is the sequence of "urbdadm init": survey all nodes through their agents, make and show the plan, and carry
// it out. A member is a node with the results of its survey.

// Run sets up the resource of spec. The error says whether anything was changed.
func Run(spec *provision.Spec, mode provision.Mode, std provision.Streams) error {
	var sessions []*protocol.Session
	defer func() {
		for _, s := range sessions {
			_ = s.Close() // Every step has had its answer.
		}
	}()
	join := func(n *provision.Node) (*member, error) {
		s, err := protocol.Open(n.Host, std.Err)
		if err != nil {
			return nil, err
		}
		sessions = append(sessions, s)
		r, err := s.Call(protocol.Request{Step: protocol.StepSurvey, Resource: spec.Resource, Disk: n.Disk, MetaDisk: n.MetaDisk, Slots: spec.Slots()})
		if err != nil {
			return nil, err
		}
		if s.IsLocal { // SSH_CONNECTION is that of the administrator's own login.
			r.Survey.Address = netip.Addr{}
		}
		return &member{node: n, Survey: r.Survey, ask: s.Call, isLocal: s.IsLocal}, nil
	}
	members, err := surveyAll(spec, join)
	if err != nil {
		return provision.Unchanged(err)
	}
	var start *backupRestore
	if spec.From != nil {
		if start, err = openBackup(spec, members, std.Err); err != nil {
			return provision.Unchanged(err)
		}
		defer start.from.Close() // Until then the backup is held against pruning.
	}
	p, err := makePlan(spec, members, start)
	if err != nil {
		return provision.Unchanged(err)
	}
	if start != nil {
		p.prepareRestore(std.Err)
	}
	refusal := errors.Join(p.checkDisks(), p.checkZeroes(), p.checkConfig())
	if mode == provision.Print {
		if refusal != nil {
			fmt.Fprintf(std.Err, "Without --print, this would be refused:\n%v.\n", refusal)
		}
		_, err := io.WriteString(std.Out, p.configText())
		return err
	}
	if refusal == nil {
		refusal = p.checkWitness()
	}
	if refusal != nil {
		return provision.Unchanged(refusal)
	}
	p.show(std.Out)
	if mode == provision.PlanOnly {
		return nil
	}
	if mode == provision.Ask && !provision.Confirmed(std) {
		return provision.Unchanged(errors.New("the plan was not confirmed. Answer 'yes', or add --yes in a script"))
	}
	if err := p.verifyBackup(); err != nil {
		return provision.Unchanged(err)
	}
	if err := p.carryOut(std); err != nil {
		return fmt.Errorf("%w\n%s is not complete yet. Remove the cause and repeat the same command: it goes on where it stopped", err, spec.Resource)
	}
	p.spreadNotifySettings(std)
	return nil
}

// surveyAll joins one node after the other, because ssh may ask for a password. Each disk of a node has a session of its own.
func surveyAll(spec *provision.Spec, join func(*provision.Node) (*member, error)) (members []*member, _ error) {
	for _, n := range spec.Nodes {
		switch {
		case n.Keep && n.Overwrite && n.MetaDisk == "":
			return nil, fmt.Errorf("%s is named by both --keep-data and --overwrite: leave one of them out", n.Host)
		case n.Keep && spec.From != nil:
			return nil, errors.New("--from overwrites all disks, so --keep-data cannot keep one: leave one of them out")
		case n.MetaDisk != "" && len(spec.ExtraVolumes) > 0:
			return nil, errors.New("--meta-disk takes the meta data of one volume, and this resource has several: leave it out")
		}
		m, err := join(n)
		if err != nil {
			return nil, err
		}
		for _, extraVolumes := range spec.ExtraVolumes {
			if same, lacksDisk := extraVolumes.Node(n.Host); lacksDisk == nil {
				same.Overwrite = n.Overwrite
				other, err := join(same)
				if err != nil {
					return nil, err
				}
				m.extraVolumes = append(m.extraVolumes, other)
			}
		}
		members = append(members, m)
	}
	return members, nil
}

// carryOut does each step on all nodes before the next one. So no disk is written before every
// node has accepted the configuration, and no data are copied before all nodes are connected.
func (p *plan) carryOut(std provision.Streams) error {
	out := std.Out
	fmt.Fprintln(out)
	for _, stage := range []struct {
		step protocol.Step
		done string
	}{{protocol.StepConfigure, "is configured"}, {protocol.StepStart, "is up"}, {protocol.StepConnect, "is connected"}} {
		if stage.step == protocol.StepStart {
			if err := p.prepareDisks(out); err != nil {
				return err
			}
		}
		for _, m := range p.members {
			q := p.request(stage.step, m)
			q.Config = p.configText()
			if _, err := m.ask(q); err != nil {
				return err
			}
			fmt.Fprintf(out, "%s %s.\n", m.Name, stage.done)
		}
	}
	if p.restore != nil {
		return p.finishRestore(std)
	}
	source := p.source()
	if source == nil {
		fmt.Fprintf(out, "\n%s is set up. 'urbdadm status %[1]s' shows its state.\n", p.spec.Resource)
		return nil
	}
	promoted, err := source.ask(protocol.Request{Step: protocol.StepPromote, Zeroes: p.skipsResync()})
	if err != nil {
		return err
	}
	device := fmt.Sprintf("/dev/drbd%d", p.minor)
	if promoted.Socket != "" {
		device = "the NBD socket " + promoted.Socket
	}
	fmt.Fprintf(out, "\n%s is set up. %s is Primary, and %s can be used there now.\n", p.spec.Resource, source.Name, device)
	if promoted.Socket != "" {
		fmt.Fprintf(out, "For a file system, make a block device of it: urbd nbd-device %s /dev/nbd0\n", promoted.Socket)
	}
	if source.node.Keep {
		fmt.Fprintf(out, "From now on use only that device, also in /etc/fstab. Writes to %s itself would not be replicated.\n", source.node.Disk)
	}
	p.showCopies(out)
	return nil
}

// showCopies says what is missing before the data are safe from the loss of the Primary.
func (p *plan) showCopies(out io.Writer) {
	if p.spec.Disks() == 1 {
		fmt.Fprintf(out, "It has the only copy. Add nodes with 'urbdadm apply %s HOST:DISK HOST:DISK HOST:none', which names all that it shall have.\n", p.spec.Resource)
	} else if !p.skipsResync() {
		fmt.Fprintf(out, "The data are safe from the loss of that node when the first copy has ended: 'urbdadm wait-sync %s' waits for that.\n", p.spec.Resource)
	}
}

// checkConfig has each node say whether it could bring the resource up.
func (p *plan) checkConfig() error {
	for _, m := range p.members {
		if _, err := m.ask(protocol.Request{Step: protocol.StepValidate, Change: &protocol.ChangeRequest{Text: []byte(p.configText())}}); err != nil {
			return err
		}
	}
	return nil
}

func (p *plan) request(s protocol.Step, m *member) protocol.Request {
	q := protocol.Request{Step: s, Stamp: p.stamp(m.Name), Need: uint64(p.stored.Size), Checksums: p.checksumsOf(m), Zeroes: p.zeroes(m), Spare: p.spareRoomOf(m)}
	if q.Zeroes {
		q.Stamp = p.zeroStamp(m.Name)
	} else if p.prepared(m) {
		q.Stamp = m.MetaDevice().Stamp
	}
	return q
}

func (p *plan) spreadNotifySettings(std provision.Streams) {
	var all []provision.NotifyHost
	for _, m := range p.members {
		all = append(all, provision.NotifyHost{Host: m.node.Host, HasMessages: m.HasMessages, Stays: true})
	}
	provision.DistributeNotifySettings(all, std.Out, std.Err)
}
