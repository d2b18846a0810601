package repeater

import (
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// This file decides when this node sends a state. It has no I/O and no clock.

// sight is what a look at the folder shows.
type sight struct {
	newest time.Time // It is zero if the folder has no state.
	sender string
	isBusy bool // Somebody is sending.
}

// standing is how fit this node is to send, beside its peers.
type standing struct {
	isFit    bool
	fitPeers []string
	rank     int // So many fit peers are to be preferred. A Secondary comes before a Primary, and then the lower node-id.
}

// standingOf takes nil for a resource that is not up.
func standingOf(r *control.Resource) (s standing) {
	if r == nil {
		return s
	}
	s.isFit = !slices.ContainsFunc(r.Devices, func(d control.Device) bool { return d.Info.DiskState != genl.UpToDate || !d.Info.HasQuorum })
	isPrimary := r.Info.Role == genl.RolePrimary
	for _, c := range r.Connections {
		lacksDisk := slices.ContainsFunc(c.PeerDevices, func(p control.PeerDevice) bool { return p.Info.DiskState != genl.UpToDate })
		if c.Info.State != genl.Connected || lacksDisk {
			continue
		}
		s.fitPeers = append(s.fitPeers, c.Net.Name)
		hasSameRole := (c.Info.Role == genl.RolePrimary) == isPrimary
		if hasSameRole && c.PeerNodeID < r.Opts.NodeID || !hasSameRole && isPrimary {
			s.rank++
		}
	}
	return s
}

// These times are counted in pauses.
const (
	// senderGrace is how long a state may be due before a node stands in for a sender that seems fit. A new sender has to
	// read the whole volume, so a short trouble of the old one must not bring that about.
	senderGrace = 6
	// rankStep is the head start of each node that is to be preferred.
	rankStep = 2
	// standBack is how long a node whose backups keep failing leaves the folder to the others, which wait while it is busy.
	standBack = senderGrace + 3*rankStep
)

const shortestPause, longestPause = 2 * time.Second, 5 * time.Minute

// turn is what one node remembers from look to look.
type turn struct {
	node   string
	period time.Duration

	newest    time.Time // As the last look has shown it.
	idleSince time.Time // Since when a state has been due and nobody has sent one. It is zero otherwise.
	failures  int       // So many backups of this node have failed in a row.
}

// pause is the time between two looks of a node that is not the sender, and between two attempts that fail.
func (t *turn) pause() time.Duration { return min(max(t.period/3, shortestPause), longestPause) }

// forget is for a look that has failed. The sender could probably not reach the folder either.
func (t *turn) forget() { t.idleSince = time.Time{} }

// ended takes the result of a backup, and returns how long to wait before the next look.
func (t *turn) ended(isStored bool) time.Duration {
	const attempts = 3
	if isStored {
		t.failures = 0
		return 0
	}
	t.failures++
	if t.failures%attempts == 0 {
		return standBack * t.pause()
	}
	return t.pause()
}

// decide returns how long to wait before the next look, or 0 if this node is to send now.
func (t *turn) decide(now time.Time, folder sight, self standing) time.Duration {
	isSender := isSameHost(folder.sender, t.node)
	// A state from the future comes from a wrong clock, and must not put backups off for years.
	age := now.Sub(folder.newest).Abs()
	if isDue := age >= t.period; !isDue || folder.isBusy || !self.isFit {
		t.forget()
		if isSender && !isDue {
			return min(t.period-age, longestPause)
		}
		return t.pause()
	}
	if t.idleSince.IsZero() || !folder.newest.Equal(t.newest) {
		t.idleSince, t.newest = now, folder.newest
	}
	pauses := self.rank * rankStep
	if slices.ContainsFunc(self.fitPeers, func(peer string) bool { return isSameHost(peer, folder.sender) }) {
		pauses += senderGrace
	}
	if isSender || now.Sub(t.idleSince) >= time.Duration(pauses)*t.pause() {
		return 0
	}
	return t.pause()
}

// isSameHost compares two names, of which one may lack the domain.
func isSameHost(a, b string) bool {
	a, b = strings.ToLower(a)+".", strings.ToLower(b)+"."
	return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
}
