package sim

import (
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// Second is a second of the world's clock.
const Second = int64(1e9)

// PairConfig says what a pair of nodes is configured with.
type PairConfig struct {
	Volumes  int
	Sectors  unit.Sector // Each volume has this many sectors of data.
	MD       md.Version
	Slots    uint32 // The meta data have this many bitmap slots.
	Meta     MetaPlace
	Volatile bool // The disks have a volatile cache.
	Res      replication.ResOpts
	Net      replication.NetConf
	Disk     replication.DiskConf
	PeerDev  replication.PeerDeviceConf
	Level    uint32 // Level is the protocol version.
	Features uint32
	Release  release.Level         // With 0, the nodes take each other for kernel DRBD.
	Seen     *replication.Coverage // Seen counts the decisions of the cores.

	SlowHandlers bool // The before-resync handlers take up to 20 seconds.
}

// DefaultPair returns a configuration with one volume of 16 MiB and protocol C.
func DefaultPair() PairConfig {
	c := PairConfig{Volumes: 1, Sectors: 32768, MD: md.V09, Slots: 1, Volatile: true, Net: replication.DefaultNetConf(),
		Disk: replication.DefaultDiskConf(), PeerDev: replication.DefaultPeerDeviceConf(), Level: 101, Features: wire.Features84, Release: release.Current}
	c.Disk.ALExtents = 67
	c.PeerDev.ResyncRate = 400 << 10
	c.PeerDev.CMaxRate = 400 << 10
	return c
}

// Pair is two nodes with one resource.
type Pair struct {
	*World
	A, B *Node
	Link *link
	Conf PairConfig

	sizes map[uint16]unit.Sector // sizes has the option "size" of each volume for which it was changed.
}

// NewPair makes two nodes whose cores run, with nothing configured.
func NewPair(seed uint64, conf PairConfig) *Pair {
	w := New(seed)
	p := &Pair{World: w, A: w.AddNode(0), B: w.AddNode(1), Conf: conf, sizes: map[uint16]unit.Sector{}}
	p.Link = w.AddLink(p.A, p.B)
	p.Link.dialect, p.Link.Async = dialect{conf.Level, conf.Features, conf.Release}, conf.Net.Protocol != replication.ProtocolC
	for _, n := range w.Nodes {
		for i := range conf.Volumes {
			v := n.AddVolumeAt(uint16(i), conf.Sectors, conf.MD, conf.Slots, conf.Meta)
			for _, d := range v.disks() {
				d.Volatile = conf.Volatile
			}
		}
		n.seen = conf.Seen
		if conf.SlowHandlers {
			n.before = &Rand{seed ^ 0xbef0 + uint64(n.ID)}
		}
		n.Start(conf.Res)
	}
	return p
}

// Other returns the other node.
func (p *Pair) Other(n *Node) *Node {
	if n == p.A {
		return p.B
	}
	return p.A
}

// Configure gives a started core its volumes and its peer.
func (p *Pair) Configure(n *Node) {
	for _, v := range n.vols {
		n.Command(replication.Command{Kind: replication.CmdNewVolume, Vol: int(v.num)})
	}
	p.addPeer(n)
}

// addPeer tells a core of the other node.
func (p *Pair) addPeer(n *Node) {
	o := p.Other(n)
	conf := p.Conf.Net
	n.Command(replication.Command{Kind: replication.CmdNewPeer, Peer: o.ID, Net: &conf})
	idx, ok := n.Core.ConnOf(o.ID)
	if !ok {
		p.failf("node %d: no connection", n.ID)
	}
	n.peers = append(n.peers, &peer{own: n, node: o, idx: idx})
	for _, v := range n.vols {
		dev := p.Conf.PeerDev
		n.Command(replication.Command{Kind: replication.CmdPeerDeviceOpts, Peer: o.ID, Vol: int(v.num), PeerDev: &dev})
	}
}

// diskConf is the configuration of a volume's disk.
func (p *Pair) diskConf(v *Volume) replication.DiskConf {
	conf := p.Conf.Disk
	if s, ok := p.sizes[v.num]; ok {
		conf.DiskSize = s
	}
	return conf
}

// AttachAll attaches all volumes of a node.
func (p *Pair) AttachAll(n *Node) {
	for _, v := range n.vols {
		v.Attach(p.diskConf(v))
	}
}

// Connect has a node connect to the other.
func (p *Pair) Connect(n *Node) *Pending {
	return n.Command(replication.Command{Kind: replication.CmdConnect, Peer: p.Other(n).ID})
}

// Disconnect has a node disconnect from the other.
func (p *Pair) Disconnect(n *Node) *Pending {
	return n.Command(replication.Command{Kind: replication.CmdDisconnect, Peer: p.Other(n).ID})
}

// Up is what urbdadm up does.
func (p *Pair) Up(n *Node) {
	p.Configure(n)
	p.AttachAll(n)
	p.Connect(n)
}

// Do runs a command to its end and fails if it doesn't succeed.
func (p *Pair) Do(n *Node, kind replication.CmdKind, force bool) {
	r := n.Command(replication.Command{Kind: kind, Force: force, Peer: p.Other(n).ID})
	p.Until(60*Second, func() bool { return r.Done })
	if !r.OK() {
		p.failf("node %d: %s: done %v, %d %s", n.ID, cmdNames[kind], r.Done, r.Code, r.Text)
	}
}

// Wait runs until cond holds and fails if it does not within d ns.
func (p *Pair) Wait(d int64, what string, cond func() bool) {
	if !p.Until(d, cond) {
		p.failf("not within %d s: %s\n%s", d/Second, what, p.Dump())
	}
}

// InSync tells whether all volumes are UpToDate on both sides and connected.
func (p *Pair) InSync() bool {
	for _, n := range p.Nodes {
		if n.Core == nil {
			return false
		}
		for _, v := range n.vols {
			d, r := v.status()
			if d.Disk != state.UpToDate || r.Disk != state.UpToDate || r.Repl != state.Established {
				return false
			}
		}
	}
	return true
}

// Quiet tells whether no request and no I/O is under way.
func (p *Pair) Quiet() bool {
	for _, n := range p.Nodes {
		for _, v := range n.vols {
			if v.Busy() > 0 || v.inflight > 0 {
				return false
			}
		}
	}
	return true
}
