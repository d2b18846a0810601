package lab

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/test/native/fault"
)

// bridge is the switch that all nodes are plugged into.
const bridge = "lab"

// makeSwitch sets up the bridge.
func (l *Lab) makeSwitch() {
	b := &netlink.Bridge{LinkAttrs: attrs(bridge)}
	if err := errors.Join(netlink.LinkAdd(b), netlink.LinkSetUp(b)); err != nil {
		l.t.Fatalf("lab: bridge: %v", err)
	}
	l.t.Cleanup(func() { l.unlink(bridge) })
}

func attrs(name string) netlink.LinkAttrs {
	a := netlink.NewLinkAttrs()
	a.Name = name
	return a
}

func (l *Lab) unlink(name string) {
	if err := onLink(name, netlink.LinkDel); err != nil {
		l.t.Errorf("lab: clean up: %v", err)
	}
}

// onLink does something with a device of the calling thread's network namespace.
func onLink(name string, do func(netlink.Link) error) error {
	link, err := netlink.LinkByName(name)
	if err == nil {
		err = do(link)
	}
	if err != nil {
		return fmt.Errorf("network device %s: %w", name, err)
	}
	return nil
}

// addAddress gives a device one more address.
func addAddress(dev, addr string) error {
	a, err := netlink.ParseAddr(addr)
	if err != nil {
		return err
	}
	if a.IP.To4() == nil {
		a.Flags = unix.IFA_F_NODAD
	}
	return onLink(dev, func(link netlink.Link) error { return netlink.AddrAdd(link, a) })
}

// plug connects n: eth0 in its namespace, a port of its name on the switch.
func (n *Node) plug() {
	l := n.lab
	if l.opt.Wire {
		n.plugWire()
		return
	}
	port := &netlink.Veth{LinkAttrs: attrs(n.port()), PeerName: "eth0", PeerNamespace: netlink.NsPid(n.holder.Pid())}
	err := netlink.LinkAdd(port)
	if err == nil {
		// Both ends go with it, at once; those of a namespace that ends go some time later.
		l.t.Cleanup(func() { l.unlink(n.port()) })
		err = onLink(bridge, func(b netlink.Link) error {
			return errors.Join(netlink.LinkSetMaster(port, b), netlink.LinkSetUp(port))
		})
	}
	if err != nil {
		l.t.Fatalf("lab: plug %s: %v", n.Name, err)
	}
	n.change("configure eth0", n.address)
}

// address gives the node its addresses. It runs inside.
func (n *Node) address() error {
	return errors.Join(onLink("lo", netlink.LinkSetUp), addAddress("eth0", n.Addr+"/24"), addAddress("eth0", n.Addr6()+"/64"), onLink("eth0", netlink.LinkSetUp))
}

func (n *Node) port() string { return "p-" + n.Name }

// Unplug pulls n's cable: its eth0 loses the carrier, packets go nowhere, nothing is
// answered.
func (n *Node) Unplug() { n.lab.link(n.port(), netlink.LinkSetDown) }

// Plug puts the cable back.
func (n *Node) Plug() { n.lab.link(n.port(), netlink.LinkSetUp) }

// link calls onLink outside of all nodes, and ends the test on an error.
func (l *Lab) link(name string, do func(netlink.Link) error) {
	l.t.Helper()
	if err := onLink(name, do); err != nil {
		l.t.Fatalf("lab: %v", err)
	}
}

// Netem describes a bad line, each direction alike.
type Netem struct {
	Loss  float64       // percent; 100 cuts the link while the carrier stays
	Delay time.Duration // added one way
	MBit  int           // per second, 0 for unlimited
}

// Degrade degrades n's link to the switch in both directions, until Reconnect.
func (n *Node) Degrade(e Netem) {
	n.lab.t.Helper()
	if n.wire != nil {
		line := fault.Line{Loss: e.Loss, Delay: e.Delay, MBit: e.MBit}
		n.wire.Set(line, line)
		return
	}
	n.lab.link(n.port(), e.replace)
	n.change("make eth0 bad", func() error { return onLink("eth0", e.replace) })
}

// root is the place of the queueing discipline that Netem takes.
func root(link netlink.Link) netlink.QdiscAttrs {
	return netlink.QdiscAttrs{LinkIndex: link.Attrs().Index, Parent: netlink.HANDLE_ROOT, Handle: netlink.MakeHandle(1, 0)}
}

// replace applies these impairments to a device.
func (e Netem) replace(link netlink.Link) error {
	return netlink.QdiscReplace(netlink.NewNetem(root(link), netlink.NetemQdiscAttrs{
		Loss: float32(e.Loss), Latency: uint32(e.Delay.Microseconds()), Rate64: uint64(e.MBit) * 1e6 / 8}))
}

// ApplyTo makes a device of the calling thread's network namespace such a line. Another call changes it, and loses no packet.
func (e Netem) ApplyTo(device string) error {
	const unlimited = 1_000_000 // Without a rate, the kernel would keep the one before.
	e.MBit = cmp.Or(e.MBit, unlimited)
	return onLink(device, e.replace)
}

// reconnect undoes replace.
func reconnect(link netlink.Link) error {
	return netlink.QdiscDel(netlink.NewNetem(root(link), netlink.NetemQdiscAttrs{}))
}

// AddAddress gives the root namespace one more address on the switch.
func (l *Lab) AddAddress(ip string) error { return addAddress(bridge, ip+"/24") }

// Loopback degrades the loopback device, which connects the nodes of the root namespace, until ReconnectLoopback.
func (l *Lab) Loopback(e Netem) { l.link("lo", e.replace) }

// ReconnectLoopback undoes Loopback.
func (l *Lab) ReconnectLoopback() { l.link("lo", reconnect) }

// Cut loses every packet to and from n; the carrier stays, as with a cable that
// breaks behind a switch.
func (n *Node) Cut() {
	if InGuest() || n.wire != nil {
		n.Degrade(Netem{Loss: 100})
		return
	}
	n.lab.link(n.port(), netlink.LinkSetNoMaster) // netem is not in every kernel
	n.cut = true
}

// Reconnect undoes Degrade and Cut.
func (n *Node) Reconnect() {
	n.lab.t.Helper()
	if n.wire != nil {
		n.Degrade(Netem{})
		return
	}
	if n.cut {
		n.cut = false
		n.lab.link(bridge, func(b netlink.Link) error {
			return onLink(n.port(), func(port netlink.Link) error { return netlink.LinkSetMaster(port, b) })
		})
		return
	}
	n.lab.link(n.port(), reconnect)
	n.change("reconnect eth0", func() error { return onLink("eth0", reconnect) })
}
