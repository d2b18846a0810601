package replication

import (
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// Status is a snapshot of a core, for status, events and metrics. It shares
// nothing with the core.
type Status struct {
	Name        string
	NodeID      uint8
	Role        state.Role
	SuspUser    bool
	SuspNoData  bool
	SuspFencing bool
	SuspQuorum  bool
	FailIO      bool     // since secondary --force until the next promotion
	Cluster     bool     // the resource is known to have more than two nodes
	MayRead     state.RV // what an opener for reading would be told
	MayWrite    state.RV // one for writing, unless a peer objects
	WriteOrder  string
	Devices     []DeviceStatus
	Conns       []ConnStatus
}

// DeviceStatus is a volume in a Status.
type DeviceStatus struct {
	Vol         int
	Disk        state.Disk
	Size        unit.Sector // of the replicated device, 0 while unknown
	SizeOption  unit.Sector // DiskConf.DiskSize, as the last resize of any node left it
	Read        uint64      // sectors
	Written     uint64      // sectors
	ALWrites    uint64
	BMWrites    uint64
	UpperPend   uint64 // requests of ublk in our hands
	LowerPend   uint64
	LowerHangs  bool // the disk was given up, and has I/O in flight
	ALSuspended bool
	CurrentUUID uint64
	NoQuorum    bool // too few of its nodes are there
	ExposedUUID uint64
	Flags       uint32 // MDF_*
	History     [2]uint64
	Limits      QueueLimits // of the disk to be shown: local and peer combined
}

// ConnStatus is a connection in a Status.
type ConnStatus struct {
	Index      ConnIndex
	Peer       uint8
	State      state.Conn
	Role       state.Role
	Protocol   Protocol
	Version    uint32
	Features   uint32
	Congested  bool
	APInFlight uint64 // sectors
	RSInFlight uint64
	Devices    []PeerDeviceStatus
}

// PeerDeviceStatus is a volume over a connection in a Status.
type PeerDeviceStatus struct {
	Vol        int
	Repl       state.Repl
	Disk       state.Disk
	BitmapUUID uint64
	Flags      uint32
	Stable     bool // no other node writes to the peer
	Client     bool // it is meant to have no disk
	AftrISP    bool
	LimitISP   bool // by CmdResyncLimit
	PeerISP    bool
	UserISP    bool
	Sent       uint64 // sectors
	Received   uint64
	Pending    uint64
	Unacked    uint64
	OutOfSync  uint64 // sectors
	RSTotal    uint64 // bits at the start of the resync
	RSLeft     uint64
	RSFailed   uint64
	RSSame     uint64
	OV         VerifyStatus
	Started    int64   // Now when the resync started
	Paused     int64   // ns it was paused
	Rate       uint64  // KiB/s, of the last seconds
	Want       uint64  // KiB/s, what the controller aims at
	Done       float64 // percent
	Remaining  int64   // ns to the end at Rate, -1 unknown
}

// VerifyStatus is an online verify in a Status, in sectors.
type VerifyStatus struct {
	Start    unit.Sector
	Stop     unit.Sector // VerifyFrom: the end of the volume
	Position unit.Sector
	Left     uint64
	Skipped  uint64
}

// Status returns a snapshot.
func (c *Core) Status() *Status {
	s := &Status{Name: c.cfg.Name, NodeID: c.cfg.NodeID, Role: c.role,
		SuspUser: c.susp&SuspUser != 0, SuspNoData: c.susp&SuspNoData != 0, SuspFencing: c.susp&SuspFencing != 0,
		SuspQuorum: c.susp&SuspQuorum != 0 || c.noQuorum && c.cfg.Options.Quorum.Suspend && !c.failIO, // DRBD says so of a Secondary, too
		FailIO:     c.failIO, Cluster: c.cluster.is, MayRead: c.mayRead(), MayWrite: c.mayWrite()}
	for _, d := range c.vols {
		s.Devices = append(s.Devices, d.status())
	}
	for _, n := range c.connections() {
		if n != nil {
			s.Conns = append(s.Conns, n.status())
		}
	}
	return s
}

func (d *Device) status() DeviceStatus {
	return DeviceStatus{Vol: int(d.vol), Disk: d.disk, Size: d.size, SizeOption: d.conf.DiskSize, Read: d.read, Written: d.written,
		ALWrites: d.alWrites, BMWrites: d.bmWrites, LowerPend: uint64(d.local), UpperPend: uint64(d.upper),
		CurrentUUID: d.ids.Current(), NoQuorum: d.c.noQuorum && !d.quorate, ExposedUUID: d.shown(), Flags: uint32(d.super.Flags),
		History: d.ids.History(), Limits: d.shownLimits()}
}

// Shown returns what applications see of volume i, counted from 0 in the order of
// their creation. What an engine completes may follow from it: a shell whose
// block devices outlive it notes it before it carries out effects, and gives it
// to the next core with CmdResumePrimary. ok is false while applications see
// nothing, or where there is no such volume.
func (c *Core) Shown(i int) (vol uint16, is Shown, ok bool) {
	if i >= len(c.vols) || !c.inUse() {
		return 0, Shown{}, false
	}
	d := c.vols[i]
	return d.vol, Shown{d.shown(), d.strayed}, true
}

// shown is the generation that applications have seen: nothing of one is, until it is on
// disk.
func (d *Device) shown() uint64 {
	if d.seen != 0 {
		return d.seen
	}
	return d.ids.Exposed
}

func (n *Connection) status() ConnStatus {
	s := ConnStatus{Index: n.idx, Peer: n.peer, State: n.state, Role: n.role, Protocol: n.net.Protocol}
	if n.usable() {
		if s.Version, s.Features = n.version, n.features; n.nine() && !n.link.joined {
			s.State = state.Connecting // the cluster may yet say no
		}
	}
	n.pds(func(p *PeerDevice) {
		s.Devices = append(s.Devices, p.status())
		s.APInFlight += uint64(p.inFlight)
		s.RSInFlight += p.rs.sectOut
	})
	return s
}

func (p *PeerDevice) status() PeerDeviceStatus {
	s := PeerDeviceStatus{Vol: int(p.dev.vol), Repl: p.repl, Disk: p.disk, BitmapUUID: p.gen().Bitmap,
		AftrISP: p.pause&resource.PauseAfter != 0, PeerISP: p.pause&resource.PausePeer != 0, UserISP: p.pause&resource.PauseUser != 0,
		LimitISP: p.pause&resource.PauseLimit != 0,
		Sent:     p.sentSect, Received: p.recvSect,
		Pending: uint64(p.pending), Unacked: uint64(p.unacked), OutOfSync: p.weight() * 8, Remaining: -1}
	if s.Client = p.client(); p.established() {
		s.Stable = p.conn.role == state.Primary || p.dev.c.role != state.Primary && (!p.dev.c.cluster.is || p.theirs().Writers == 0)
	}
	if p.dev.bm != nil {
		s.Flags = uint32(p.dev.super.Peers[p.conn.peer].Flags)
	}
	if p.repl.Verifying() {
		p.verifyStatus(&s)
	}
	if p.rs.recording && p.repl == state.Established && p.disk == state.UpToDate {
		s.Repl, s.Disk = state.SyncSource, state.Inconsistent
	}
	if s.Repl.Syncing() {
		r := &p.rs
		s.RSTotal, s.RSLeft, s.RSFailed, s.Started, s.Paused, s.Want = r.total, p.weight(), r.failed, r.started, r.paused, r.pace.Want
		s.RSSame = r.same
		s.Rate, s.Remaining = r.rate(p, p.dev.c.now)
		if r.total > 0 {
			s.Done = 100 * float64(r.total-min(r.total, s.RSLeft)) / float64(r.total)
		}
	}
	return s
}

// Level is the agreed level of a connection as the codec wants it.
func (s *ConnStatus) Level() wire.Level { return wire.Level{Version: s.Version, Features: s.Features} }

// verifyStatus fills in the figures of a verify.
func (p *PeerDevice) verifyStatus(s *PeerDeviceStatus) {
	o, r := &p.ov, &p.rs
	s.OV = VerifyStatus{Start: o.start, Stop: o.stop, Position: o.pos, Left: o.left * unit.SectorsPerBit, Skipped: o.skipped}
	if p.repl == state.VerifyT {
		s.OV.Stop, s.OV.Position = VerifyFrom, (p.dev.bits() - unit.Bit(o.left)).Sector()
	}
	s.RSTotal, s.RSLeft, s.Started, s.Want = r.total, o.left, r.started, r.pace.Want
	s.Rate, s.Remaining = r.rate(p, p.dev.c.now)
	if r.total > 0 {
		s.Done = 100 * float64(r.total-min(r.total, o.left)) / float64(r.total)
	}
}
