package record

import "github.com/urbd/urbd/replication/internal/nodes"

// This file verifies a node's vote against its own disk. The vote is the node's stored copy of the record, which names
// the Primary and the current data generation. Vote and disk lie on different storage, so either can be rolled back to
// a snapshot without the other. A disk that is older than the vote remembers may lead to the end of the record (rule
// EndOfRecord, end.go). A vote that is older than the disk is not trusted for the time being (rule OldVote). Node.Step
// calls followDisk to find both cases.

// Disk is what a vote remembers of its node's disk. The zero Disk stands for a disk that the vote has never seen.
type Disk struct {
	Gen   uint64    // The disk has had this generation on stable storage.
	Among nodes.Set // The nodes that were meant to have a disk at that time, and those whose disk may still be needed.
	Apart nodes.Set // The nodes that were known to be behind, if this node was the only voter. Otherwise it is empty.
}

// DiskFacts describe the disk that is attached now.
type DiskFacts struct {
	Gen uint64 // Its generation on stable storage, or 0 if no disk is attached.

	IsNew              bool // Gen has no ancestor, so the meta data are new.
	DescendsFromRecord bool // Gen descends from the Gen of the newest record.
	DescendsFromVote   bool // Gen descends from the Gen of Node.Remembered.

	IsSuspect bool // The disk was restored from an image, and an absent disk may have later writes.

	Alike nodes.Set // The connected nodes whose disk has that generation, this one included.
	Apart nodes.Set // The nodes that the meta data call Outdated, or behind that generation.

	Unconfigured nodes.Set // The nodes that have a disk by the meta data, and are not configured.
}

// ownDisk is what the rules have found out about the attached disk. It ends with the detach.
type ownDisk struct {
	attachedIn uint64 // The generation with which the disk was attached.
	hasMet     bool   // Before the attach the disk had met a node that the vote still lists in Disk.Apart.

	// startsOver is true if the disk was rolled back, and all disks that the vote remembers are attached in the same
	// generation. An administrator has then removed all data that the record names from this node.
	startsOver bool

	// outranVote is true if the disk is newer than the newest record, and some node has not reported. The vote may be
	// an old copy then.
	outranVote bool

	isSuspect bool // DiskFacts.IsSuspect of the last step.
}

// Remembered returns what the vote remembers of the node's disk.
func (n *Node) Remembered() Disk { return n.vote.Disk }

// followDisk compares the attached disk with the vote, and records the disk in the vote unless the disk was rolled
// back.
func (n *Node) followDisk(f *Facts) {
	d, own := &f.Disk, &n.disk
	if d.Gen == 0 || own.attachedIn == 0 {
		*own = ownDisk{attachedIn: d.Gen, hasMet: d.Gen != 0 && n.vote.Disk.Apart&^d.Apart != 0}
	}
	own.startsOver, own.outranVote, own.isSuspect = false, false, d.IsSuspect
	if d.Gen == 0 || !n.InForce() {
		return
	}
	self := nodes.Of(n.self)
	hasHeardAll := (f.Mesh|d.Unconfigured)&^n.peers.heard&^self == 0 || n.Elected()
	own.hasMet = own.hasMet && !hasHeardAll && n.newest.Voters == self
	own.outranVote = own.hasMet || !hasHeardAll && d.DescendsFromRecord && !n.newest.Names(d.Gen)
	switch {
	case n.diskWasRolledBack(d) && n.vote.Disk.Gen == 0:
		own.startsOver = IsMajority(d.Alike, n.newest.Voters) // At most one voter is a tie-breaker.
	case n.diskWasRolledBack(d):
		own.startsOver = n.vote.Disk.Among&^d.Alike == 0
	case own.hasMet: // The vote's Disk stays unchanged, so that the mismatch is found again after a restart.
	case d.Gen != n.newest.Next: // The record that takes Next as its Gen is stored anyway, so this costs no write.
		among := f.Disks
		if !n.IsCurrent(d.Gen, d.DescendsFromRecord) || !n.HasMajority(f.Members) {
			among |= n.vote.Disk.Among // A disk that was taken away may be the only one with the last writes.
		}
		n.vote.Disk = Disk{Gen: d.Gen, Among: among, Apart: d.Apart.If(n.newest.Voters == self)}
	}
}

// diskWasRolledBack reports whether the disk lacks a generation that it has had. A disk that is merely old was not set
// back, and neither was one that has been synchronised since its attach. If the vote has never seen the disk, only new
// meta data count.
func (n *Node) diskWasRolledBack(d *DiskFacts) bool {
	switch had := n.vote.Disk.Gen; {
	case d.Gen != n.disk.attachedIn || n.newest.Names(d.Gen) || d.DescendsFromRecord:
		return false
	case had == 0:
		return d.IsNew
	default:
		return d.Gen != had && !d.DescendsFromVote
	}
}

// SuspectsVote reports whether this node is the only voter of a record that is older than its disk (rule OldVote). The
// other nodes may have made newer records long ago. With more voters the rule is not needed, because an election then
// gets the newest record from another voter (rule Election).
func (n *Node) SuspectsVote() bool {
	return n.disk.outranVote && n.newest.Voters == nodes.Of(n.self) && n.obeys(ruleOldVote)
}

// abstains reports whether the node's vote cannot be relied on for now. A suspect disk may seem current although it
// lacks writes, so its node gives no quorum and promises no term.
func (n *Node) abstains() bool { return n.SuspectsVote() || n.disk.isSuspect }
