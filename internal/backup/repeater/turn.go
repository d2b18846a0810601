package repeater

import (
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// This file decides when this node sends a backup. The sender is the node that has stored the newest backup. It keeps
// that job, because only its daemon has tracked the changes since. Another node takes over when a backup is overdue,
// and waits longer the lower it ranks. A node is fit if it has UpToDate disks and quorum. The file has no I/O and no
// clock.

// fitness says whether this node can send a backup, and how it ranks among its peers.
type fitness struct {
	isFit    bool
	fitPeers []string
	rank     int // The number of fit peers that rank higher. A Secondary comes before a Primary, and then the lower node-id.
}

// fitnessOf derives the fitness from the daemon's status. r is nil for a resource that is not up.
func fitnessOf(r *control.Resource) (s fitness) {
	if r == nil {
		return s
	}
	s.isFit = r.Facts.RemovedBy == "" && !slices.ContainsFunc(r.Devices, func(d control.Device) bool { return d.Info.DiskState != genl.UpToDate || !d.Info.HasQuorum })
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

// These times are in units of turn.pause.
const (
	// senderGrace is how long a backup may be overdue before a node takes over from a sender that seems fit. A new
	// sender has to read the whole volume, so a brief fault of the old one must not cause that.
	senderGrace = 6
	// rankStep is the head start of each node that is to be preferred.
	rankStep = 2
	// standBack is how long a node whose backups keep failing leaves the folder to the others, which cannot use it
	// while it is busy.
	standBack = senderGrace + 3*rankStep
)

const shortestPause, urgentPause, longestPause = 2 * time.Second, 5 * time.Second, 5 * time.Minute

// turn decides when this node sends, and has what it remembers between polls.
type turn struct {
	node   string
	period time.Duration

	newest    time.Time // As the last poll has shown it.
	idleSince time.Time // Since when a backup has been due and none has been stored. It is zero otherwise.
	failures  int       // So many backups of this node have failed in a row.
}

// pause is the time between two polls of a node that is not the sender, and between two attempts that fail.
func (t *turn) pause() time.Duration { return min(max(t.period/3, shortestPause), longestPause) }

// pauseAfter returns the pause after a poll, which is shorter while the destination lacks a backup that is needed now.
func (t *turn) pauseAfter(folder observation) time.Duration {
	if folder.isOwed || folder.newest.IsZero() {
		return min(t.pause(), urgentPause)
	}
	return t.pause()
}

// forget restarts the grace period after a failed poll, because the sender probably could not reach the folder either.
func (t *turn) forget() { t.idleSince = time.Time{} }

// succeeded returns how long after the beginning of a stored backup the next one may begin, whatever the folder shows.
func (t *turn) succeeded() time.Duration {
	t.failures = 0
	return min(t.period, t.pause())
}

// failed returns how long to wait after a failed backup. A node that knows of a better one backs off at once.
func (t *turn) failed(othersAreBetter bool) time.Duration {
	const attempts = 3
	t.failures++
	if othersAreBetter || t.failures%attempts == 0 {
		return min(standBack*t.pause(), longestPause)
	}
	return t.pause()
}

// decide returns how long to wait before the next poll, or 0 if this node is to send now.
func (t *turn) decide(now time.Time, folder observation, self fitness) time.Duration {
	isSender := isSameHost(folder.sender, t.node)
	age, pause := now.Sub(folder.newest), t.pauseAfter(folder)
	if isDue := age >= t.period || folder.isOwed; !isDue || !self.isFit || folder.isBarred {
		t.forget()
		if isSender && !isDue {
			return min(t.period-age, longestPause)
		}
		return pause
	}
	if t.idleSince.IsZero() || !folder.newest.Equal(t.newest) {
		t.idleSince, t.newest = now, folder.newest
	}
	if folder.isBusy { // The time of a backup that then fails counts against its sender.
		return pause
	}
	// The preferred node gets time to start its unit, also when a backup is urgent.
	unit, pauses := min(t.pause(), 2*pause), self.rank*rankStep
	if slices.ContainsFunc(self.fitPeers, func(peer string) bool { return isSameHost(peer, folder.sender) }) {
		pauses += senderGrace
	}
	if isSender || now.Sub(t.idleSince) >= time.Duration(pauses)*unit {
		return 0
	}
	return pause
}

// isSameHost compares two names, of which one may lack the domain.
func isSameHost(a, b string) bool {
	a, b = strings.ToLower(a)+".", strings.ToLower(b)+"."
	return strings.HasPrefix(a, b) || strings.HasPrefix(b, a)
}
