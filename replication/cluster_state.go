package replication

import (
	"iter"

	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/kernelpeer"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file has the state that the rules of a cluster work on, and small helpers for them. cluster_step.go runs the
// rules.
//
// A member is a peer with which a volume replicates now. A leader is a Primary that has announced its data, and a disk
// follows it if it has those data and gets its writes. A stamp names the data of a disk within their generation: it has
// a random line, and a position that counts the writes on that line. A server is a peer whose disk a diskless node
// uses.

// membership is what a resource knows about its cluster.
type membership struct {
	active         bool      // The resource follows the rules of a cluster.
	rulesDue       bool      // Something has changed, so the rules must run again.
	knownPrimaries nodes.Set // The Primaries with data, as the last committed transaction reported them.
	reached        nodes.Set // All nodes that have ever taken part in a committed transaction.
	lastReach      nodes.Set // The nodes that took part in the last committed transaction.
	losses         uint32    // Counts the volumes' established connections that have broken.
	lossesAsked    uint32    // The value of losses when we last asked the cluster who is Primary.
	lossesAnswered uint32    // The value of losses that the cluster's last answer covers.
	flushes        uint64    // How many P_FLUSH_REQUESTS we have sent.
	primaryLost    bool      // A Primary's connection broke, and the cluster has not yet said whether it still writes.
	awaitsQuorum   bool      // We are a Primary that has lost the default quorum, and has not got it back.
}

// clusterState is the state of a volume in its cluster.
type clusterState struct {
	stamp              peerreport.Stamp // Names the data of our disk. On a Primary it names the data that applications see.
	leads              bool             // We are Primary, and have data on our own disk or on a peer's.
	lacksStamp         bool             // We attached a disk as Primary and have not evaluated it, so stamp may not name its data.
	undercounts        bool             // We lead, and stamp may lack writes of the other Primary: see leapPastOtherWriter.
	joinedBesideTwo    bool             // Our disk began to follow two Primaries, and was compared with only one of them.
	follows            bool             // Our disk has the data of a Primary, and gets its writes.
	knownCurrent       bool             // No absent node can have written without this disk, so it may become UpToDate.
	writers            nodes.Set        // The peers that write to us, or did so and whose last writes are not yet stable and marked.
	flushingLostWriter bool             // The last writes of a lost Primary are being flushed.
	pendingPeerAcks    int              // How many writes wait for the P_PEER_ACK that says which nodes have them.
	knownUpTo          uint64           // The stamp's position just before those writes.
	pendingBeforeStamp int              // How many of those writes came before the stamp was replaced.
	watchesWrites      bool             // A rule waits for the stamp to advance, so each write runs the rules again.
	// We voted for a resize that makes our disk Inconsistent, so we do not answer a Primary that wants to
	// begin a generation.
	yieldsToResize bool

	awaitsFollowers bool  // Requests wait until the peers have said whether they follow us.
	askedAt         int64 // When we last asked the peers (Event.Now).
	marksBeingSaved int   // Counts bitmap writes that must finish before a resync writes its next block.

	// After the loss of a second Primary, requests wait until this time at most for our servers to lose that
	// Primary too. It is 0 when nothing waits.
	survivorDeadline int64

	aside      bool        // The volume has no quorum because it is being added or removed: see reviewAside.
	agreedSize unit.Sector // The size of the last resize that was committed while we had no disk, or 0.
	// sizesTold makes growIfAllHaveRoom check whether all disks have room for a larger volume. It is set by an attach,
	// whenever the volume's size is determined again, and when a refused growth is to be retried.
	sizesTold bool
	// growthRefused counts how often in a row the cluster has refused that growth, up to growthTries.
	growthRefused int

	partialGeneration uint64 // The generation that the last resync was bringing. It counts while our disk is Inconsistent.
	rechecks          bool   // We were demoted without quorum, and have not had the resync of resync_recheck.go.

	// passedTo has the peers to which we have offered a single pass (see resync_unstable_source.go), and which have not
	// said since that our Primaries write to them. These peers count as lacking every write that reaches us, because
	// the pass may have overwritten a write that reached them first.
	passedTo nodes.Set

	// mayHaveFailedWrite has the peers on which a write may have succeeded that our disk has failed. A disk that sees
	// no other good disk stays UpToDate after a failed write, and its stamp counts that write. Only our bits toward
	// these peers show the difference.
	mayHaveFailedWrite nodes.Set

	holdoffEnds  int64 // If our disk fails a write before this time, it accepts no resync until then.
	delaysResync bool  // Our disk has failed such a write, and holdoffEnds has not come yet.

	awaited      awaitedVotes // The votes that our peers have yet to store.
	currentVoter currentVoter // The newest generation that we know to have been in use.
	excludedBy   nodes.Set    // The peers that exclude us from quorum: we left them Outdated, and have not met them since.
}

// peerExchange is the state of a volume between two nodes of a cluster. It lasts as long as their connection.
type peerExchange struct {
	heard, sent peerreport.Report  // The last status report that we got from the peer, and the last one that we sent.
	hasReport   bool               // We have received a status report from the peer.
	next        *peerreport.Report // A status report that takes effect with the peer's next P_STATE.
	nextUUIDs   *uuid9.Ancestry    // Generations that take effect with the peer's next P_STATE.
	last        wire.StateWord     // The peer's last P_STATE.
	claimedDisk state.Disk         // The state of the peer's disk, as the peer reports it.
	quorate     bool               // The peer reports that it has quorum.
	word        wire.StateWord     // Our last P_STATE.
	serial      uint32             // Grows when we want a fresh answer. The peer echoes it in its status report.
	fedFrom     uint64             // If the peer is Primary, the position of its stamp from which we get its writes.

	sizeMismatch sizeMismatch // Why the size of the peer's volume keeps us from connecting.

	resolvedRelation uuid9.Relation // How our generation relates to the peer's by the decision of a policy or an administrator.
	losingGeneration uint64         // The generation that lost that decision. The decision holds while the losing node has it.
	losesUnasked     bool           // No one decided: the losing disk is Inconsistent, and takes the data of any source.

	offer cluster.Offer // How far the offer of a resync between the two nodes has got.
	// resyncFailed is true if a resync from the peer's present disk left blocks out, and our disk has not been UpToDate
	// since.
	resyncFailed   bool
	needs          uint64 // The data that the source has sent contain writes up to this stamp position.
	missed         uint64 // The position of the last write of a third node that we got and the peer did not.
	unstableSource unstableSource
	givesPass      bool // Our last offer to the peer was that of a single pass.

	kernel kernelpeer.Mirror // What the peer has decided, if it is a kernel.
	pinged bool              // The kernel peer has yet to answer a ping.
	flush  flushAsked        // Our last P_FLUSH_REQUESTS to the peer, which is Primary.
}

// flushAsked describes a P_FLUSH_REQUESTS that we have sent as a resync target.
type flushAsked struct {
	seq    uint64      // The number of the request, which its answer repeats.
	source *PeerDevice // Our resync source, which has to answer.
	moves  uint32      // The source's count of state changes, which tells one resync from the next.
	acked  bool        // The source has answered.

	written uint64 // How many answers of the resync had been written when we asked.
	again   bool   // An earlier request of the same resync has been answered.
}

// isFor reports whether the request belongs to the present resync from p.
func (f flushAsked) isFor(p *PeerDevice) bool { return f.source == p && f.moves == p.replChanges }

// members returns the peers that the volume replicates with.
func (d *Device) members() iter.Seq[*PeerDevice] {
	return func(yield func(*PeerDevice) bool) {
		for _, p := range d.peerDevices() {
			if p != nil && p.established() && p.conn.usable() && !yield(p) {
				return
			}
		}
	}
}

// source returns the peer that we get a resync from, or are about to. It returns nil if there is none.
func (d *Device) source() *PeerDevice {
	for _, p := range d.peerDevices() {
		if p != nil && (p.repl.IsTarget() || p.repl == state.Behind) {
			return p
		}
	}
	return nil
}

// self returns the set that contains only this node.
func (c *Core) self() nodes.Set { return nodes.Of(int(c.cfg.NodeID)) }

// node returns the set that contains only the peer.
func (n *Connection) node() nodes.Set { return nodes.Of(int(n.peer)) }

// setStamp replaces the stamp of our disk. If the new stamp has another line or a lower count, the writes that still
// wait for a P_PEER_ACK have no valid position in it. The new stamp names data that contain those writes, so each of
// them gets the stamp's position. Our status report has the flag HasUntrackedWrites until their P_PEER_ACK has come.
func (d *Device) setStamp(s peerreport.Stamp) {
	cs := &d.cluster
	if cs.pendingPeerAcks > 0 && (s.Line != cs.stamp.Line || s.At < cs.stamp.At) {
		cs.pendingBeforeStamp = 0
		for w := range d.pendingWrites(nil) {
			w.at, w.beforeStamp = s.At, true
			cs.pendingBeforeStamp++
		}
	}
	cs.stamp = s
}

// restamp gives our disk a stamp that no other disk has. The disk no longer follows a Primary.
func (d *Device) restamp(rank peerreport.Rank) {
	d.setStamp(peerreport.Stamp{Rank: rank, Line: d.c.random()})
	d.cluster.follows = false
	d.invalidateAnswers()
}

// invalidateAnswers discards the peers' answers to our earlier status reports. They answer again when they get the next
// one.
func (d *Device) invalidateAnswers() {
	for _, p := range d.peerDevices() {
		if p != nil {
			p.lastMarkedAt = 0
		}
	}
	d.askForReports()
}

// askForReports makes each connected peer count as silent until it has answered our next status report.
func (d *Device) askForReports() {
	for _, p := range d.peerDevices() {
		if p != nil && p.conn.usable() {
			p.exchange().serial++
		}
	}
	d.c.markRulesDue()
}

// mayGoOnAlone reports whether a Primary may continue to write without the absent nodes. A volume that is set aside may
// not, although the resource has quorum.
func (d *Device) mayGoOnAlone() bool {
	return !d.c.noQuorum && !d.isAside() && d.c.susp&^SuspUser == 0 && !d.c.failIO && d.hasData()
}

// peerServes reports whether a peer's disk is UpToDate, and so has the data that applications see.
func (d *Device) peerServes() bool {
	for p := range d.members() {
		if p.disk == state.UpToDate {
			return true
		}
	}
	return false
}

// hasAnsweredWrites reports whether generation gen contains every write that our applications were told is done.
func (d *Device) hasAnsweredWrites(gen uint64) bool {
	return d.showsNoGeneration() || d.gens.MayExpose(gen) || d.succeeds(gen, d.gens.Exposed(), d.c.cfg.NodeID)
}

// showsNoGeneration reports whether applications have seen nothing yet, or only a disk that has never had data.
func (d *Device) showsNoGeneration() bool {
	return d.gens.Exposed() == 0 || d.gens.MayExpose(uuid.JustCreated)
}

// succeeds reports whether the given Primary may have begun gen right after parent.
func (d *Device) succeeds(gen, parent uint64, primary uint8) bool {
	return uuid9.IsChild(gen, parent, int(primary)) || d.isRecordedSuccessor(gen, parent)
}

// shownOrOwn returns the generation that applications see if we are a Primary with data, and that of our disk
// otherwise.
func (d *Device) shownOrOwn() uint64 {
	if d.cluster.leads {
		return d.gens.Exposed()
	}
	return d.gens.Current()
}

// anyMember reports whether holds is true for at least one peer that the volume replicates with.
func (d *Device) anyMember(holds func(*PeerDevice) bool) bool {
	for p := range d.members() {
		if holds(p) {
			return true
		}
	}
	return false
}
