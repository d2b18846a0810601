package node

import (
	"strings"
	"sync"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// Snapshot implements control.Backend.
func (n *Node) Snapshot() []control.Resource {
	all := n.resourceList()
	return n.snapshots(all)
}

// snapshots asks the given resources for their states, and returns those sorted.
func (n *Node) snapshots(all []*resource) []control.Resource {
	return n.snapshotsWith(all, (*resource).snapshot)
}

func (n *Node) snapshotsWith(all []*resource, snapshot func(*resource, map[uint32]bool) control.Resource) []control.Resource {
	used := n.openMinors(all)
	tree := make([]control.Resource, len(all))
	var wg sync.WaitGroup
	for i, r := range all { // Ask all at once, because each has to wait for its engine.
		wg.Go(func() { tree[i] = snapshot(r, used) })
	}
	wg.Wait()
	control.Sort(tree)
	return tree
}

func (r *resource) snapshot(used map[uint32]bool) control.Resource {
	s := r.status()
	r.journalExposed(s)
	r.reviewCertificates()
	return r.snapshotOf(s, used, r.socketPaths())
}

// snapshotOf combines a state of the core with the present configuration.
func (r *resource) snapshotOf(s *replication.Status, used map[uint32]bool, sockets map[uint32]string) control.Resource {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := control.Resource{Name: r.name(), Opts: r.opts}
	out.Info = genl.ResourceInfo{Role: genl.Role(s.Role), Susp: s.SuspUser, SuspNoD: s.SuspNoData, SuspFen: s.SuspFencing, SuspQuorum: s.SuspQuorum, FailIO: r.failsIO(s)}
	out.Stats = genl.ResourceStatistics{WriteOrdering: r.writeOrdering()}
	for _, v := range r.volumes {
		d := v.snapshot(s, used[v.minor])
		d.Stats.Socket, d.Stats.RefusedWrites = sockets[v.minor], r.refusedWriteCount(v.number)
		out.Devices = append(out.Devices, d)
	}
	for _, c := range r.conns {
		out.Connections = append(out.Connections, r.connSnapshot(c, s))
	}
	return out
}

// failsIO returns the state force-io-failures. That state ends when the users that a forced demotion threw out have
// closed their devices. The daemon knows that they have when every volume has a new device. Until then drbd-reactor
// does not choose this node.
func (r *resource) failsIO(s *replication.Status) bool {
	renewed := genl.Role(s.Role) != genl.RolePrimary
	for _, v := range r.volumes {
		renewed = renewed && v.dev != nil && !v.dev.dropped
	}
	return s.FailIO && !renewed
}

// writeOrdering returns the weakest method that any volume is configured for, as an index into
// genl.WriteOrderings.
func (r *resource) writeOrdering() uint32 {
	const none, drain, flush = 0, 1, 2
	weakest := uint32(flush)
	for _, v := range r.volumes {
		switch {
		case v.disk == nil || v.disk.DiskFlushes:
		case v.disk.DiskDrain:
			weakest = min(weakest, drain)
		default:
			weakest = none
		}
	}
	return weakest
}

func (v *volume) snapshot(s *replication.Status, used bool) control.Device {
	d := control.Device{Volume: v.number, Minor: v.minor, Conf: v.conf, Disk: v.disk}
	d.Info = genl.DeviceInfo{HasQuorum: true, BackingDevPath: "none"}
	if v.disk != nil {
		d.Info.BackingDevPath = v.disk.BackingDev
	}
	d.Info.IsOpen = used
	for i := range s.Devices {
		if st := &s.Devices[i]; st.Vol == int(v.number) {
			d.Info.DiskState, d.Info.HasQuorum = genl.Disk(st.Disk), !st.NoQuorum
			d.Stats = deviceStatistics(st)
		}
	}
	d.Info.IntentionalDiskless = v.conf.IntentionalDiskless && (v.disk == nil || d.Info.DiskState == genl.Diskless)
	if d.Info.DiskState == genl.Diskless && v.backing.Backing != nil && v.disk != nil {
		d.Disk = nil // The disk is detached, and is about to be closed.
		d.Info.BackingDevPath = "none"
	}
	if v.attaching != "" && d.Info.DiskState != genl.Diskless {
		d.Info.BackingDevPath = v.attaching
	}
	return d
}

func deviceStatistics(st *replication.DeviceStatus) genl.DeviceStatistics {
	out := genl.DeviceStatistics{Size: uint64(st.Size), Read: st.Read, Write: st.Written, ALWrites: st.ALWrites,
		BMWrites: st.BMWrites, UpperPending: uint32(st.UpperPend), LowerPending: uint32(st.LowerPend), LowerBlocked: st.LowerHangs,
		ALSuspended: st.ALSuspended, ExposedDataUUID: st.ExposedUUID, CurrentUUID: st.CurrentUUID, DiskFlags: st.Flags,
		Guarantee: st.Promise.String(), NoRecord: cutTo(st.NoRecord, 127)}
	out.HistoryUUIDs[0], out.HistoryUUIDs[1] = st.History[0], st.History[1]
	return out
}

func (r *resource) connSnapshot(c *connection, s *replication.Status) control.Connection {
	out := control.Connection{PeerNodeID: c.peer, Net: c.net}
	var st *replication.ConnStatus
	for i := range s.Conns {
		if s.Conns[i].Peer == uint8(c.peer) {
			st = &s.Conns[i]
		}
	}
	if st != nil {
		out.Info = genl.ConnectionInfo{State: genl.Conn(st.State), Role: genl.Role(st.Role)}
		out.Stats = genl.ConnectionStatistics{Congested: st.Congested, APInFlight: st.APInFlight, RSInFlight: st.RSInFlight}
		r.logStalls(st)
	}
	if tls := &r.tls[c.peer%maxNodes]; c.net.TLS {
		out.Stats.CertificateExpires, out.Stats.TLSWarning = uint64(max(tls.expires.Unix(), 0)), fitNetlink(tls.warning)
	} else {
		out.Stats.TLSWarning = fitNetlink(tls.keyWarning)
	}
	out.Stats.Encrypted = out.Info.State == genl.Connected && r.dialings[c.peer].succeeded() && r.dialings[c.peer].isEncrypted
	for _, p := range c.paths {
		out.Paths = append(out.Paths, control.PathState{Path: p, Established: r.dialings[c.peer].runsOver(p) && out.Info.State == genl.Connected})
	}
	if st != nil && out.Info.State != genl.Connected {
		r.addConnFailure(&out)
	}
	for _, v := range r.volumes {
		out.PeerDevices = append(out.PeerDevices, peerDeviceSnapshot(v, c, st))
	}
	return out
}

// fitNetlink makes a text valid UTF-8, and short enough for its netlink attribute. Otherwise the reader
// would refuse the whole message.
func fitNetlink(text string) string { return cutTo(text, 511) }

func cutTo(text string, most int) string {
	return strings.ToValidUTF8(text[:min(len(text), most)], "?")
}

func peerDeviceSnapshot(v *volume, c *connection, st *replication.ConnStatus) control.PeerDevice {
	conf, ok := c.peerDeviceConfs[v.number]
	if !ok {
		conf = control.NewPeerDeviceConf()
	}
	out := control.PeerDevice{Volume: v.number, Minor: v.minor, Conf: conf}
	out.Info = genl.PeerDeviceInfo{ReplState: genl.Off, DiskState: genl.DUnknown}
	if st == nil {
		return out
	}
	for i := range st.Devices {
		p := &st.Devices[i]
		if p.Vol != int(v.number) {
			continue
		}
		out.Info = genl.PeerDeviceInfo{ReplState: genl.Repl(p.Repl), DiskState: genl.Disk(p.Disk),
			SuspUser: bit(p.UserISP), SuspPeer: bit(p.PeerISP), SuspDependency: bit(p.AftrISP), SuspMaxParallel: bit(p.LimitISP),
			PeerIntentionalDiskless: p.Client}
		out.Stats = peerDeviceStatistics(p)
		if p.Stable {
			out.Stats.UUIDFlags = genl.UUIDFlagStable
		}
		out.TimeoutType, out.Facts.StalledMs = timeoutType(p), milliseconds(p.StandsStill)
	}
	return out
}

// timeoutType says which of the wfc-timeouts applies: outdated-wfc-timeout if
// the peer was known to be outdated when our meta data were last written, and degr-wfc-timeout
// if this node crashed as Primary while the peer was away.
func timeoutType(p *replication.PeerDeviceStatus) uint32 {
	switch {
	case p.Flags&genl.MDFPeerOutdated != 0:
		return genl.TimeoutPeerOutdated
	case p.Degraded:
		return genl.TimeoutDegraded
	}
	return genl.TimeoutDefault
}

func bit(b bool) uint32 {
	if b {
		return 1
	}
	return 0
}

func peerDeviceStatistics(p *replication.PeerDeviceStatus) genl.PeerDeviceStatistics {
	const perBit = 8 // A bit of the bitmap covers this many sectors.
	out := genl.PeerDeviceStatistics{Received: p.Received, Sent: p.Sent, Pending: uint32(p.Pending), Unacked: uint32(p.Unacked),
		OutOfSync: p.OutOfSync, ResyncFailed: p.RSFailed * perBit, BitmapUUID: p.BitmapUUID, Flags: p.Flags,
		RSTotal: p.RSTotal * perBit, RSSameCsum: p.RSSame * perBit, RSPausedMs: uint64(p.Paused / 1e6), RSCSyncRate: uint32(p.Want),
		StillCounts: p.StillCounts, Found: p.Found, OnlyFound: p.OnlyFound, FoundIsExposed: p.FoundIsExposed,
		FirstFound: uint64(p.FirstFound.From), FirstFoundSize: uint64(p.FirstFound.End - p.FirstFound.From)}
	if p.Client && (p.Disk == state.Diskless || p.Disk == state.DUnknown) {
		// DRBD keeps no bitmap for a client, and reports 0. We go on marking for a client that once had
		// a disk, and a control plane would take those marks for a resync that never ends.
		out.OutOfSync, out.Found, out.OnlyFound = 0, 0, 0
	}
	if p.SparesUs {
		out.QuorumWithoutUs = genl.QuorumKept
	} else if p.NeedsUs {
		out.QuorumWithoutUs = genl.QuorumLost
	}
	if p.Repl.Verifying() {
		out.OVStartSector, out.OVStopSector, out.OVPosition = uint64(p.OV.Start), uint64(p.OV.Stop), uint64(p.OV.Position)
		out.OVLeft, out.OVSkipped = p.OV.Left, p.OV.Skipped
	}
	if p.Rate > 0 {
		out.RSDtStartMs, out.RSDt0Ms, out.RSDt1Ms = 1000, 1000, 1000
		out.RSDb0Sectors, out.RSDb1Sectors = 2*p.Rate, 2*p.Rate
	}
	return out
}
