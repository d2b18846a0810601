package health

import (
	"cmp"
	"fmt"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/prose"
)

// This file reports slow disks, slow peers and lossy links from the daemon's recent measurements, and turns the
// daemon's logged errors (package logbook) into findings. A finding is one problem with its risk and its remedy.

const (
	oftenSlow    = 3 // This many slow requests in a row are reported.
	oftenBroken  = 3 // The same for broken connections.
	stuckRepeats = 2 // This many TCP retransmissions of one packet mean more than a single loss.
	deadRepeats  = 4 // This many take 3 seconds, and are reported even if nothing waits.
)

const (
	riskOfSlowness   = "Applications are as slow as the slowest disk or link. Nothing that was written is lost."
	riskOfDiskErrors = "A disk that has failed once often fails again."
)

func (j *checker) slowDisk(v *volume) {
	if v.Facts.SlowRequests < oftenSlow || v.Info.DiskState < genl.Inconsistent {
		return
	}
	f := v.finding(SlowDisk, Warning, "")
	f.Reason = fmt.Sprintf("This node's disk %s is slow: %d requests of %s in a row have taken a second or more, the last one %s.",
		v.Info.BackingDevPath, v.Facts.SlowRequests, v.target(), span(milliseconds(v.Facts.SlowRequestMs)))
	f.Doing, f.Risk, f.IsRecent = "The daemon waits for the disk.", riskOfSlowness, true
	f.causes = []cause{ofKind(IOWaits).here().of(v)}
	f.Advise("Look for errors of the disk, and for other programs that load it.", j.dmesg())
	j.add(f)
}

// link checks the network to a peer, and how fast the peer answers.
func (j *checker) link(c *control.Connection) {
	name, facts := c.Net.Name, &c.Facts
	isSlow := facts.SlowAnswers >= oftenSlow && c.Info.State == genl.Connected
	took := milliseconds(facts.SlowAnswerMs)
	f := Finding{Kind: BadNetwork, Level: Warning, Peer: name, Doing: "The daemon waits for TCP, and drops the peer if that takes too long.", Risk: riskOfSlowness}
	step := fmt.Sprintf("Check the cables, switches and interfaces between %s and %s.", j.Node, name)
	interfaces := Command{j.Node, []string{"ip", "-s", "link"}}
	switch isStuck := facts.DataRepeats >= deadRepeats || facts.DataRepeats >= stuckRepeats && j.waitsFor(c); {
	case isStuck && facts.ControlRepeats == 0:
		f.Reason = fmt.Sprintf("The network to %s loses large packets: TCP has repeated one %d times, while small ones arrive.", name, facts.DataRepeats)
		step = fmt.Sprintf("The MTU here is %d. Give all switches and interfaces between %s and %s an MTU that they all can carry.", facts.MTU, j.Node, name)
	case isStuck:
		f.Reason = fmt.Sprintf("Nothing arrives at %s, which is off or cut off: TCP has repeated a packet %d times.", name, facts.DataRepeats)
	case isSlow && facts.Retransmitted >= 2*facts.SlowAnswers:
		f.Reason, f.IsRecent = fmt.Sprintf("The network to %s loses packets: TCP has repeated %d, and a write has taken %s.", name, facts.Retransmitted, span(took)), true
	case isSlow && 2*facts.RoundTripMs >= facts.SlowAnswerMs:
		f.Reason, f.IsRecent = fmt.Sprintf("The network to %s is slow: a packet takes %d ms there and back.", name, facts.RoundTripMs), true
	case isSlow:
		j.slowPeer(c)
	}
	if f.Reason != "" {
		f.Advise(step, interfaces)
		j.add(f)
	}
	if facts.Breaks >= oftenBroken {
		f := Finding{Kind: UnstableLink, Level: Warning, Peer: name, IsRecent: true, Doing: "The daemon connects again each time.",
			Reason: sentence(fmt.Sprintf("The connection to %s has lately broken %d times, last because: %s", name, facts.Breaks, facts.LastBreak)),
			Risk:   "Each break holds up I/O, and leaves a copy behind until its resync has ended.",
			causes: []cause{ofKind(BadNetwork, SlowPeer).about(name), absence.about(name), ofKind(IOWaits, SlowDisk)}}
		f.Advise(fmt.Sprintf("Check the network, and whether %s is overloaded.", name), interfaces, j.askOn(name))
		j.add(f)
	}
}

