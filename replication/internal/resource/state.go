package resource

import (
	"fmt"

	"github.com/urbd/urbd/replication/state"
)

// This file defines the states of a resource and the moves between them.

// MaxPeers is how many connections a resource can have.
const MaxPeers = 31

// Susp are the reasons for which I/O is suspended.
type Susp uint8

// The first three reasons are the state word's flags susp, susp_nod and susp_fen.
const (
	SuspUser Susp = 1 << iota
	SuspNoData
	SuspFencing
	SuspQuorum // DRBD 8.4 has no flag for this.
)

// Pause are the reasons for which a resync is paused.
type Pause uint8

// The first three reasons are the state word's flags aftr_isp, peer_isp and user_isp.
const (
	PauseAfter Pause = 1 << iota // Another resync goes first.
	PausePeer
	PauseUser
	PauseLimit // The node already runs as many resyncs as it may.
)

// State is the state of a resource as one node sees it. It is a value: to change it, the caller edits a copy,
// sanitises the copy, and then installs or drops it. The fields after a comment "rules:" are not states. The
// rules read them, and no change modifies them.
type State struct {
	Role    state.Role
	Susp    Susp
	Conns   [MaxPeers]Connection
	Volumes []Volume

	// rules:
	WaitForData bool // on-no-data-accessible is suspend-io.
	Cluster     bool // The resource follows the rules of a cluster, not those of a pair.
	Resuming    bool // Applications wait for us to be Primary again.
}

// Connection is the state of a connection.
type Connection struct {
	State   state.Conn
	Role    state.Role // The peer's role.
	Fencing bool       // I/O waits until the peer is back or fenced. SuspFencing is set if any connection has this.

	// rules:
	Known              bool // The connection exists.
	Fences             bool // The connection has a fencing policy.
	Stonith            bool // That policy is resource-and-stonith.
	TwoPrimaries       bool // allow-two-primaries is set.
	Verifies           bool // The connection has a verify-alg, and the peer has the same.
	IsDisconnectAgreed bool // A disconnect has been agreed on.
	Refused            bool // The peer went on without us while we were resuming as Primary.
}

// Volume is the state of a volume: that of its own disk, and its states toward the peers.
type Volume struct {
	Disk  state.Disk
	Peers [MaxPeers]PeerDevice // Indexed by connection.

	// rules:
	Alone     state.Disk // The state that a Negotiating disk gets if no peer negotiates.
	PeerAlone state.Disk // The state that the peers' disks get in that case.
	Leaving   bool       // We are about to detach the disk.
	Removing  bool       // The volume is about to be removed.
	LeftOver  bool       // Nobody needs its data: it is about to go, or it is idle and peers have removed it.
}

// PeerDevice is the state of a volume toward a peer.
type PeerDevice struct {
	Repl  state.Repl
	Disk  state.Disk // The state of the peer's disk.
	Pause Pause

	// rules:
	Known     bool // The peer device exists.
	Dirty     bool // The bitmap toward the peer has dirty bits.
	Leaving   bool // The peer is about to detach its disk.
	Heard     bool // The peer has announced its generations.
	OwesSizes bool // The peer has yet to answer our resize.
	Resizes   bool // We have yet to answer the peer's resize.
}

// Move changes the state of a connection. It panics on a move that DRBD does not know.
func (n *Connection) Move(to state.Conn) {
	if n.State != to && !state.ConnMayChange(n.State, to) {
		panic(fmt.Sprintf("connection: %v -> %v", n.State, to))
	}
	n.State = to
}

// Move changes the state of our disk. It panics on an illegal move, because a request for one must have been
// refused earlier.
func (v *Volume) Move(to state.Disk) {
	if v.Disk != to && !state.DiskMayChange(v.Disk, to) {
		panic(fmt.Sprintf("disk: %v -> %v", v.Disk, to))
	}
	v.Disk = to
}

// Move changes the replication state. It panics on an illegal move.
func (p *PeerDevice) Move(to state.Repl) {
	if p.Repl != to && !state.ReplMayChange(p.Repl, to) {
		panic(fmt.Sprintf("replication: %v -> %v", p.Repl, to))
	}
	p.Repl = to
}

// PauseIf adds a reason for a pause if on is true, and removes it otherwise.
func (p *PeerDevice) PauseIf(on bool, why Pause) {
	p.Pause &^= why
	if on {
		p.Pause |= why
	}
}

// CopyTo copies the state into to. The two share no memory afterwards.
func (s *State) CopyTo(to *State) {
	volumes := append(to.Volumes[:0], s.Volumes...)
	*to = *s
	to.Volumes = volumes
}

// NoFencing stops I/O from waiting for the given connections. conns has one bit per connection.
func (s *State) NoFencing(conns uint32) {
	for i := range s.Conns {
		if conns&(1<<i) != 0 {
			s.Conns[i].Fencing = false
		}
	}
}

// LostContact reports whether a lost peer may have gone on alone with a volume: its disk may have had good
// data, and nobody has fenced it.
func (s *State) LostContact(vol, conn int) bool {
	return s.Conns[conn].State < state.Connected && vol < len(s.Volumes) && s.Volumes[vol].Peers[conn].Disk > state.Outdated
}

// HasData reports whether this node or a connected peer has UpToDate data of a volume.
func (s *State) HasData(vol int) bool {
	v := &s.Volumes[vol]
	if v.Disk == state.UpToDate {
		return true
	}
	for i := range v.Peers {
		if p := &v.Peers[i]; p.Known && p.Disk == state.UpToDate && p.Repl >= state.Established {
			return true
		}
	}
	return false
}

// ReachesData reports whether our disk is UpToDate, or a peer's is and that peer either keeps its disk or is
// our resync source.
func (s *State) ReachesData(vol int) bool {
	v := &s.Volumes[vol]
	for i := range v.Peers {
		if p := &v.Peers[i]; p.Known && p.Disk == state.UpToDate && (p.Repl >= state.Established && !p.Leaving || p.Repl.IsTarget()) {
			return true
		}
	}
	return v.Disk == state.UpToDate
}

// Degraded reports whether we are Primary and cannot reach UpToDate data of a volume.
func (s *State) Degraded(vol int) bool { return s.Role == state.Primary && !s.HasData(vol) }

// PeerUpToDate reports whether a peer is Established and UpToDate in all volumes.
func (s *State) PeerUpToDate(conn int) bool {
	for i := range s.Volumes {
		if p := &s.Volumes[i].Peers[conn]; p.Disk != state.UpToDate || p.Repl != state.Established {
			return false
		}
	}
	return len(s.Volumes) > 0
}
