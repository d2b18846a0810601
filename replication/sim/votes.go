package sim

import (
	"github.com/urbd/urbd/replication"
)

// This file simulates the storage of votes. A node has one file for each volume, which is not on the volume's disk.

// voteFile is the file in which a node stores its vote for one volume.
type voteFile struct {
	data    []byte
	writing []byte // This vote is being written. After a crash it may have replaced data.
	broken  bool   // Writes fail.
	stuck   int64  // No write ends before this time.

	isWithheld bool // A story has made the volume without giving it data.

	// These have files of their own in the same folder.
	highWaterMarks, generation sideFile
}

// sideFile is a file beside a vote.
type sideFile struct {
	data, writing []byte
	isWritten     bool
}

// withoutRecords takes the place for votes from nodes that have nothing configured yet. They follow the rules that
// hold wherever something prevents a record, such as a configured node that has never been up.
func (c *Cluster) withoutRecords() {
	c.keepsNoVotes = true
	for _, n := range c.Nodes {
		n.config.KeepsVotes = false
		n.Core = replication.New(n.config)
	}
}

func (n *Node) storeVote(x replication.StoreVote) {
	f, incarnation := &n.volume(uint16(x.Vol)).vote, n.incarnation
	switch x.Of {
	case replication.OfHighWaterMarks:
		n.storeBesideVote(x, &f.highWaterMarks, "high-water marks")
		return
	case replication.OfGeneration:
		n.storeBesideVote(x, &f.generation, "generation")
		return
	}
	if f.writing != nil {
		n.w.failf("node %d: two votes of volume %d are written at once", n.ID, x.Vol)
	}
	f.writing = x.Data
	stored := func() {
		if n.incarnation != incarnation {
			return
		}
		if !f.broken || n.w.rng.Chance(0.5) {
			n.volume(uint16(x.Vol)).keepVote()
		}
		f.writing = nil
		n.tracef("vote of volume %d stored: %v", x.Vol, !f.broken)
		n.step(&replication.Event{Kind: replication.EvCommand, Cmd: &replication.Command{Kind: replication.CmdVoteStored, Vol: x.Vol, Unstored: f.broken}})
	}
	if n.w.delayVote != nil {
		n.w.delayVote(n, stored)
		return
	}
	n.w.after(max(f.stuck-n.w.now, 0)+n.w.rng.Between(50e3, 2e6), stored)
}

func (n *Node) storeBesideVote(x replication.StoreVote, file *sideFile, what string) {
	f, incarnation := &n.volume(uint16(x.Vol)).vote, n.incarnation
	if file.isWritten {
		n.w.failf("node %d: two stores of the %s of volume %d are under way", n.ID, what, x.Vol)
	}
	file.writing, file.isWritten = x.Data, true
	n.w.Cover[what+" stored"]++
	dice := n.w.highWaterMarkDice()
	n.w.after(max(f.stuck-n.w.now, 0)+dice.Between(50e3, 2e6), func() {
		if n.incarnation != incarnation {
			return
		}
		if !f.broken || dice.Chance(0.5) {
			file.data = x.Data
		}
		file.isWritten = false
		n.tracef("%s of volume %d stored: %v", what, x.Vol, !f.broken)
		n.step(&replication.Event{Kind: replication.EvCommand,
			Cmd: &replication.Command{Kind: replication.CmdVoteStored, Vol: x.Vol, Of: x.Of, Unstored: f.broken}})
	})
}

// highWaterMarkDice returns dice for a store beside a vote, which leaves the world's dice alone.
func (w *World) highWaterMarkDice() *Rand { return &Rand{uint64(w.now)} }

// loadHighWaterMarks adds the files beside the vote to a CmdNewVolume.
func (n *Node) loadHighWaterMarks(cmd *replication.Command) {
	for _, v := range n.vols {
		if int(v.num) == cmd.Vol {
			cmd.HighWaterMarks, cmd.Generation = v.vote.highWaterMarks.data, v.vote.generation.data
			v.vote.isWithheld = cmd.Vote == nil && v.vote.data != nil
		}
	}
}

// keepVote puts the vote that is being written on stable storage.
func (v *Volume) keepVote() {
	v.checkVoteKept(v.vote.writing)
	if evaluate := v.n.w.voting; evaluate != nil {
		evaluate(v, v.vote.writing)
	}
	v.vote.data = v.vote.writing
}

// interruptVote ends a write that is under way when the volume's node dies.
func (v *Volume) interruptVote() {
	if v.vote.writing != nil && v.n.w.rng.Chance(0.5) {
		v.keepVote()
	}
	v.vote.writing = nil
	for _, file := range []*sideFile{&v.vote.highWaterMarks, &v.vote.generation} {
		if file.isWritten && v.n.w.highWaterMarkDice().Chance(0.5) {
			file.data = file.writing
		}
		file.isWritten = false
	}
}

// breakVotes makes the writes of the first volume's vote fail or hang for up to five seconds. It hits n, or sometimes
// all nodes.
func (s *clusterRun) breakVotes(n *Node) {
	hit := []*Node{n}
	if s.dice.Chance(0.25) {
		hit = s.Nodes
	}
	for _, n := range hit {
		s.breakVote(n)
	}
}

func (s *clusterRun) breakVote(n *Node) {
	f, lasts := &n.vols[0].vote, s.dice.Between(1e7, 5e9)
	if s.dice.Chance(0.5) {
		f.stuck = s.now + lasts
		return
	}
	f.broken = true
	s.after(lasts, func() { f.broken = false })
}
