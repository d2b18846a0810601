package node

import (
	"fmt"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// This file reacts to transitions, the changes of state in a resource. The core, which is the replication state
// machine, lists them. The engine, which runs the core and does its I/O, passes them to a goroutine of its own, the
// tracer, so that logging never delays I/O. The meaning of From, To and Conn depends on the kind: see
// replication.StateKind.

// onTransitions logs the changes of state that an engine reports, starts the work that follows from them,
// and has them published. The engine's tracer goroutine calls it.
func (r *resource) onTransitions(list []replication.Transition, lost uint64) {
	if lost > 0 {
		r.log.Warn().Uint64("lost", lost).Msg("state changes that were not logged")
	}
	for _, t := range list {
		if t.Kind == replication.StPeerStable { // This change is not logged. It only causes new events to be published.
			continue
		}
		r.logTransition(t)
		r.wakeRepairer(t)   // A new bad sector, or a change of roles or disks, may allow a repair.
		r.notifyManagers(t) // These are the goroutines that manage scrubs and restores.
		if t.Kind == replication.StSyncDone {
			r.rescued.EndResync() // It ends the set of blocks that this resync has saved before overwriting them.
		}
		if t.Kind == replication.StConn {
			r.noteConnection(t)
		}
		if t.Kind == replication.StConn || t.Kind == replication.StPeerRole {
			r.countHandshakes(t)
		}
		if t.Kind == replication.StDisk && state.Disk(t.To) == state.Diskless {
			r.closeDetachedBackingLater(uint32(t.Vol))
		}
		// An attach is taken to mean that the disk's earlier errors were dealt with, so health stops reporting them.
		if t.Kind == replication.StDisk && state.Disk(t.From) == state.Diskless {
			r.n.cfg.Logbook.Forget(r.name(), logbook.DiskError)
		}
		if t.Kind == replication.StRepl {
			r.noteVerify(t, list)
		}
		// Another node has replaced this suspended Primary. Conn is -1 if the cluster's record says so, and not a
		// peer's handshake.
		if t.Kind == replication.StOutrun {
			r.spawn(func() { r.demoteOutdatedPrimary(t.Conn < 0) })
		}
		if t.Kind == replication.StSize {
			r.followSize(uint32(t.Vol))
		}
	}
	r.reconcileSoon()
	r.hint() // It wakes the promoter, which moves the resource's service.
	r.n.publisher.changed(r.name())
}

var kindNames = map[replication.StateKind]string{
	replication.StRole: "role", replication.StPeerRole: "peer role", replication.StConn: "connection state",
	replication.StDisk: "disk state", replication.StPeerDisk: "peer disk state", replication.StRepl: "replication state",
	replication.StSuspended: "suspended", replication.StResyncPause: "resync paused", replication.StSyncDone: "resync",
	replication.StCurrentUUID: "current UUID", replication.StSize: "size",
	replication.StRecord:     "record",
	replication.StWritesLost: "answered writes may be lost",
	replication.StSetBack:    "the disk was set back",
	replication.StVoteLost:   "this node has lost its vote",
	replication.StDiskHangs:  "the disk hangs and is given up; it is attached again when it answers",
	replication.StBadSector:  "bad sector",
	replication.StNoVerify:   "the disks cannot be compared until both nodes have the same verify-alg",
	replication.StTimedOut:   "a cluster-wide change was given up",
	replication.StQuorum:     "quorum", replication.StOutrun: "others have gone on", replication.StOutOfSync: "online verify",
}

func (r *resource) logTransition(t replication.Transition) {
	level := levelOf(t)
	ev := r.log.WithLevel(level)
	if level >= zerolog.WarnLevel {
		ev = ev.EmbedObject(markOf(t.Kind))
	}
	if t.Vol >= 0 {
		ev = ev.Int("volume", t.Vol)
	}
	if peer, ok := r.nodeOf(t.Conn); ok {
		ev = ev.EmbedObject(r.peerFields(uint32(peer)))
	}
	if from, to := t.Names(); from != "" {
		ev = ev.Str("from", from).Str("to", to)
	}
	if t.Kind == replication.StQuorum {
		ev = ev.Bool("quorum", t.To != 0)
	}
	if v := r.volumeByNumber(t.Vol); v != nil && t.Kind == replication.StOutOfSync {
		t.Why = fmt.Sprintf("drbd%d: %s", v.minor, t.Why) // Scripts that were written for DRBD look for the device's name.
	}
	ev.Str("why", t.Why).Msg(kindNames[t.Kind])
}

// levelOf returns the level at which a change of state is logged.
func levelOf(t replication.Transition) zerolog.Level {
	switch conn := state.Conn(t.To); {
	case t.Kind == replication.StWritesLost, t.Kind == replication.StSetBack:
		return zerolog.ErrorLevel
	case t.Kind == replication.StConn && (conn.Lost() || conn == state.Disconnecting && t.Cause != state.CauseDisconnect),
		t.Kind == replication.StDisk && state.Disk(t.To) == state.Failed:
		return zerolog.WarnLevel
	// For StBadSector, From is 0 for a new bad sector, and 1 for one that can be read again. For StRecord, the warning
	// says that the volume is without urbd's guarantees.
	case t.Kind == replication.StVoteLost, t.Kind == replication.StDiskHangs, t.Kind == replication.StNoVerify, t.Kind == replication.StBadSector && t.From == 0,
		t.Kind == replication.StRecord && replication.Promise(t.To) != replication.PromiseRecord:
		return zerolog.WarnLevel
	}
	return zerolog.InfoLevel
}

// markOf returns how "urbdadm health" treats the warning or error about a transition. Shown adds nothing to its report,
// because health sees that problem in the resource's state. Note lists the line, without changing the health level.
func markOf(kind replication.StateKind) logbook.Mark {
	switch kind {
	case replication.StConn, replication.StDisk, replication.StRecord, replication.StVoteLost, replication.StWritesLost:
		return logbook.Shown
	}
	return logbook.Note
}

// nodeOf translates the core's index of a connection into the peer's node-id. It uses the last status that the engine
// has reported.
func (r *resource) nodeOf(conn int) (node uint8, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lastStatus == nil {
		return 0, false
	}
	for _, c := range r.lastStatus.Conns {
		if int(c.Index) == conn {
			return c.Peer, true
		}
	}
	return 0, false
}

// closeDetachedBackingLater closes a detached backing device in the background. That is needed for a disk
// that has failed, because no command closes it.
func (r *resource) closeDetachedBackingLater(number uint32) {
	r.spawn(func() {
		for _, v := range r.volumeList() {
			if v.number == number {
				r.closeDetachedBacking(r.lifetime, v)
			}
		}
	})
}
