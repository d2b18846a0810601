package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/quorum"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file stores the newest generation that a voter knows, so that no quorum can use older data after a restart (rule
// CurrentVoters; see quorum_current_voter.go). That is needed only while the volume has no record, the value by which
// the nodes agree on their generation. The shell, the code that does the core's I/O, keeps the generation in a file.
//
// The invariant is that every quorum has a node which knows the generation of the last answered write. Any two quorums
// have a node in common, but that node may have been restarted in between. It cannot rely on its disk to remember,
// because the disk may be old, Inconsistent or gone. So a Primary that leaves a disk behind answers no write in a new
// generation until a quorum of nodes has stored that generation beside their votes. Under a record the votes themselves
// name it.
//
// The Primary waits in the same way before it goes on from a generation, because a voter recognises only the first
// generation of a dead end.

// generationRetry is how long a node waits after it has failed to store a generation, in nanoseconds.
const generationRetry = 1e9

// generationFile is the state of the file in which a volume stores currentVoter.Newest. A nil generation is an empty
// file.
type generationFile struct {
	stable       *uuid9.Ancestry // What the file is known to contain.
	writing      *uuid9.Ancestry // What the running store writes.
	isStoring    bool
	isBackingOff bool // The last store has failed, and generationRetry has not passed since.
}

// loadGeneration gives a new volume the generation that the shell has read from its file. It is not used under a
// record, because the file is not kept up to date then.
func (d *Device) loadGeneration(file []byte) {
	w := &d.cluster.currentVoter
	stored, err := uuid9.DecodeAncestry(file)
	if err != nil {
		d.traceRecord(state.CauseNone, "the stored generation is ignored, because "+err.Error())
	}
	w.file.stable = stored
	if !d.record.rules.InForce() {
		w.Newest = stored
	}
}

// wouldForget reports whether this node has to store the generation that it remembers, and has not done so yet.
func (d *Device) wouldForget() bool {
	if d.client || !d.hasToRemember() {
		return false
	}
	newest, stable := d.cluster.currentVoter.Newest, d.cluster.currentVoter.file.stable
	if newest == nil || stable == nil {
		return newest != stable
	}
	return !uuid.Same(newest.Current, stable.Current) || !stable.HasAncestors() && newest.HasAncestors()
}

// storeRemembered has the shell store the generation that we remember, if that is due.
func (d *Device) storeRemembered() {
	w := &d.cluster.currentVoter
	if w.file.isStoring || w.file.isBackingOff || d.removed || !d.wouldForget() {
		return
	}
	w.file.writing, w.file.isStoring = nil, true
	if w.Newest != nil {
		w.file.writing = new(*w.Newest)
	}
	d.c.out.Votes = append(d.c.out.Votes, StoreVote{Vol: int(d.vol), Of: OfGeneration, Data: uuid9.EncodeAncestry(w.Newest)})
}

// rememberedIsStored handles the shell's answer to storeRemembered.
func (d *Device) rememberedIsStored(ok bool) {
	c, f := d.c, &d.cluster.currentVoter.file
	if !f.isStoring {
		return
	}
	f.isStoring, f.isBackingOff = false, !ok
	if ok {
		f.stable = f.writing
		c.markRulesDue()
		return
	}
	f.stable = nil // The file may have either generation now.
	c.whenOrAt(c.now+generationRetry, func() bool { return d.removed }, func() {
		f.isBackingOff = false
		c.markRulesDue()
	})
}

// reliesOnCurrentVoters reports whether the volume counts quorum without a record, and the shell can store a
// generation.
func (d *Device) reliesOnCurrentVoters() bool {
	return d.c.cfg.KeepsGeneration && d.c.countsVotes() && !d.recorded()
}

// someDiskMayBeOld reports whether some disk may keep a generation older than the newest. An Inconsistent disk has no data
// that a Primary could use.
func (d *Device) someDiskMayBeOld() bool {
	mayBeOld := func(disk state.Disk) bool { return disk != state.UpToDate && disk != state.Inconsistent }
	isOld := func(p *PeerDevice) bool { return p != nil && !p.client() && (!p.established() || mayBeOld(p.disk)) }
	return !d.client && mayBeOld(d.disk) || slices.ContainsFunc(d.peerDevices(), isOld) || len(d.unconfigured()) > 0
}

// hasToRemember reports whether the newest generation has to be stored. A peer may miss a disk before we do.
func (d *Device) hasToRemember() bool {
	return d.reliesOnCurrentVoters() && (d.someDiskMayBeOld() || d.anyMember((*PeerDevice).asksToStore))
}

// asksToStore reports whether our quorum has to store the newest generation, for our own writes or for those of a Primary
// that has its quorum from us.
func (d *Device) asksToStore() bool {
	if d.cluster.leads {
		return d.reliesOnCurrentVoters() && d.someDiskMayBeOld()
	}
	return d.cluster.currentVoter.relaying && d.hasToRemember()
}

func (p *PeerDevice) asksToStore() bool {
	return p.exchange().heard.StoreFlags&peerreport.AsksToStore != 0
}

// memory returns the flags of our status report about storing the generation.
func (p *PeerDevice) memory() (m peerreport.StoreFlags) {
	if p.dev.asksToStore() {
		m |= peerreport.AsksToStore
	}
	if p.asksToStore() && p.dev.wouldForget() {
		m |= peerreport.WouldForget
	}
	return m
}

// awaitsStoredCurrentVoters reports whether our quorum rests on a node that has not stored our generation, and would
// forget it in a restart. A node that cannot store it thus holds up nobody who has quorum without that node.
func (d *Device) awaitsStoredCurrentVoters() bool {
	if !d.quorate || !d.asksToStore() {
		return false
	}
	var forgetful nodes.Set
	for p := range d.members() {
		forgetful |= p.conn.node().If(p.exchange().heard.StoreFlags&peerreport.WouldForget != 0)
	}
	votes := d.votes(^forgetful, 0)
	if d.wouldForget() {
		votes[0] = quorum.Unknown // Our own vote comes first.
	}
	return !d.quorateBy(votes)
}
