package provision

import (
	"errors"
	"fmt"
	"io"
	"net/netip"

	"github.com/urbd/urbd/internal/cli/terminal"
)

// Mode says how far Run goes.
type Mode uint8

const (
	Ask      Mode = iota // shows the plan, asks, and carries it out
	Yes                  // the same without the question
	PlanOnly             // shows the plan
	Print                // prints the configuration
)

// Streams are the standard streams of the command.
type Streams struct {
	In       io.Reader
	Out, Err io.Writer
}

// Run sets up the resource of spec. The error says whether anything was changed.
func Run(spec *Spec, mode Mode, std Streams) error {
	var sessions []*session
	defer func() {
		for _, s := range sessions {
			_ = s.Close() // Every step has had its answer.
		}
	}()
	var members []*member
	for _, n := range spec.Nodes { // One after the other, because ssh may ask for a password.
		if n.Keep && n.Overwrite && n.MetaDisk == "" {
			return unchanged(fmt.Errorf("%s is named by both --keep-data and --overwrite: leave one of them out", n.Host))
		}
		s, err := openSession(n, std.Err)
		if err != nil {
			return unchanged(err)
		}
		sessions = append(sessions, s)
		r, err := s.ask(request{Step: stepSurvey, Resource: spec.Resource, Disk: n.Disk, MetaDisk: n.MetaDisk, Slots: spec.slots()})
		if err != nil {
			return unchanged(err)
		}
		if s.IsLocal { // SSH_CONNECTION is that of the administrator's own login.
			r.Survey.Address = netip.Addr{}
		}
		members = append(members, &member{node: n, survey: r.Survey, ask: s.ask})
	}
	p, err := makePlan(spec, members)
	if err != nil {
		return unchanged(err)
	}
	refusal := p.checkDisks()
	if mode == Print {
		if refusal != nil {
			fmt.Fprintf(std.Err, "Without --print, this would be refused:\n%v.\n", refusal)
		}
		_, err := io.WriteString(std.Out, p.configText())
		return err
	}
	if refusal != nil {
		return unchanged(refusal)
	}
	p.show(std.Out)
	if mode == PlanOnly {
		return nil
	}
	if mode == Ask && !confirmed(std) {
		return unchanged(errors.New("the plan was not confirmed. Answer 'yes', or add --yes in a script"))
	}
	if err := p.carryOut(std.Out); err != nil {
		return fmt.Errorf("%w\n%s is not complete yet. Remove the cause and repeat the same command: it goes on where it stopped", err, spec.Resource)
	}
	return nil
}

func unchanged(err error) error { return fmt.Errorf("%w.\nNothing was changed", err) }

func confirmed(std Streams) bool { return terminal.Confirmed(std.In, std.Out) }

// carryOut does each step on all nodes before the next one. So no disk is written before every
// node has accepted the configuration, and no data are copied before all nodes are connected.
func (p *plan) carryOut(out io.Writer) error {
	fmt.Fprintln(out)
	for _, stage := range []struct {
		step step
		done string
	}{{stepConfigure, "is configured"}, {stepStart, "is up"}, {stepConnect, "is connected"}} {
		for _, m := range p.members {
			if _, err := m.ask(request{Step: stage.step, Config: p.configText(), Stamp: p.stamp(m.Name)}); err != nil {
				return err
			}
			fmt.Fprintf(out, "%s %s.\n", m.Name, stage.done)
		}
	}
	source := p.source()
	if source == nil {
		fmt.Fprintf(out, "\n%s is set up. 'urbdadm status %[1]s' shows its state.\n", p.spec.Resource)
		return nil
	}
	promoted, err := source.ask(request{Step: stepPromote})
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
	fmt.Fprintf(out, "The data are safe from the loss of that node when the first copy has ended: 'urbdadm wait-sync %s' waits for that.\n", p.spec.Resource)
	return nil
}
