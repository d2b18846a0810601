package cluster

import (
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file decides the state of our own disk on a Secondary (EvaluateDisk, Survey), and the state that we give a
// peer's disk (EvaluatePeerDisk). A disk is Outdated if it may lack answered writes. It is Consistent while that is not
// known, or while another disk of its generation takes precedence.
//
// The facts come from the peers' status reports. A stamp is the version of a disk's data within their generation, and
// equal stamps mean equal data. A disk follows a Primary if it has that Primary's data and gets its writes.

// Secondary describes a Secondary whose disk is at least Outdated.
type Secondary struct {
	Disk state.Disk

	LacksShownData bool // The node is about to resume as Primary, and its applications have seen newer data.
	Superseded     bool // A peer has a newer generation, or knows of one.
	StaysExcluded  bool // A node that has excluded this disk from quorum may have written without it.
	Rechecks       bool // The node was demoted without quorum, and a peer is about to confirm its data by a resync.

	HasPrimary bool    // A Primary with data is connected.
	Primary    Primary // That Primary. Of two, it is one with a good disk if there is one.

	PrimaryLost       bool // A Primary's connection broke, and it is not known yet whether it still writes.
	PrimaryOutOfReach bool // The cluster has a Primary that is not connected to us.
	Draining          bool // The last writes of a former Primary are not yet stable and marked.
	Unflushed         bool // That Primary is out of reach, so its last writes may be only in the disk's cache.
}

// Primary describes how a Secondary's disk relates to a connected Primary.
type Primary struct {
	Followed       bool // The disk followed a Primary until now.
	HasStamps      bool // The Primary runs urbd, so its stamps would show a gap in the writes that we got.
	IsOneOfTwo     bool // Another Primary with data is connected too.
	NamesPartner   bool // The Primary's last status report names another Primary, which may have been demoted since.
	SameGeneration bool // The Primary's applications see the disk's generation.
	DiskIsAhead    bool // The disk's generation descends from the one that they see.
	ByProposal     bool // The disk's generation is one that a Primary proposed as the next.
	SameData       bool // Stamps or bitmaps show that the disk has the Primary's last writes, and no others.
	AwaitsKernel   bool // A kernel peer is about to resync the disk.
}

// Verdict is the state that a disk is to have.
type Verdict struct {
	Disk       state.Disk
	Why        string
	Follows    bool // The disk follows the Primary.
	TakesStamp bool // The disk adopts the Primary's stamp.
}

// EvaluateDisk returns the state of a Secondary's disk (rule OwnDiskState). decided is false if no Primary is known, so
// that a Survey of the other disks has to decide.
func EvaluateDisk(s *Secondary) (v Verdict, decided bool) {
	switch {
	case s.LacksShownData:
		v = Verdict{Disk: state.Outdated, Why: "applications saw other data"}
	case s.Superseded:
		v = Verdict{Disk: state.Outdated, Why: "a peer has newer data"}
	case s.StaysExcluded:
		v = Verdict{Disk: state.Outdated, Why: "a node goes on without our vote"}
	case s.Rechecks:
		v = atMostConsistent(s.Disk, "this node was Primary without quorum")
	case s.HasPrimary && !s.Primary.HasStamps && s.PrimaryOutOfReach && !s.PrimaryLost:
		// A kernel does not report that a second Primary writes beside it, so it cannot show what the disk misses.
		v = Verdict{Disk: state.Outdated, Why: "a Primary writes that is not connected"}
	case s.HasPrimary:
		v = s.Primary.evaluate(s.Disk)
		if v.Follows && !s.Primary.Followed && s.Unflushed {
			// A Primary's flush waits only for its own writes. It relies on its followers for all earlier ones.
			v = atMostConsistent(s.Disk, "the writes of a lost Primary are not flushed yet")
		}
	case s.PrimaryLost:
		v = atMostConsistent(s.Disk, "the Primary has gone")
	case s.PrimaryOutOfReach:
		v = Verdict{Disk: state.Outdated, Why: "a Primary writes that is not connected"}
	case s.Draining:
		v = Verdict{Disk: s.Disk}
	default:
		return Verdict{}, false
	}
	return v, true
}

// evaluate returns the state of a disk that is connected to the Primary.
func (p *Primary) evaluate(disk state.Disk) Verdict {
	follows := Verdict{Disk: state.UpToDate, Why: "the Primary has the same data", Follows: true}
	missedNothing := p.SameGeneration && p.HasStamps && !p.AwaitsKernel
	// The other Primary may have taken the disk to a later generation. Its demotion can overtake the status report in
	// which this Primary says that it has that generation too.
	isAheadWithPartner := p.DiskIsAhead && p.NamesPartner
	switch {
	case p.Followed && (missedNothing || p.IsOneOfTwo || p.ByProposal || isAheadWithPartner):
		return follows
	case !p.SameGeneration && p.DiskIsAhead:
		return Verdict{Disk: disk} // The Primary will hear that it is behind.
	case !p.SameGeneration:
		return Verdict{Disk: state.Outdated, Why: "the Primary has other data"}
	case p.AwaitsKernel || !p.SameData:
		return atMostConsistent(disk, "the Primary's last writes differ")
	}
	follows.TakesStamp = true
	return follows
}

// atMostConsistent makes an UpToDate disk Consistent, and leaves an Outdated one as it is.
func atMostConsistent(disk state.Disk, why string) Verdict {
	return Verdict{Disk: min(disk, state.Consistent), Why: why}
}

// Survey compares our disk with those of the peers while no Primary is known (rule OwnDiskState).
type Survey struct {
	Current bool // No absent node can have written without our disk.
	Behind  bool // A peer of our generation has more of the last writes.
}

// Finding is what the comparison with one peer calls for.
type Finding uint8

// These are the results of Survey.Add.
const (
	GoOn      Finding = iota
	TakeStamp         // The peer has the same data under a higher stamp, which our disk adopts.
	Postpone          // The peer is going to tell us what has become of its Primary. Our disk stays as it is.
)

// Add compares our status report with a peer's. inUse says that the peer's applications wait for data.
func (s *Survey) Add(mine, theirs *peerreport.Report, inUse bool) Finding {
	if theirs.Writers != 0 {
		return Postpone
	}
	s.Current = s.Current || inUse && uuid.Same(theirs.Shown, mine.Gen)
	if !theirs.IsConsistent() || !uuid.Same(mine.Gen, theirs.Gen) {
		return GoOn
	}
	s.Current = s.Current || theirs.Disk == state.UpToDate
	if !theirs.Is(peerreport.KnownCurrent) || !mine.Stamp.Less(theirs.Stamp) {
		return GoOn
	}
	if peerreport.HaveEqualData(mine, theirs) {
		return TakeStamp
	}
	s.Behind = true
	return GoOn
}

// Verdict returns the state of our disk when all peers have been added.
func (s *Survey) Verdict(disk state.Disk) Verdict {
	switch {
	case !s.Current:
		return atMostConsistent(disk, "a node that is not there may have newer data")
	case s.Behind:
		return Verdict{Disk: state.Consistent, Why: "a peer got more of the last writes"}
	}
	return Verdict{Disk: state.UpToDate, Why: "nobody has newer data"}
}

// PeerDisk describes the disk of a peer, and how our node depends on it.
type PeerDisk struct {
	Claimed   state.Disk // The state in the peer's status report.
	Evaluated state.Disk // The state that we have given it so far.
	Repl      state.Repl

	InUse  bool // We are Primary, or are about to resume as one.
	Behind bool // Without InUse: some node has or knows a newer generation than the peer's.

	// The remaining fields count only with InUse.
	Resuming          bool
	Leads             bool // We have data for our applications.
	Choosing          bool // We have none, and are asking the peers for theirs.
	HasAnsweredWrites bool // The peer's generation contains every write that we have answered.
	HasShown          bool // It is the generation that our applications see.
	Answered          bool // The peer has echoed our latest status report.
	Silent            bool // The peer has yet to do so. A kernel never answers, and is never silent.
	Follows           bool // The peer gets our writes, and lacks none of them.
}

// EvaluatePeerDisk returns the state of a peer's disk from our point of view (rule PeerDiskState). The peer may call
// itself UpToDate because it has not yet heard what we know.
func EvaluatePeerDisk(p *PeerDisk) state.Disk {
	switch {
	case p.Claimed <= state.Inconsistent:
		return p.Claimed
	case p.Repl == state.SyncSource || p.Repl == state.PausedSyncS:
		return state.Inconsistent
	case p.Repl.IsSource() || p.Repl == state.Ahead:
		return min(p.Claimed, p.Evaluated, state.Consistent)
	case p.Claimed < state.UpToDate:
		return p.Claimed
	case p.InUse:
		return p.evaluateAsPrimary()
	case p.Behind:
		return state.Outdated
	}
	return state.UpToDate
}

// evaluateAsPrimary returns the state of a disk that calls itself UpToDate. A Primary sends writes to an UpToDate disk
// and reads from it, so it believes the claim only of a follower.
func (p *PeerDisk) evaluateAsPrimary() state.Disk {
	mayStillFollow := p.Follows || p.Silent || p.Choosing
	hasOurData := p.Follows && p.Leads && p.HasShown
	switch {
	case p.Evaluated == state.UpToDate && mayStillFollow:
		return state.UpToDate
	case p.HasAnsweredWrites && (hasOurData || p.Resuming):
		return state.UpToDate
	case p.Evaluated == state.Inconsistent && (p.Follows || !p.Answered):
		return state.Inconsistent // The peer still gets all writes, and the generation with them.
	case p.HasAnsweredWrites:
		return state.Consistent
	}
	return state.Outdated
}

// Conflict describes two connected disks whose data may have diverged.
type Conflict struct {
	Relation     uuid9.Relation // How our generation relates to the peer's.
	Ours, Theirs state.Disk
	WeArePrimary bool
	BothFollow   bool // Both nodes get the writes of the same Primaries, and only hear of a generation at different times.
}

// Reason returns why the connection cannot stay up, or "" if it can (rule PeerDiskState). The next handshake shows the
// problem to both nodes, and applies the split-brain policies.
func (r Conflict) Reason() string {
	bothHaveData := min(r.Ours, r.Theirs) >= state.Inconsistent
	switch {
	case r.BothFollow:
	case r.Relation == uuid9.Forked && bothHaveData && max(r.Ours, r.Theirs) == state.UpToDate:
		return "the data generations have parted: connecting anew"
	case r.Relation == uuid9.Older && r.WeArePrimary && r.Ours == state.UpToDate:
		return "the peer has newer data than those in use here: connecting anew"
	}
	return ""
}
