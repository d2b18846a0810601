package nodeset

import (
	"slices"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/provision"
	"github.com/urbd/urbd/internal/provision/protocol"
)

// Node is a machine that apply or destroy works with.
type Node struct {
	NodeName string          // As the configuration has it, or else uname.
	Arg      *provision.Node // It is nil unless the command line names the machine.
	// IsKnown says that a node of the resource has this machine in its file or as a peer.
	IsKnown bool

	Session *protocol.Session // It is nil if the machine was not reached. The inspection is empty then.
	protocol.Inspection
}

// Do asks the agent of the machine to perform a step of apply or destroy.
func (p *Node) Do(s protocol.Step, q protocol.ChangeRequest) (*protocol.ChangeReply, error) {
	r, err := p.Session.Call(protocol.Request{Step: s, Change: &q})
	if err != nil {
		return nil, err
	}
	return r.Change, nil
}

func (p *Node) inspect(resource string) error {
	q := protocol.ChangeRequest{Resource: resource}
	if p.Arg != nil {
		q.Volume = protocol.Volume{Disk: p.Arg.Disk, MetaDisk: p.Arg.MetaDisk}
	}
	r, err := p.Do(protocol.StepInspect, q)
	if err == nil {
		p.Inspection = *r.Inspection
	}
	return err
}

// Own returns what the machine's file says of the machine itself, or nil.
func (p *Node) Own() *protocol.Host { return p.Definition.Host(p.NodeName) }

// PeerNames returns the peers that the machine's daemon has, without a witness.
func (p *Node) PeerNames(fits func(*control.Connection) bool) (names []string) {
	if p.State != nil {
		for i := range p.State.Connections {
			if c := &p.State.Connections[i]; c.Net.Witness == "" && fits(c) {
				names = append(names, c.Net.Name)
			}
		}
	}
	return names
}

// AnyConnection is the filter for PeerNames that accepts every peer.
func AnyConnection(*control.Connection) bool { return true }

// IsConnected is the filter for PeerNames that accepts the connected peers.
func IsConnected(c *control.Connection) bool { return c.Info.State == genl.Connected }

// WitnessConnection returns the connection of the machine's daemon to a witness, or nil.
func (p *Node) WitnessConnection() *control.Connection { return protocol.WitnessConnection(p.State) }

// KnownNodes returns the nodes that the machine's file or daemon has.
func (p *Node) KnownNodes() []string {
	names := p.PeerNames(AnyConnection)
	if p.Definition != nil {
		for _, h := range p.Definition.Hosts {
			names = append(names, h.Name)
		}
	}
	return names
}

func (p *Node) IsPrimary() bool {
	return p.State != nil && p.State.Info.Role == genl.RolePrimary
}

// HasGoodDisk reports whether the machine's disk of a volume is UpToDate.
func (p *Node) HasGoodDisk(number int) bool {
	return slices.ContainsFunc(p.Devices(), func(d control.Device) bool { return int(d.Volume) == number && d.Info.DiskState == genl.UpToDate })
}

// MayHaveData reports whether the machine's disk of a volume is attached, or may be attached when the resource comes up.
func (p *Node) MayHaveData(number uint32) bool {
	if p.State == nil {
		return p.Own() != nil
	}
	d := p.State.Device(number)
	return d != nil && d.Info.DiskState >= genl.Inconsistent
}

// ArgumentName is how an option of the command line names the machine.
func (p *Node) ArgumentName() string {
	if p.Arg != nil {
		return p.Arg.Name()
	}
	return p.NodeName
}

// Devices returns the volumes that run on the machine.
func (p *Node) Devices() []control.Device {
	if p.State == nil {
		return nil
	}
	return p.State.Devices
}
