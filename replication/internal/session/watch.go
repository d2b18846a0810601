package session

// This file has the fast failure detection for a peer that somebody waits for. It finds a dead peer in less than two
// seconds, where DRBD's default timeouts take ten. A peer whose disk is slow still answers pings, and is dropped only
// by the options timeout and ko-count.

// These times are in nanoseconds.
const (
	// A peer that a request waits for, or a Primary that is in use, is pinged after this much silence.
	silenceOfAwaitedPeer = 250e6

	// A Primary counts as in use for so long after it has sent data or asked for a lease.
	primaryStaysActive = 10e9

	// SilenceOfDeadPeer is the shortest silence after which the fast failure detection drops a peer. TCP retransmits a
	// packet after about 0.2, 0.6 and 1.4 seconds, and later on a link with queues. The third retransmission recovers
	// from an outage of one second.
	SilenceOfDeadPeer = 1800e6
)

type watch struct {
	progressAt int64 // Since when the oldest request that waits for the peer may have waited.

	leaseAskedAt   int64 // When the peer last asked for a read lease, which a Primary does while applications read.
	sparedSince    int64 // The start of the last silence in which quorum needed the peer at its early deadline.
	shortenedSince int64 // The start of the last silence in which ShortenDeadline was called.
	peerLeaves     bool

	conflictAt    int64 // When the peer reported a write conflict in an epoch that it has not yet reported as stable, or 0.
	conflictEpoch uint32
}

// RequestsMoved notes that the peer has answered a request, or that requests have begun to wait for it. Either starts the
// timeout for its answers anew.
func (s *Session) RequestsMoved(now int64) { s.watch.progressAt = now }

// WaitingSince returns since when the requests that wait for the peer have seen no progress.
func (s *Session) WaitingSince() int64 { return s.watch.progressAt }

// LeaseAsked notes that the peer has asked for a lease.
func (s *Session) LeaseAsked(now int64) { s.watch.leaseAskedAt = now }

// AbsenceAnnounced notes that the peer's daemon is about to be replaced.
func (s *Session) AbsenceAnnounced() { s.watch.peerLeaves = true }

// ExpectsAbsence reports whether the peer has announced that its daemon is being replaced. Its silence is then no sign
// of its death.
func (s *Session) ExpectsAbsence() bool { return s.watch.peerLeaves }

// SuspicionDue returns when the fast failure detection pings the peer early, or 0 if nothing depends on that peer.
// isAwaited says that a request waits for the peer.
func (s *Session) SuspicionDue(now int64, isAwaited, isPrimary bool) int64 {
	switch {
	case isAwaited:
		return max(s.silentSince(), s.watch.progressAt) + silenceOfAwaitedPeer
	case isPrimary && now < max(s.pings.lastData, s.watch.leaseAskedAt)+primaryStaysActive:
		return s.silentSince() + silenceOfAwaitedPeer
	}
	return 0
}

// IsSuspect reports whether the peer has been silent for so long that a node which waits for it would ping it.
func (s *Session) IsSuspect(now int64) bool { return now >= s.silentSince()+silenceOfAwaitedPeer }

// ShortenDeadline notes that a transaction waits for the peer, often because another node has lost it. A peer that has
// been silent for long then gets only ping-timeout for its answer. Otherwise each node in turn would wait the whole
// time. This holds until the peer's next packet.
func (s *Session) ShortenDeadline() { s.watch.shortenedSince = s.silentSince() }

// Spare exempts the peer from its early deadline, because quorum needs it. This holds until the peer's next packet.
func (s *Session) Spare() { s.watch.sparedSince = s.silentSince() }

// IsSpared reports whether Spare was called during the peer's present silence.
func (s *Session) IsSpared() bool { return s.watch.sparedSince == s.silentSince() }

// RestartTimeout restarts the timeout of a spared peer, because quorum no longer needs it.
func (s *Session) RestartTimeout(now int64) { s.watch.sparedSince, s.pings.oldestAt = 0, now }

// ConflictReported notes that the peer has refused a write of the given epoch in favour of its own. DRBD 8.4 may forget to
// report such an epoch as stable, so the first such epoch gets a timeout.
func (s *Session) ConflictReported(now int64, epoch uint32) {
	s.mustBeOpen()
	if s.watch.conflictAt == 0 {
		s.watch.conflictAt, s.watch.conflictEpoch = now, epoch
	}
}

// ConflictSince returns since when that epoch has waited for its barrier ack, or 0.
func (s *Session) ConflictSince() int64 { return s.watch.conflictAt }
