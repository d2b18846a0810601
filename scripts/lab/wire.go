package lab

import (
	"github.com/vishvananda/netlink"

	"github.com/urbd/urbd/scripts/test/native/fault"
)

const playedMTU = 32 << 10

// plugWire connects n to the simulated switch.
func (n *Node) plugWire() {
	n.change("make eth0", func() (err error) {
		if n.wire, err = n.lab.wire.Plug("eth0", uint64(n.index)); err != nil {
			return err
		}
		if n.lab.opt.Profile.Name != "" { // A process cannot carry a gigabit in small packets.
			if err := onLink("eth0", func(link netlink.Link) error { return netlink.LinkSetMTU(link, playedMTU) }); err != nil {
				return err
			}
		}
		return n.address()
	})
	n.lab.t.Cleanup(func() {
		if err := n.wire.Close(); err != nil {
			n.lab.t.Errorf("lab: clean up: %v", err)
		}
	})
}

// Wire returns n's port of the simulated switch, with Options.Wire. It offers more faults than Degrade.
func (n *Node) Wire() *fault.Port { return n.wire }
