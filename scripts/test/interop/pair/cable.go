package pair

import (
	"errors"
	"fmt"
	"net"

	"github.com/vishvananda/netlink"

	"github.com/urbd/urbd/scripts/lab"
)

// Cut loses every packet between the nodes. Two kernel nodes talk over the loopback
// device of the root namespace, which nobody else uses.
func (p *Pair) Cut() {
	p.cut = true
	if p.ofThree() {
		p.misdirect(netlink.NeighSet)
		return
	}
	if n := p.ownCable(); n != nil {
		n.Cut()
		return
	}
	p.lab().Loopback(lab.Netem{Loss: 100})
}

// Slow limits the link between the nodes to so many Mbit per second, until Reconnect.
func (p *Pair) Slow(mbit int) {
	p.slow = true
	if n := p.ownCable(); n != nil {
		n.Degrade(lab.Netem{MBit: mbit})
		return
	}
	p.lab().Loopback(lab.Netem{MBit: mbit})
}

// Reconnect undoes Cut and Slow.
func (p *Pair) Reconnect() {
	cut, slow := p.cut, p.slow
	p.cut, p.slow = false, false
	if cut && p.ofThree() {
		p.misdirect(netlink.NeighDel)
		cut = false
	}
	if !cut && !slow {
		return
	}
	if n := p.ownCable(); n != nil {
		n.Reconnect()
		return
	}
	p.lab().ReconnectLoopback()
}

func (p *Pair) ofThree() bool { return len(p.A.faces) > 1 }

// misdirect sets or deletes an entry by which each node takes its own hardware address for the
// other's. The switch drops such frames, and the lines to a third node stay whole.
func (p *Pair) misdirect(change func(*netlink.Neigh) error) {
	for _, n := range p.Both() {
		var err error
		entered := n.Inside(func() {
			var eth netlink.Link
			if eth, err = netlink.LinkByName("eth0"); err == nil {
				err = change(&netlink.Neigh{LinkIndex: eth.Attrs().Index, State: netlink.NUD_PERMANENT,
					IP: net.ParseIP(n.peer.Addr), HardwareAddr: eth.Attrs().HardwareAddr})
			}
		})
		if err := errors.Join(entered, err); err != nil {
			panic(fmt.Errorf("line from %s to %s: %w", n.Label, n.peer.Label, err))
		}
	}
}

// ownCable is a node with a port of its own on the switch; nil if there is none.
func (p *Pair) ownCable() *lab.Node {
	for _, n := range p.Both() {
		if n.Kind == Urbd || p.ofThree() {
			return n.Node
		}
	}
	return nil
}

func (p *Pair) lab() *lab.Lab { return p.A.Lab() }
