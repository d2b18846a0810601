package engine

import (
	"context"
	"maps"
	"time"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file gathers what status and health need beyond the core's states: how long requests and disks have been
// waiting, what a peer said before its connection was refused, and whether a resync makes progress. The daemon calls
// Examine and Status from its own goroutines.

// An Examination is the state of a resource at one moment, with the facts that explain it.
type Examination struct {
	Status   *replication.Status
	Volumes  []ExaminedVolume
	PeerInfo map[uint8]PeerInfo     // by node-id
	Links    map[uint8]ExaminedLink // by node-id
}

// An ExaminedLink describes the latency of a peer, and the state of the network to it.
type ExaminedLink struct {
	SlowAnswers Slowness
	Network     Network
}

// An ExaminedVolume has the facts that the core knows, and those that only the engine knows.
type ExaminedVolume struct {
	replication.VolumeFacts
	RequestWaits time.Duration // The age of the oldest request of an application that has no answer.
	DiskWaits    time.Duration // The age of the oldest operation that the disk has not finished.
	SlowDisk     Slowness
	ConfirmedAgo time.Duration   // The age of ConfirmedAt, by a clock that was read after Examine was called.
	Checksums    *checksum.Stats // It is nil if the disk has no checksums.
}

// PeerInfo is what a peer has last reported about itself. The engine keeps it because the core forgets it when it
// refuses the connection, which is when an administrator needs it.
type PeerInfo struct {
	Protocol wire.Protocol // Zero if the peer has not sent its settings.
	Role     state.Role
	Changed  map[uint16]unit.Sector // By volume: how much the peer has marked as out of sync with us.
	Volumes  map[uint16]PeerVolumeInfo
	// PrimaryReturns says that the peer has lately announced an upgrade as a Primary, and is not Primary again yet.
	PrimaryReturns bool
}

// PeerVolumeInfo is what a peer has last reported about one of its volumes.
type PeerVolumeInfo struct {
	Size unit.Sector
	Disk state.Disk
}

// explainer is a Core that can explain its state, as replication.Core can.
type explainer interface {
	Facts(now int64) []replication.VolumeFacts
}

// Examine is Status with the facts that explain it.
func (e *Engine) Examine(ctx context.Context) (*Examination, error) {
	return call(ctx, e, func(reply chan<- *Examination) {
		x := &Examination{Status: e.status(), PeerInfo: map[uint8]PeerInfo{}, Links: map[uint8]ExaminedLink{}}
		var facts []replication.VolumeFacts
		if core, ok := e.core.(explainer); ok {
			facts = core.Facts(e.now)
		}
		for _, f := range facts {
			for _, v := range e.vols {
				if int(v.vol) == f.Vol {
					x.Volumes = append(x.Volumes, ExaminedVolume{f, v.requestWaits(), v.diskWaits(), v.times.disk.lately(e.now),
						time.Duration(e.cfg.Now() - f.ConfirmedAt), v.checksumStats()})
				}
			}
		}
		for _, c := range e.peers {
			peerInfo := PeerInfo{Protocol: c.peerInfo.protocol, Role: c.peerInfo.role, Changed: map[uint16]unit.Sector{}, Volumes: maps.Clone(c.peerInfo.volumes)}
			for _, v := range e.vols {
				peerInfo.Changed[v.vol] = c.peerInfo.changed[v.vol]
			}
			peerInfo.PrimaryReturns = e.now < c.peerInfo.returnsBy
			x.PeerInfo[c.node] = peerInfo
			x.Links[c.node] = ExaminedLink{c.watch.answers.lately(e.now), c.network()}
		}
		reply <- x
	})
}

// status is the core's status, with what the engine adds to it.
func (e *Engine) status() *replication.Status {
	s := e.core.Status()
	e.showHangs(s)
	e.showPeerDevices(s)
	return s
}

func (v *volume) requestWaits() time.Duration {
	oldest := v.e.now
	for _, b := range v.times.begun {
		if b.at != 0 {
			oldest = min(oldest, b.at)
		}
	}
	return time.Duration(v.e.now - oldest)
}

func (v *volume) diskWaits() time.Duration {
	oldest := v.e.now
	for i := range v.e.ios.all {
		if x := &v.e.ios.all[i]; x.busy && x.vol == v && x.lost == nil {
			oldest = min(oldest, x.begun)
		}
	}
	return time.Duration(v.e.now - oldest)
}

// peerInfo is the data from which a connection makes its PeerInfo.
type peerInfo struct {
	protocol wire.Protocol
	role     state.Role
	changed  map[uint16]unit.Sector
	volumes  map[uint16]PeerVolumeInfo

	returnsBy int64 // Until this time the peer, a Primary whose daemon is being upgraded, is expected to return.
	isLeaving bool  // The peer has announced its upgrade on the present connection.
}

// primaryAbsence is how long a Primary may take for an upgrade, in ns. The core waits as long for an absent peer.
const primaryAbsence = 20e9

// noteVolume records the size or the disk state that a packet reports for a volume.
func (s *peerInfo) noteVolume(p *wire.Packet) {
	told := s.volumes[p.Volume]
	if p.Code == wire.PState {
		told.Disk = state.Disk(p.State.Disk())
	} else {
		told.Size = p.Sizes.CSize
	}
	if s.volumes == nil {
		s.volumes = map[uint16]PeerVolumeInfo{}
	}
	s.volumes[p.Volume] = told
}

// notePeerInfo records what a packet of a handshake reports about the peer.
func (c *conn) notePeerInfo(p *wire.Packet) {
	var bits uint64
	switch {
	case p.Code == wire.PSizes && p.Sizes != nil:
		c.peerInfo.noteVolume(p)
		return
	case p.Code == wire.PState:
		c.peerInfo.noteVolume(p)
		c.peerInfo.role = state.Role(p.State.Role())
		if c.peerInfo.role == state.Primary && !c.peerInfo.isLeaving {
			c.peerInfo.returnsBy = 0
		}
		for _, v := range c.e.vols {
			v.degraded &^= 1 << c.node
		}
		return
	case p.Code == wire.PAbsence:
		c.peerInfo.isLeaving = true
		if c.peerInfo.role == state.Primary {
			c.peerInfo.returnsBy = c.e.now + primaryAbsence
		}
		return
	case p.Code == wire.PProtocol && p.Protocol != nil:
		c.peerInfo.protocol = *p.Protocol
		return
	case p.Code == wire.PUUIDs && p.UUIDs != nil:
		bits = p.UUIDs.DirtyBits
	case p.Code == wire.PUUIDs110 && p.UUIDs110 != nil:
		bits = p.UUIDs110.DirtyBits
	}
	if c.peerInfo.changed == nil {
		c.peerInfo.changed = map[uint16]unit.Sector{}
	}
	c.peerInfo.changed[p.Volume] = unit.Sector(bits) * unit.SectorsPerBit
}

// noteDegraded records which peers were already away when this node crashed as Primary. The meta data have that only
// until the attach rewrites them. Mirrors USE_DEGR_WFC_T.
func (e *Engine) noteDegraded(cmd *replication.Command) {
	for _, v := range e.vols {
		if cmd.Kind != replication.CmdAttach || int(v.vol) != cmd.Vol {
			continue
		}
		v.degraded = 0
		super := &cmd.Attach.Super
		crashedPrimary := super.Flags&md.PrimaryInd != 0 && e.core.Status().Role != state.Primary
		for node := range super.Peers {
			if crashedPrimary && super.Peers[node].Flags&md.PeerConnected == 0 {
				v.degraded |= 1 << node
			}
		}
	}
}

// progress is the position of a resync or a verify, and the time at which a status request last saw it change.
type progress struct {
	repl    state.Repl
	started int64
	left    uint64
	at      int64
}

// showPeerDevices fills in Status.PeerWroteAgo, and PeerDeviceStatus.StandsStill and Degraded. Progress is sampled here,
// not counted on the path of the data: the node asks for a status regularly while a resync runs.
func (e *Engine) showPeerDevices(s *replication.Status) {
	s.PeerWroteAgo = e.now - s.PeerWroteAt
	for _, v := range e.vols {
		for i := range s.Conns {
			for j := range s.Conns[i].Devices {
				if p := &s.Conns[i].Devices[j]; p.Vol == int(v.vol) {
					v.showPeer(s.Conns[i].Peer, p)
				}
			}
		}
	}
}

func (v *volume) showPeer(node uint8, p *replication.PeerDeviceStatus) {
	p.Degraded = v.degraded>>node&1 != 0
	if !p.Repl.Syncing() || p.Repl == state.PausedSyncS || p.Repl == state.PausedSyncT {
		delete(v.progress, node)
		return
	}
	last, seen := v.progress[node]
	if !seen || last.repl != p.Repl || last.started != p.Started || last.left != p.RSLeft {
		if v.progress == nil {
			v.progress = map[uint8]progress{}
		}
		last = progress{p.Repl, p.Started, p.RSLeft, v.e.now}
		v.progress[node] = last
	}
	p.StandsStill = v.e.now - last.at
}
