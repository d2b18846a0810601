package replication

import (
	"iter"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/standing"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// A resource with more than two nodes is a cluster. There nothing is decided when two nodes meet:
// each tells its peers where it stands, and whenever something has changed looks at all of them
// and does what is due (settle9.go). This file has what that needs.

// membership is what a resource knows of its cluster.
type membership struct {
	is        bool      // see considerCluster
	unsettled bool      // something has changed that settle9 looks at
	ruling    nodes.Set // Primaries with data, when the cluster last made a change
	reached   nodes.Set // nodes that ever had a part in one
	losses    uint32    // connections that broke
	asked     uint32    // of them: before we last asked the cluster who is Primary
	looked    uint32    // and before it last answered
	flushes   uint64    // that we have asked for
	bereft    bool      // a Primary has gone since, and may go on elsewhere
}

// place is where a volume stands in its cluster.
type place struct {
	stamp   standing.Stamp // of our disk; of a Primary: of what applications see
	leads   bool           // we are Primary, and have data
	follows bool           // our disk has the data of a Primary, and gets its writes
	vouched bool
	writers nodes.Set // peers whose writes we get, or have not come to rest with
	resting bool      // their last ones are being flushed
	pending int       // writes of which we don't know who else has them
	sure    uint64    // how far the writes before those got
	sureIn  uint64    // the line of stamps in which sure counts
	watches bool      // something waits for writes to get further
	yields  bool      // it has voted for a resize that makes it Inconsistent: a new generation gets no answer yet

	closed bool // requests wait until the peers have said whether they follow
	turn   turn
	next   uint64 // the generation that we have promised, while we ask
	asked  int64  // when the peers were last asked, Event.Now
	marks  int    // bits are on their way to the disk: a resync writes nothing

	choosesBy int64 // a second Primary is lost: how long requests wait for the servers to lose it, too

	witness   witness
	excusedBy nodes.Set // The peers that we have left with an Outdated disk, and have not met since.
}

// turn is how far the beginning of a generation is.
type turn uint8

const (
	turnNone   turn = iota
	turnWanted      // a write waits for it
	turnAsks        // the peers are asked whether they are there
	turnTells       // it has begun, and is not stable everywhere yet
	turnShows       // it is stable, and the peers that do not follow are yet to become its witnesses
)

// promise is the generation that a Primary last said it is about to begin: see promise9.go.
type promise struct {
	next, after uint64
	fed         bool // we got its writes then
	kept        bool // we have its word that it has begun
}

// course is which way data go between two nodes.
type course uint8

const (
	courseNone course = iota
	courseGive
	courseTake
)

// dealings is what two nodes of a cluster have to do with each other about a volume, as long as
// their connection lasts.
type dealings struct {
	heard, sent standing.Standing
	hears       bool               // heard is set
	next        *standing.Standing // it counts from the next P_STATE on
	nextSaid    *uuid9.Said        // and so do these
	last        wire.StateWord     // the peer's last P_STATE
	claim       state.Disk         // the peer's disk by its own word
	quorate     bool               // and whether it has quorum
	word        wire.StateWord     // our last P_STATE
	serial      uint32
	fedFrom     uint64 // the peer is Primary: we get its writes from here on

	ruled uuid9.Kin // what a policy or an administrator has made us to the peer
	loser uint64    // as long as the one who gives way has this generation

	offered bool   // the peer's bitmap is here, and not answered
	replied bool   // ours is on its way
	crossed bool   // both offered at once
	unsent  bool   // our offer waits for its bits to be written: the peer has no bitmap of it
	failed  bool   // a resync from the peer left blocks out
	needs   uint64 // what the source sent has writes up to here
	missed  uint64 // it lacked one here

	course course     // a kernel has decided on a resync
	stale  bool       // before we got the data elsewhere
	bereft bool       // its disk is Consistent because its Primary has gone
	stable bool       // it knows that our data are at rest
	pinged bool       // it is yet to answer a ping
	flush  flushAsked // the peer is Primary: what we last asked of it
}

// flushAsked is a P_FLUSH_REQUESTS of ours.
type flushAsked struct {
	seq    uint64
	source *PeerDevice
	moves  uint32 // of the source, which tell one resync from the next
	acked  bool   // by the source

	written uint64 // of the resync, when we asked
	again   bool   // an earlier one of this resync was answered
}

func (f flushAsked) isFor(p *PeerDevice) bool { return f.source == p && f.moves == p.moves }

// ours tells whether the peer is urbd, and says where it stands. A kernel doesn't: kernel9.go.
func (n *Connection) ours() bool { return n.has(wire.FFStanding) }

// members are the peers that a volume replicates with.
func (d *Device) members() iter.Seq[*PeerDevice] {
	return func(yield func(*PeerDevice) bool) {
		for _, p := range d.pds() {
			if p != nil && p.established() && p.conn.usable() && !yield(p) {
				return
			}
		}
	}
}

// source is the peer that we get a resync from, or are about to; nil if there is none.
func (d *Device) source() *PeerDevice {
	for _, p := range d.pds() {
		if p != nil && (p.repl.IsTarget() || p.repl == state.Behind) {
			return p
		}
	}
	return nil
}

// self is the set of this node alone.
func (c *Core) self() nodes.Set { return nodes.Of(int(c.cfg.NodeID)) }

// node is the set of the peer alone.
func (n *Connection) node() nodes.Set { return nodes.Of(int(n.peer)) }

// unsettle has settle9 look at everything.
func (c *Core) unsettle() { c.cluster.unsettled = c.cluster.is }

// restamp gives a disk a stamp that no other has.
func (d *Device) restamp(rank standing.Rank) {
	d.place.stamp, d.place.follows = standing.Stamp{Rank: rank, Line: d.c.random()}, false
	d.askAnew()
}

// askAnew makes void what the peers have said so far: they answer what they hear next.
func (d *Device) askAnew() {
	for _, p := range d.pds() {
		if p != nil {
			p.marked = 0
			if p.conn.usable() {
				p.words().serial++
			}
		}
	}
	d.c.unsettle()
}

// awaitsTurn tells whether a write has to wait for a new generation, and has that begun: a node that
// does not get the write may have the present one.
func (d *Device) awaitsTurn() bool {
	c := d.c
	if d.place.turn == turnNone && d.newUUID && c.role == state.Primary && d.goesOn() {
		d.place.turn = turnWanted
		d.superHold++
		c.unsettle()
	}
	return d.place.turn != turnNone
}

// goesOn tells whether a Primary may go on without those that are not there.
func (d *Device) goesOn() bool {
	return !d.c.noQuorum && d.c.susp&^SuspUser == 0 && !d.c.failIO && d.hasData()
}

// peerServes tells whether a peer has what applications see.
func (d *Device) peerServes() bool {
	for p := range d.members() {
		if p.disk == state.UpToDate {
			return true
		}
	}
	return false
}

// shows tells whether a generation has all that applications were told is written.
func (d *Device) shows(gen uint64) bool {
	return d.ids.Exposed == 0 || d.ids.MayExpose(gen) || d.succeeds(gen, d.ids.Exposed, d.c.cfg.NodeID)
}

// succeeds reports whether the given Primary may have begun gen right after parent.
func (d *Device) succeeds(gen, parent uint64, primary uint8) bool {
	return uuid9.IsChild(gen, parent, int(primary)) || d.isRecordedSuccessor(gen, parent)
}

// shownOrOwn is the generation that a Primary shows, or a Secondary has.
func (d *Device) shownOrOwn() uint64 {
	if d.place.leads {
		return d.ids.Exposed
	}
	return d.ids.Current()
}

// anyMember tells whether something holds of one of the peers.
func (d *Device) anyMember(holds func(*PeerDevice) bool) bool {
	for p := range d.members() {
		if holds(p) {
			return true
		}
	}
	return false
}
