package kernelpeer

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/transport/wire"
)

// This file decides when our disk and that of a peer with kernel DRBD may differ although both are UpToDate in one
// generation, and which way the blocks are copied then. That happens mostly after a third node has resynchronised one
// of the two disks. Two urbd nodes would compare their stamps, but a kernel has none, so we can only suspect it.
//
// A suspicion ends in one of three ways. The source of our resync confirms that the kernel is equal, by naming it in a
// P_PEERS_IN_SYNC. Or the kernel and we get the same Primary's writes for a while (NoteFollowing). Or we request a
// resync of the marked blocks (Remedy).

// suspicions is the part of a Mirror that these decisions need. Times are in ns.
type suspicions struct {
	copies    int       // How often the kernel has granted a resync that resolves a suspicion.
	refusals  int       // How often it has refused one since.
	asked     Direction // The direction of the last of those requests, while it is unanswered.
	copiedAt  int64     // When the kernel last granted such a request, or 0.
	notBefore int64     // We make no request before this time.
	source    nodes.Set // The source of our last resync. Until notBefore it may still confirm that the kernel is equal to it.
	lapses    bool      // If that source stays UpToDate until notBefore, our suspicion ends without a confirmation.

	// These describe the last resync from the kernel.
	wasAgreed bool      // A node has requested it, as opposed to a resync that follows from a comparison of the disks.
	named     nodes.Set // The nodes that the kernel has named in P_PEERS_IN_SYNC.

	trustAt         int64 // When our suspicion ends if the kernel and we go on following one Primary, or 0.
	missedMeanwhile bool  // The kernel has missed a write since trustAt was set.

	missedLastWrite bool // The kernel lacks the last write of a third node, and has not been synchronised since.

	// A resync marks its blocks on the target alone, so our own bitmap cannot show that a third node has changed the
	// kernel's disk. The nodes learn that from the number of dirty bits in each other's P_UUIDS110.
	hasBits  bool // The kernel has announced bits toward us, and nothing has shown since that they are gone.
	toldBits bool // We have announced bits toward the kernel.
}

const (
	// maxRequests limits the granted requests on one connection, and the refused ones in a row. In a ring of four or
	// more nodes no source reaches all peers of its target, so each resync leaves a suspicion that needs another
	// resync. At the limit the bits stay set until the next connection.
	maxRequests = 16

	// A suspicion that returns within this time after its resync shows that blocks are being copied in a circle.
	circleTime = 60e9

	firstBackoff      = 1e8  // How long we wait after a refusal. It doubles with each refusal in a row.
	settleTime        = 10e9 // How long a source gets to begin the resyncs that resolve its own suspicions.
	confirmationDelay = 1e9  // How long after a resync we wait for the source's last P_PEERS_IN_SYNC.
)

// Remedy returns the direction of the resync that we request to resolve a suspicion, or NoResync if we have to wait.
func (m *Mirror) Remedy(b *Between, now int64) Direction {
	mayAsk := m.asked == NoResync && max(m.copies, m.refusals) < maxRequests && now >= m.notBefore
	if !mayAsk || m.Resync != NoResync {
		return NoResync
	}
	return m.DirectionBetween(b, now)
}

// Between describes us and a kernel, both with UpToDate disks of one generation.
type Between struct {
	Mine, Theirs peerreport.Report
	PeerIsLower  bool // The kernel's node-id is lower than ours.
}

// DirectionBetween returns the direction in which blocks may be copied between two UpToDate disks. A Primary with a
// good disk is the only source for its peers, so nothing is copied between two of its followers.
//
// Without such a Primary we pass our blocks on, because an administrator may have chosen them. Other nodes may be
// passing theirs on at the same time. If the suspicion returns, the lower node-id is therefore the source, which breaks
// any circle.
func (m *Mirror) DirectionBetween(b *Between, now int64) Direction {
	mine, theirs := &b.Mine, &b.Theirs
	isBack := m.copiedAt != 0 && now-m.copiedAt < circleTime
	switch {
	case mine.Writers != theirs.Writers || mine.HasTwoWriters():
		return NoResync
	case theirs.Is(peerreport.Leads):
		return FromPeer
	case mine.Is(peerreport.Leads):
		return ToPeer
	case mine.Is(peerreport.Direct):
		return NoResync
	case isBack && b.PeerIsLower:
		return FromPeer
	}
	return ToPeer
}

