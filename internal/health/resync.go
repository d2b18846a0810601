package health

import (
	"fmt"
	"time"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
)

// This file reports a resync or an online verify with a peer for "urbdadm health": how far it is, and why it is paused,
// stalled or slow.

// isSource reports whether this node gives data to the peer in a resync, or is about to.
func isSource(r genl.Repl) bool {
	return r == genl.StartingSyncS || r == genl.WFBitMapS || r == genl.SyncSource || r == genl.PausedSyncS
}

// isTarget reports whether this node gets data from the peer in a resync, or is about to.
func isTarget(r genl.Repl) bool {
	return r > genl.Established && !r.Verifying() && !isSource(r) && r != genl.Ahead
}

// rate is the speed of the last seconds, in sectors per second.
func (p peer) rate() uint64 { return p.Stats.RSDb1Sectors * 1000 / max(p.Stats.RSDt1Ms, 1) }

// left is how many sectors a resync or a verify still has to do.
func (p peer) left() uint64 {
	if p.Info.ReplState.Verifying() {
		return p.Stats.OVLeft
	}
	return p.Stats.OutOfSync
}

func (p peer) paused() bool {
	return p.Info.ReplState == genl.PausedSyncS || p.Info.ReplState == genl.PausedSyncT
}

// stalledFor is how long a resync or a verify has made no progress, or has been starting.
func (p peer) stalledFor() time.Duration {
	if repl := p.Info.ReplState; repl > genl.Established && repl < genl.SyncSource {
		return milliseconds(p.Facts.InStateMs)
	}
	return milliseconds(p.Facts.StalledMs)
}

// remaining is how long a resync or a verify still takes, or 0 if that is not known.
func (p peer) remaining() time.Duration {
	if p.rate() == 0 || p.paused() || p.stalledFor() >= ResyncStallAfter {
		return 0
	}
	return time.Duration(min(p.left()/p.rate()+1, 1e9)) * time.Second
}

// resync reports a resync or a verify, which is any replication state beyond Established.
func (j *checker) resync(v *volume, p peer) {
	repl := p.Info.ReplState
	what := fmt.Sprintf("The resync of %s from this node to %s", v.target(), p.name())
	f := v.finding(Resync, Warning, p.name())
	switch {
	case repl.Verifying():
		what = fmt.Sprintf("The verify of %s with %s", v.target(), p.name())
		f.Risk = "Blocks that the verify has not reached stay unchecked."
	case isTarget(repl):
		what = fmt.Sprintf("The resync of %s from %s to this node", v.target(), p.name())
	}
	f.Reason = fmt.Sprintf("%s has %s to go.", what, prose.Sectors(p.left()))
	f.SelfHealing = true
	f.Advise(nextNothing)
	switch {
	case repl == genl.Ahead || repl == genl.Behind:
		f.Reason = fmt.Sprintf("The link to %s is too slow for the writes to %s, so they are not replicated for now (on-congestion pull-ahead).", p.name(), v.target())
		f.Doing = "The daemon notes the changed blocks, and starts a resync when the link is free."
	case p.paused():
		f.Kind, f.Reason = ResyncPaused, fmt.Sprintf("%s is paused with %s to go.", what, prose.Sectors(p.left()))
		j.explainPause(v, p, &f)
	case v.stallsAtBadSector(p):
		f.Kind, f.SelfHealing, f.causes = ResyncStalled, false, []cause{ofKind(BadSector).of(v)}
	case p.stalledFor() >= ResyncStallAfter:
		f.Kind, f.SelfHealing = ResyncStalled, false
		f.Reason = fmt.Sprintf("%s has made no progress for %s: %s.", what, span(p.stalledFor()), j.stallCause(v, p))
		f.Doing = "The daemon waits, and goes on when it gets an answer."
		f.Advise("", j.askOn(p.name()))
		f.causes = []cause{ofKind(IOWaits).here().of(v), ofKind(BadNetwork, IOWaits).about(p.name()), ofKind(BadHandler, DiskErrors)}
	case repl.Verifying():
		j.note("%s %s", f.Reason, speed(p))
		return
	case !repl.Syncing():
		f.Reason, f.Doing = what+" is about to begin.", "The nodes tell each other which blocks differ."
	default:
		f.Doing = speed(p)
		explainLimit(v, p, &f)
	}
	j.add(f)
}

func speed(p peer) string {
	if p.remaining() == 0 {
		return "It runs, and its speed is not known yet."
	}
	return fmt.Sprintf("It runs at %s/s, and ends in about %s.", prose.Sectors(p.rate()), span(p.remaining()))
}

func (j *checker) explainPause(v *volume, p peer, f *Finding) {
	switch {
	case p.Info.SuspUser != 0:
		f.Doing, f.SelfHealing = "An administrator has paused it on this node.", false
		f.Advise("Let it go on.", j.adm("resume-sync", v.targetOn(p)))
	case p.Info.SuspMaxParallel != 0:
		f.Doing = "It waits until this node runs fewer resyncs (max_parallel_resyncs)."
	case p.Info.SuspPeer != 0:
		f.Doing, f.SelfHealing = "It is paused on "+p.name()+".", false
		f.Advise("See why.", j.askOn(p.name()))
	default:
		f.Doing = "It waits for another resync: that of the resource which resync-after names, or one with another peer."
	}
}

func (j *checker) stallCause(v *volume, p peer) string {
	switch {
	case milliseconds(v.Facts.DiskWaitsMs) >= RequestWarnAfter:
		return "this node's disk " + v.Info.BackingDevPath + " does not answer"
	case !p.Info.ReplState.Syncing():
		return "it has not begun, and may wait for the handler before-resync-source or before-resync-target"
	case p.Stats.ResyncFailed != 0:
		return prose.Sectors(p.Stats.ResyncFailed) + " could not be read or written"
	case isTarget(p.Info.ReplState): // Only the sender's TCP knows whether the data are on their way.
		return "no data come from " + p.name()
	}
	return "it waits for " + j.suspect(v, p)
}

// explainLimit adds what limits the speed of a resync that runs.
func explainLimit(v *volume, p peer, f *Finding) {
	option, kib := "c-max-rate", p.Conf.CMaxRate
	if p.Conf.CPlanAhead == 0 {
		option, kib = "resync-rate", p.Conf.ResyncRate
	}
	limit := 2 * uint64(kib)
	if p.Conf.Unlimited() {
		limit = 0
	}
	switch {
	case p.rate() == 0:
	case limit != 0 && p.rate() >= limit*3/4:
		f.Doing += fmt.Sprintf(" It is limited by %s, which is %s/s.", option, prose.Sectors(limit))
		f.Next += fmt.Sprintf(" For more speed, raise %s in the disk section on both nodes, then run on both: urbdadm adjust %s", option, v.resource)
	case p.Facts.IsThrottled:
		f.Doing += fmt.Sprintf(" It gives way to the applications on this node, down to c-min-rate, which is %s/s.", prose.Sectors(2*uint64(p.Conf.CMinRate)))
		f.Next += " For more speed at the cost of the applications, raise c-min-rate, then run here: urbdadm adjust " + v.resource
	case limit == 0:
		f.Doing += fmt.Sprintf(" No option of this node limits it: the disks, the network, or applications or options on %s set the pace.", p.name())
	default:
		f.Doing += fmt.Sprintf(" It stays below this node's %s: the disks, the network, or applications or options on %s set the pace.", option, p.name())
	}
}
