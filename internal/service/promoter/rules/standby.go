package rules

import "time"

// This file decides when a node that does not run the service tries to become Primary. The promoters do not negotiate.
// A node waits longer if it has a higher node-id, has no good disk, or has seen the service fail here, so that the most
// suitable node usually tries first.

const (
	rankPause     = 250 * time.Millisecond // Keeps two equal nodes from asking for the same votes at once.
	disklessPause = 3 * time.Second        // A node with a disk has had several tries by then.
	retryPause    = 300 * time.Millisecond // After a promotion that was refused.
	connectGrace  = 5 * time.Second        // After a boot. A node that was promoted by force meanwhile has connected by then, if it can.

	// After a failure of the service a node backs off for firstFailurePause, and twice as long after each further
	// failure. The backoff counts from the node's demotion, so the node whose failures are oldest tries next.
	firstFailurePause = 2 * time.Second
	lastFailurePause  = 128 * time.Second

	// A node forgets its failures when the service has run on it for stableHere, or on a peer for stableElsewhere. The
	// latter is longer because a node sees only the peer's role, and a start may take long to fail.
	stableHere      = time.Minute
	stableElsewhere = 5 * time.Minute
)

// standby is what a node has seen of the Primaries.
type standby struct {
	since     time.Duration // When this node was demoted, or its promoter started.
	freeSince time.Duration // Since then this node could be promoted, or 0.
	retryAt   time.Duration

	primary      string // The peer that was last seen as Primary, unless this node has had the service since.
	primarySince time.Duration
}

func (m *Machine) stepStandby(f *Facts, d *Decision) {
	r, s := f.Resource, &m.standby
	m.watchPrimary(f)
	isWanted := r != nil && r.IsFit && (f.Intent == Compete || f.Intent == Take)
	if !isWanted || !r.IsPrimary && !r.MayPromote {
		s.freeSince = 0
		return
	}
	if s.freeSince == 0 {
		s.freeSince = f.Now
	}
	switch {
	case m.job != NoJob:
	case r.IsPrimary && r.HasQuorum && !r.IsReplaced: // It makes no difference who has promoted this node.
		m.standby = standby{}
		m.enter(Mounting, f)
	case r.IsPrimary, r.PrimaryReturns && f.Intent != Take:
	case r.HasUnmetDisk && f.Now < m.upSince+connectGrace:
	case f.Now >= max(s.retryAt, s.freeSince+startDelay(f), m.backoffEnd(f)):
		m.begin(Promote, d)
	}
}

func (m *Machine) watchPrimary(f *Facts) {
	s := &m.standby
	switch r := f.Resource; {
	case r == nil || r.Primary == "":
		s.primarySince = f.Now
		// A peer has run the service since this node's failure, and has lost it for another reason than a failure.
		if r != nil && s.primary != "" && !r.PeerHasFailed {
			m.Failures, m.Failure = 0, ""
		}
	case r.Primary != s.primary:
		s.primary, s.primarySince = r.Primary, f.Now
	case f.Now-s.primarySince >= stableElsewhere:
		m.ForgetFailures()
	}
}

// startDelay returns how long this node waits, so that more suitable nodes try first.
func startDelay(f *Facts) time.Duration {
	r := f.Resource
	if f.Intent == Take {
		return 0
	}
	pause := time.Duration(r.Rank) * rankPause
	if !r.HasDisk {
		pause += disklessPause
	}
	return pause
}

// backoffEnd returns when the backoff from this node's failures ends.
func (m *Machine) backoffEnd(f *Facts) time.Duration {
	isFailOver := f.Resource.PrimaryIsLost && m.standby.primary != "" // The service has not failed, so earlier failures do not delay it.
	if m.failureState.count == 0 || isFailOver || f.Intent == Take {
		return 0
	}
	return m.standby.since + startDelay(f) + m.failurePause()
}