// BeginAsking notes that we request a resync in the direction d.
func (m *Mirror) BeginAsking(d Direction) { m.asked = d }

// Asked returns the direction of our unanswered request, or NoResync.
func (m *Mirror) Asked() Direction { return m.asked }

// EndAsking notes the answer, and returns when we may ask again.
func (m *Mirror) EndAsking(granted bool, now int64) int64 {
	m.asked, m.notBefore = NoResync, now
	m.ForgetSource()
	if granted {
		m.copies, m.refusals, m.copiedAt = m.copies+1, 0, now
	} else {
		m.notBefore += firstBackoff << m.refusals
		m.refusals++
	}
	return m.notBefore
}

// AgreeToBeTarget notes that either node has asked for a resync from the kernel.
func (m *Mirror) AgreeToBeTarget() { m.wasAgreed = true }

// BeginTarget notes that a resync from the kernel begins.
func (m *Mirror) BeginTarget() { m.named = 0 }

// HearInSync takes the nodes that a P_PEERS_IN_SYNC calls equal. self is our own node, which a kernel names when it has
// dropped its bits toward us.
func (m *Mirror) HearInSync(same, self nodes.Set) {
	m.named |= same
	m.hasBits = m.hasBits && same&self == 0
}

// HasNamed reports whether the kernel has called a node equal to itself since our last resync from it began.
func (m *Mirror) HasNamed(node uint8) bool { return m.named.Has(int(node)) }

// announcesBits reports whether a P_UUIDS110 says that a consistent disk has bits toward its receiver.
func announcesBits(u *wire.UUIDs110) bool {
	return u.DirtyBits > 0 && u.Flags&wire.UUIDFlagInconsistent == 0
}

// HearBits takes a P_UUIDS110 that the kernel has sent over an established connection. The bits that a kernel announces
// when it connects do not count, because it drops them in silence if no resync follows.
func (m *Mirror) HearBits(u *wire.UUIDs110) { m.hasBits = announcesBits(u) }

// TellBits notes a P_UUIDS110 that we send over an established connection.
func (m *Mirror) TellBits(u *wire.UUIDs110) { m.toldBits = announcesBits(u) }

// BitsAreNews reports whether the kernel has yet to hear that we have bits toward it, or that we have none any more.
func (m *Mirror) BitsAreNews(weHaveBits bool) bool { return weHaveBits != m.toldBits }

// HasBits reports whether the kernel knows of blocks in which its disk may differ from ours. We must not call such a
// kernel equal to the target of our resync, because the two would drop their bits toward each other.
func (m *Mirror) HasBits() bool { return m.hasBits }

// ResyncEnd describes a resync of our disk that has just ended.
type ResyncEnd struct {
	InOneGeneration bool // Our disk had the source's generation before.
	SourceIsKernel  bool // The source names each node that it takes for equal in P_PEERS_IN_SYNC.
	ThirdWrites     bool // A third node is Primary. The source may then name no node at all.
}

// Suspicion says whether our disk may differ from that of a third kernel after a resync.
type Suspicion uint8

// These are the results of Mirror.SuspicionAfter.
const (
	NoSuspicion        Suspicion = iota
	SuspectUnlessNamed           // We equal the third disk if the source does, and the source confirms that.
	SuspectForAWhile             // The source may not confirm, but resyncs the third disk itself. We step in only if it is lost.
	SuspectAnyway
)

// Third describes a third kernel that has a disk.
type Third struct {
	WasSuspected bool // We suspected it before the resync.
	IsBehind     bool // Its disk is consistent but not UpToDate, so it may lack writes that the source has.
	IsTarget     bool // Its disk is Inconsistent. Its own source may have other data than ours.
}

