package resource

import (
	"fmt"

	"github.com/urbd/urbd/replication/state"
)

// MaxPeers is how many connections a resource can have.
const MaxPeers = 31

// Susp are the reasons for which I/O is suspended.
type Susp uint8

// Reasons, as the state word has them: susp, susp_nod, susp_fen.
const (
	SuspUser Susp = 1 << iota
	SuspNoData
	SuspFencing
	SuspQuorum // no flag of 8.4's
)

// Pause are the reasons for which a resync is paused.
type Pause uint8

// Reasons, as the state word has them: aftr_isp, peer_isp, user_isp.
const (
	PauseAfter Pause = 1 << iota // another resync goes first
	PausePeer
	PauseUser
	PauseLimit // the node runs as many as it may
)

// State is the state of a resource as one node sees it. It is a value: who wants a
// change edits a copy and has it sanitised; then it is installed, or dropped.
//
// Fields behind the comment "rules:" are no states. The rules read them, and no change
// moves them.
type State struct {
	Role    state.Role
	Susp    Susp
	Conns   [MaxPeers]Connection
	Volumes []Volume

	// rules:
	WaitForData bool // on-no-data-accessible is suspend-io
	Cluster     bool // there are more than two nodes
	Resuming    bool // applications wait for us to be Primary again
}

// Connection is the state of a connection.
type Connection struct {
	State   state.Conn
	Role    state.Role // the peer's
	Fencing bool       // I/O waits until the peer is back or fenced: what SuspFencing sums up

	// rules:
	Known        bool // there is such a connection
	Fences       bool // it has a fencing policy
	Stonith      bool // which is resource-and-stonith
	TwoPrimaries bool // allow-two-primaries
	Verifies     bool // it has a verify-alg
	Parting      bool // its end was agreed on
	Refused      bool // the peer went on without us while we were to be Primary again
}

// Volume is the state of a volume: its own disk's, and those toward the peers.
type Volume struct {
	Disk  state.Disk
	Peers [MaxPeers]PeerDevice // by connection

	// rules:
	Alone     state.Disk // what Negotiating becomes where nobody negotiates
	PeerAlone state.Disk // and what the peers' disks are then
	Leaving   bool       // we are about to detach
	Removing  bool       // the volume is about to go
}

// PeerDevice is the state of a volume toward a peer.
type PeerDevice struct {
	Repl  state.Repl
	Disk  state.Disk // the peer's
	Pause Pause

	// rules:
	Known     bool // the peer has the volume
	Dirty     bool // the bitmap has bits
	Leaving   bool // the peer is about to detach
	Heard     bool // it has told its generations
	OwesSizes bool // its answer to our resize is outstanding
	Resizes   bool // and ours to its
}

// Move changes the state of a connection. A move that DRBD does not know is a bug.
func (n *Connection) Move(to state.Conn) {
	if n.State != to && !state.ConnMayChange(n.State, to) {
		panic(fmt.Sprintf("connection: %v -> %v", n.State, to))
	}
	n.State = to
}

// Move changes the state of our disk. Who asked for what can't be was refused before.
func (v *Volume) Move(to state.Disk) {
	if v.Disk != to && !state.DiskMayChange(v.Disk, to) {
		panic(fmt.Sprintf("disk: %v -> %v", v.Disk, to))
	}
	v.Disk = to
}

// Move changes the state of replication.
func (p *PeerDevice) Move(to state.Repl) {
	if p.Repl != to && !state.ReplMayChange(p.Repl, to) {
		panic(fmt.Sprintf("replication: %v -> %v", p.Repl, to))
	}
	p.Repl = to
}

// PauseIf sets or takes away a reason for a pause.
func (p *PeerDevice) PauseIf(on bool, why Pause) {
	if p.Pause &^= why; on {
		p.Pause |= why
	}
}

// CopyTo makes to the same state, in memory of its own.
func (s *State) CopyTo(to *State) {
	volumes := append(to.Volumes[:0], s.Volumes...)
	*to = *s
	to.Volumes = volumes
}

// NoFencing has I/O wait no more for the peers of these connections, a bit each.
func (s *State) NoFencing(conns uint32) {
	for i := range s.Conns {
		if conns&(1<<i) != 0 {
			s.Conns[i].Fencing = false
		}
	}
}

// LostContact tells whether a peer may have gone on alone with a volume: it had good
// data when it went, and nobody has fenced it.
func (s *State) LostContact(vol, conn int) bool {
	return s.Conns[conn].State < state.Connected && vol < len(s.Volumes) && s.Volumes[vol].Peers[conn].Disk > state.Outdated
}

// HasData tells whether this node or a connected peer has good data of a volume.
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

// ReachesData tells whether somebody has good data of a volume who is going to stay, or
// who completes our half-synchronised disk.
func (s *State) ReachesData(vol int) bool {
	v := &s.Volumes[vol]
	for i := range v.Peers {
		if p := &v.Peers[i]; p.Known && p.Disk == state.UpToDate && (p.Repl >= state.Established && !p.Leaving || p.Repl.IsTarget()) {
			return true
		}
	}
	return v.Disk == state.UpToDate
}

// Degraded tells whether we are Primary and no good data of a volume can be reached.
func (s *State) Degraded(vol int) bool { return s.Role == state.Primary && !s.HasData(vol) }

// PeerUpToDate tells whether a peer is there with good data in all volumes.
func (s *State) PeerUpToDate(conn int) bool {
	for i := range s.Volumes {
		if p := &s.Volumes[i].Peers[conn]; p.Disk != state.UpToDate || p.Repl != state.Established {
			return false
		}
	}
	return len(s.Volumes) > 0
}