// waitsFor reports whether a request or a resync waits for a peer, or has waited until the peer was dropped.
func (j *checker) waitsFor(c *control.Connection) bool {
	for i := range c.PeerDevices {
		if p := (peer{c, &c.PeerDevices[i]}); p.hangs() || p.stalledFor() >= ResyncStallAfter {
			return true
		}
	}
	return c.Info.State != genl.Connected
}

func (j *checker) slowPeer(c *control.Connection) {
	name := c.Net.Name
	f := Finding{Kind: SlowPeer, Level: Warning, Peer: name, IsRecent: true, Doing: "The daemon waits for the peer.", Risk: riskOfSlowness,
		causes: []cause{ofKind(IOWaits).about(name)}}
	f.Reason = fmt.Sprintf("%s is slow: %d writes in a row have waited a second or more for it, the last one %s.", name, c.Facts.SlowAnswers, span(milliseconds(c.Facts.SlowAnswerMs)))
	if c.Facts.TCPIsKnown {
		f.Reason += " TCP loses nothing on the way, so the cause is likely its disk."
	}
	f.Advise("", j.askOn(name))
	j.add(f)
}

// logged turns the daemon's recent errors into findings, and lists its other log entries.
func (j *checker) logged() {
	for _, e := range j.log {
		text := fmt.Sprintf("At %s the daemon has logged: %s", prose.Date(uint64(e.Last)), sentence(e.Text))
		if e.Topic == logbook.Stranger {
			if j.isPeerAddress(e.From) {
				continue
			}
			text = turnedAway(e)
		}
		if e.Count > 1 {
			text += fmt.Sprintf(" That has happened %d times.", e.Count)
		}
		if !e.Counts {
			j.report.Logged = append(j.report.Logged, text)
			continue
		}
		f := Finding{Kind: LoggedError, Level: Warning, Reason: text, IsRecent: true, Risk: "The error may come again.",
			Doing: "The daemon goes on. If the error is not repeated, this finding ends at " + prose.Date(uint64(e.Last)+uint64(logbook.ErrorWindow/time.Second)) + "."}
		inspect := j.journal()
		switch e.Topic {
		case logbook.DiskError:
			f.Kind, f.Risk, inspect = DiskErrors, riskOfDiskErrors, j.dmesg()
			hasBadPlaces := func(other *Finding) bool { return other.Kind == DiskErrors && other.Volume != nil }
			f.causes, f.effect = []cause{ofKind(NoDisk), ofKind(OldData), hasBadPlaces}, text
		case logbook.Handler:
			f.Kind, f.Risk = BadHandler, "A handler that has failed has not agreed: no peer is fenced, and no resync that waits for it begins."
			f.causes = []cause{func(other *Finding) bool { return other.Kind == BadHandler && !other.IsRecent }}
		case logbook.DamagedFile:
			f.Kind, f.Risk = DamagedFile, riskOfDamagedFile
		case logbook.StateFile:
			f.causes = []cause{ofKind(VotesUnwritable)}
		}
		f.Advise(cmp.Or(e.Next, "Read what the log says around that time."), inspect)
		j.add(f)
	}
}

func turnedAway(e logbook.Entry) string {
	return fmt.Sprintf("At %s a connection from %s was turned away, because no path has that address.", prose.Date(uint64(e.Last)), e.From)
}

// rejectedCaller returns the log entry for an unknown address that a listener has rejected since the given time.
func (j *checker) rejectedCaller(since uint64) (e logbook.Entry, found bool) {
	for _, e := range j.log {
		if e.Topic == logbook.Stranger && uint64(e.Last) >= since && !j.isPeerAddress(e.From) {
			return e, true
		}
	}
	return e, false
}

// isPeerAddress reports whether an address belongs to a configured path. A listener rejects such an address too while
// it is not waiting for that peer.
func (j *checker) isPeerAddress(address string) bool {
	for i := range j.r.Connections {
		for _, p := range j.r.Connections[i].Paths {
			if p.PeerAddr.Addr().Unmap().WithZone("").String() == address {
				return true
			}
		}
	}
	return false
}
