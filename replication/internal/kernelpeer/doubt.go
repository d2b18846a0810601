package kernelpeer

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/standing"
)

// This file decides when two UpToDate disks of one generation may differ, and which way the blocks are copied then.

// doubts is the part of a Mirror that these decisions need. Times are in ns.
type doubts struct {
	asks      int       // How often we have asked the kernel for a resync that settles a doubt.
	asked     Direction // The direction of the last of those requests, while it is unanswered.
	notBefore int64     // We make no request before this time.
	witness   nodes.Set // Until then this source of our last resync may still say that the kernel is equal to it.

	// These describe the last resync from the kernel.
	wasAgreed bool      // A node has asked for it. It does not follow from a comparison of the disks.
	named     nodes.Set // The nodes that the kernel has named in P_PEERS_IN_SYNC.

	missedLastWrite bool // The kernel lacks the last write of a third node, and has not been synchronised since.
}

const (
	// mostAsks limits the requests on one connection. In a ring of four or more nodes no source reaches all peers of its
	// target, so each resync leaves a doubt for the next one. At the limit the bits stay set until the next connection.
	mostAsks = 16

	firstPause = 1e8 // How long we wait after a refusal of the first request. It doubles with each request.
	wordDelay  = 1e9 // How long after a resync we wait for the source's last P_PEERS_IN_SYNC.
)

// Remedy returns the direction of the resync that we ask for to settle a doubt, or NoResync if we have to wait.
func (m *Mirror) Remedy(mine, theirs *standing.Standing, now int64) Direction {
	mayAsk := m.asked == NoResync && m.asks < mostAsks && now >= m.notBefore
	if !mayAsk || m.Resync != NoResync {
		return NoResync
	}
	return DirectionBetween(mine, theirs)
}

// DirectionBetween returns the way in which blocks may be copied between two UpToDate disks. A Primary with a good disk is
// the only source for its peers, so nothing is copied between two of its followers.
func DirectionBetween(mine, theirs *standing.Standing) Direction {
	switch {
	case mine.Writers != theirs.Writers || mine.TwoWrite():
		return NoResync
	case theirs.Is(standing.Leads):
		return FromPeer
	case mine.Is(standing.Leads) || !mine.Is(standing.Direct):
		return ToPeer
	}
	return NoResync
}

// BeginAsking notes that we ask for that resync.
func (m *Mirror) BeginAsking(d Direction) { m.asked = d }

// Asked returns the direction of our unanswered request, or NoResync.
func (m *Mirror) Asked() Direction { return m.asked }

// EndAsking notes the answer, and returns when we may ask again.
func (m *Mirror) EndAsking(granted bool, now int64) int64 {
	m.asked, m.notBefore, m.witness = NoResync, now, 0
	if !granted {
		m.notBefore += firstPause << m.asks
	}
	m.asks++
	return m.notBefore
}

// AgreeToBeTarget notes that either node has asked for a resync from the kernel.
func (m *Mirror) AgreeToBeTarget() { m.wasAgreed = true }

// BeginTarget notes that a resync from the kernel begins.
func (m *Mirror) BeginTarget() { m.named = 0 }

// HearInSync takes the nodes of a P_PEERS_IN_SYNC.
func (m *Mirror) HearInSync(same nodes.Set) { m.named |= same }

// HasNamed reports whether the kernel has called a node equal to itself since our last resync from it began.
func (m *Mirror) HasNamed(node uint8) bool { return m.named.Has(int(node)) }

// ResyncEnd describes a resync of our disk that has just ended.
type ResyncEnd struct {
	InOneGeneration bool // Our disk had the source's generation before.
	SourceReports   bool // The source names each node that it takes for equal in P_PEERS_IN_SYNC.
}

// Doubt says whether our disk may differ from that of a third kernel after a resync.
type Doubt uint8

// These are the results of Mirror.DoubtAfter.
const (
	NoDoubt          Doubt = iota
	DoubtUnlessNamed       // We are as equal to a third disk as the source is, and the source says whether it is.
	DoubtAnyway
)

// DoubtAfter returns the doubt of a third kernel that a resync from this peer leaves. wasDoubted says that we doubted
// that kernel before. If a comparison within one generation has caused the resync, the source has just met us, and may
// not know yet how it stands with the other nodes. A resync that was asked for must not leave that much doubt, or the
// nodes would pass its blocks round for ever.
func (m *Mirror) DoubtAfter(end ResyncEnd, wasDoubted bool) Doubt {
	switch {
	case end.InOneGeneration && (wasDoubted || !m.wasAgreed):
		return DoubtAnyway
	case end.SourceReports:
		return DoubtUnlessNamed
	}
	return NoDoubt
}

// AwaitWord puts off our request until the source of our resync has had time to name the kernel. It returns the end of
// that time.
func (m *Mirror) AwaitWord(source uint8, now int64) int64 {
	m.witness, m.notBefore = nodes.Of(int(source)), now+wordDelay
	return m.notBefore
}

// ForgetWitness notes that another resync has changed our disk since AwaitWord.
func (m *Mirror) ForgetWitness() { m.witness = 0 }

// AwaitsWordOf reports whether our doubt of the kernel ends if the source names it.
func (m *Mirror) AwaitsWordOf(source uint8, now int64) bool {
	return m.witness.Has(int(source)) && now < m.notBefore && !m.missedLastWrite
}

// NoteWrite notes whether the kernel has missed the latest write of a third node.
func (m *Mirror) NoteWrite(missed bool) { m.missedLastWrite = missed }

// HasMissedLastWrite reports whether the kernel has lost its Primary, although it may not know that yet.
func (m *Mirror) HasMissedLastWrite() bool { return m.missedLastWrite }