// SuspicionAfter returns how far we suspect a third kernel after a resync from this peer. If a comparison within one
// generation has caused the resync, the source has just met us, and may not know yet whether it equals the other nodes.
// A requested resync must leave a weaker suspicion, or the nodes would copy its blocks in a circle for ever.
func (m *Mirror) SuspicionAfter(end ResyncEnd, third Third) Suspicion {
	switch {
	case end.InOneGeneration && !third.IsTarget && (third.WasSuspected || !m.wasAgreed):
		return SuspectAnyway
	case end.SourceIsKernel && !end.ThirdWrites:
		return SuspectUnlessNamed
	case third.IsBehind:
		return SuspectAnyway
	case end.SourceIsKernel:
		return SuspectForAWhile
	}
	return NoSuspicion
}

// AwaitConfirmation delays our request until the source of our resync has had time to name the kernel in a
// P_PEERS_IN_SYNC. It returns the end of that time. suspicion is SuspectUnlessNamed or SuspectForAWhile.
func (m *Mirror) AwaitConfirmation(suspicion Suspicion, source uint8, now int64) int64 {
	m.source, m.lapses = nodes.Of(int(source)), suspicion == SuspectForAWhile
	return m.AwaitConfirmationAgain(now)
}

// AwaitConfirmationAgain begins the wait of AwaitConfirmation anew when the kernel's own resync has ended, because the
// source cannot have named it any earlier. It returns the end of that wait, or 0 if we are not waiting.
func (m *Mirror) AwaitConfirmationAgain(now int64) int64 {
	if m.source == 0 {
		return 0
	}
	m.notBefore = now + confirmationDelay
	if m.lapses {
		m.notBefore = now + settleTime
	}
	return m.notBefore
}

// WaitsUntil reports whether one of our waits still ends at that time.
func (m *Mirror) WaitsUntil(at int64) bool { return at == m.notBefore || at == m.trustAt }

// IsLeftToSource reports whether our suspicion is a SuspectForAWhile.
func (m *Mirror) IsLeftToSource() bool { return m.lapses }

// ReviewSource re-evaluates a SuspectForAWhile, and reports whether it has just ended. upToDate are the peers with an
// UpToDate disk. If the source is not among them, we have to resolve the suspicion ourselves.
func (m *Mirror) ReviewSource(upToDate nodes.Set, now int64) (hasEnded bool) {
	switch {
	case upToDate&m.source == 0 || m.missedLastWrite:
		m.notBefore = now
	case now < m.notBefore:
		return false
	default:
		hasEnded = true
	}
	m.ForgetSource()
	return hasEnded
}

// ForgetSource ends the wait that AwaitConfirmation has begun, because another resync has changed our disk or is about to.
func (m *Mirror) ForgetSource() { m.source, m.lapses = 0, false }

// AwaitsConfirmationFrom reports whether our suspicion of the kernel ends if the source names that kernel. isTarget
// says that the kernel's disk is Inconsistent.
func (m *Mirror) AwaitsConfirmationFrom(source uint8, isTarget bool, now int64) bool {
	return m.source.Has(int(source)) && (isTarget || now < m.notBefore) && !m.missedLastWrite
}

// NoteWrite notes whether the kernel has missed the latest write of a third node.
func (m *Mirror) NoteWrite(missed bool) {
	m.missedLastWrite, m.missedMeanwhile = missed, m.missedMeanwhile || missed
}

// NoteFollowing notes whether a suspect kernel and we both follow one Primary with a good disk. The suspicion ends when
// that has been so for gracePeriod, and the kernel has missed no write. If such a wait begins now, until is its end.
func (m *Mirror) NoteFollowing(bothFollow bool, now, gracePeriod int64) (hasEnded bool, until int64) {
	switch {
	case !bothFollow:
		m.trustAt = 0
	case now < m.trustAt:
	case m.trustAt == 0 || m.missedMeanwhile:
		m.trustAt, m.missedMeanwhile = now+gracePeriod, false
		return false, m.trustAt
	default:
		m.trustAt = 0
		return true, 0
	}
	return false, 0
}
