package storm

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

const (
	// stuckAfter is how long a cluster may go without progress when nothing is broken any more.
	stuckAfter = 25 * time.Second
	// healWithin ends the wait for a cluster that changes for ever.
	healWithin = 90 * time.Second
	// lookEvery is how often the storm repeats the commands that it still owes.
	lookEvery = 3 * time.Second
)

// whole tells whether all nodes are connected, and each calls all disks UpToDate.
func (c *cluster) whole() bool {
	return c.allDisksAre("0", "UpToDate") && (c.volumes == 1 || c.allDisksAre("1", "UpToDate"))
}

// allDisksAre tells whether all nodes are connected, and each sees all disks of a volume in a state.
func (c *cluster) allDisksAre(volume, state string) bool {
	for _, viewer := range c.members {
		s := viewer.status()
		for _, m := range c.members {
			want := native.PeerVolume{Replication: "Established", Disk: "Diskless"}
			if m.hasDisk() {
				want.Disk = state
			}
			seen := native.PeerVolume{Replication: "Established", Disk: s.Disks[volume]}
			if m != viewer {
				p := s.Peers[m.name]
				if p == nil || p.State != "Connected" {
					return false
				}
				seen = p.Volumes[volume]
			}
			if seen.Disk != want.Disk || seen.Replication != want.Replication {
				return false
			}
		}
	}
	return true
}

// awaitWrites tells whether some more writes are answered within a limit.
func (c *cluster) awaitWrites(limit time.Duration) bool {
	before := c.counted(answeredWrites)
	return until(limit, func() bool { return c.counted(answeredWrites) > before+workers })
}

// picture says what each node believes.
func (c *cluster) picture() string {
	var b strings.Builder
	for _, m := range c.members {
		fmt.Fprintf(&b, "\n  %s is %s", m.name, brief(m.status()))
	}
	return b.String()
}

// progress is a text that changes as long as states change or a resync gets on.
func (c *cluster) progress() string {
	text := c.picture()
	for _, m := range c.disks {
		for name, p := range m.Status().Peers {
			if v := p.Volumes["0"]; v.Replication == "SyncTarget" {
				text += name + v.OutOfSync
			}
		}
	}
	return text
}

// heal is called when all strikes have ended. It waits until the cluster is whole and a service
// writes, and tells whether that has happened. No operator helps: the storm only takes back its own
// commands.
func (c *cluster) heal() bool {
	c.note("all faults have ended")
	owed := map[*member]map[string]bool{}
	for _, m := range c.members {
		if !m.Daemon().Running() {
			c.fail("the daemon of %s has died", m.name)
			return false
		}
		owed[m] = m.takeOwed()
	}
	begin, changed, last := time.Now(), time.Now(), ""
	for time.Since(changed) < lab.Scale(stuckAfter) && time.Since(begin) < lab.Scale(healWithin) {
		for _, m := range c.members {
			m.takeBack(owed[m])
		}
		if until(lookEvery, c.whole) && c.awaitWrites(lookEvery) && c.whole() {
			return true
		}
		if now := c.progress(); now != last {
			changed, last = time.Now(), now
		}
	}
	c.fail("the cluster does not heal by itself:%s", c.picture())
	for _, m := range c.members {
		out, err := m.Try("urbdsetup", "status", "--verbose", "--statistics")
		c.log("%s: status: %v\n%s", m.name, err, out)
	}
	return false
}

// takeBack undoes what is left of the storm's own commands, and nothing else. An attach stays
// owed, since a disk may be refused at first, and its failure may be noticed late.
func (m *member) takeBack(owed map[string]bool) {
	if owed["adjust"] && m.adm("adjust") {
		delete(owed, "adjust")
	}
	if owed["attach"] && m.status().Disks["0"] == "Diskless" {
		m.adm("attach")
	}
	for _, peer := range m.cluster.except(m) {
		command := "connect " + peer.name
		if owed[command] && (m.seeksConnection(peer) || m.try("urbdadm", "connect", native.Resource+":"+peer.name)) {
			delete(owed, command)
		}
	}
}

// seeksConnection reports whether the node is connected to a peer, or tries to be. It asks the daemon, because the
// events of a daemon that has just started may not have arrived yet.
func (m *member) seeksConnection(peer *member) bool {
	out, err := m.Try("urbdadm", "cstate", native.Resource+":"+peer.name)
	return err == nil && !strings.Contains(out, "StandAlone")
}

// checkNoSplitBrain fails the round if a daemon has reported a split brain. The storm's options
// promise that there is none, and a reconnect by the storm's own commands must not hide one.
func (c *cluster) checkNoSplitBrain() {
	for _, m := range c.members {
		if strings.Contains(m.logOfRound(), "Split-Brain detected") {
			c.fail("%s has reported a split brain", m.name)
		}
	}
}

// checkPromise fails the round if the nodes of a whole cluster keep no record, or if a record has ended since the
// last call. Only a second volume that has just been made may end one, which is that of its predecessor.
func (c *cluster) checkPromise(secondIsNew bool) {
	for _, m := range c.members {
		var status string
		keepsRecord := func() bool {
			status, _ = m.Try("urbdsetup", "status", "--json", native.Resource)
			return strings.Count(status, `"promise": "urbd"`) == c.volumes
		}
		if !until(lab.Scale(stuckAfter), keepsRecord) {
			c.fail("the cluster is whole, and %s does not give urbd's promise:\n%s", m.name, status)
		}
		news := m.Daemon().Log()[m.recordsJudged:]
		m.recordsJudged += len(news)
		for line := range strings.Lines(news) {
			isOfPredecessor := secondIsNew && aboutSecondVolume.MatchString(line)
			if strings.Contains(line, "the record has ended") && !isOfPredecessor {
				c.fail("%s has ended the record: %s", m.name, line)
			}
		}
	}
}

var aboutSecondVolume = regexp.MustCompile(`volume"?[:=]1\b`)
