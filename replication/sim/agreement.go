package sim

import (
	"cmp"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/record"
)

// This file checks that the nodes agree on records, by looking at the votes that reach stable storage. The checks do
// not rely on what a node believes. They find a broken rule at the step that breaks it, long before data are lost.

// agreement tracks the records that the nodes have stored, for all volumes.
type agreement struct {
	stored  map[recordName]*storedRecord
	counted map[uint64]*record.Record // By incarnation: the highest record that a majority of its voters has stored.

	burst      int // How many records have come to count since burstBegan.
	burstBegan int64
}

// A run fails if more than longestBurst records come to count within burstTime. No cluster needs that many, so the
// nodes must be proposing records in an endless loop.
const (
	longestBurst = 1000
	burstTime    = 5 * Second
)

type recordName struct {
	incarnation uint64
	record.Position
}

type storedRecord struct {
	record.Record
	by nodes.Set
}

func isLower(a, b record.Position) bool {
	return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Number, b.Number)) < 0
}

// checkVote checks a vote that is about to replace the one in a volume's file.
func (s *clusterRun) checkVote(v *Volume, data []byte) {
	vote, err := record.DecodeVote(data)
	if err != nil {
		s.failf("node %d stores a vote that cannot be read: %v", v.n.ID, err)
	}
	r := &vote.Record
	if old, err := record.DecodeVote(v.vote.data); err == nil && old.Identity == vote.Identity {
		if vote.Promised < old.Promised || r.Incarnation == old.Record.Incarnation && isLower(r.Position, old.Record.Position) {
			s.failf("node %d goes back from the promise %v and %v to %v and %v", v.n.ID, old.Promised, &old.Record, vote.Promised, r)
		}
	}
	if r.Exists() {
		s.checkRecord(v, &vote)
	}
}

// checkRecord checks that all nodes store the same record for a given term and number. It also checks that a new record
// continues the generations of the highest record that counts (the record's invariant in docs/internals/protocol.md).
// The second check applies only while the volume is checked by the promise of a record.
func (s *clusterRun) checkRecord(v *Volume, vote *record.Vote) {
	a, r, node := &s.agreement, &vote.Record, int(v.n.ID)
	if a.stored == nil {
		a.stored, a.counted = map[recordName]*storedRecord{}, map[uint64]*record.Record{}
	}
	name := recordName{r.Incarnation, r.Position}
	if a.stored[name] == nil {
		a.stored[name] = &storedRecord{Record: *r}
	}
	known, counted := a.stored[name], a.counted[r.Incarnation]
	if known.Record != *r {
		s.failf("node %d stores %v, and another has stored %v", node, r, &known.Record)
	}
	if counted != nil && !isLower(counted.Position, r.Position) {
		return
	}
	if counted != nil && s.isPromised(v) && !s.keeps(r, counted) {
		s.failf("node %d stores %v, which does not go on from %v, although that counts\n%s", node, r, counted, s.Dump())
	}
	if r.Identities[node] == vote.Identity {
		known.by |= nodes.Of(node)
	}
	if record.IsMajority(known.by, r.Voters) {
		a.counted[r.Incarnation] = &known.Record
		s.Cover["a record counts"]++
		s.checkBurst()
	}
}

// namesAsPrimary reports whether the highest record that counts lets the node of v work as a Primary.
func (a *agreement) namesAsPrimary(v *Volume) bool {
	vote, err := record.DecodeVote(v.vote.data)
	r := a.counted[vote.Record.Incarnation]
	return err == nil && r != nil && (r.Primary == v.n.ID || r.Pairing == record.Together && r.Second == v.n.ID)
}

// checkBurst fails a run in which records follow each other without end. Each record costs a synchronous write.
func (s *clusterRun) checkBurst() {
	a := &s.agreement
	if s.now > a.burstBegan+burstTime {
		a.burst, a.burstBegan = 0, s.now
	}
	a.burst++
	if a.burst > longestBurst {
		s.failf("%d records have come to count within %d s\n%s", a.burst, burstTime/Second, s.Dump())
	}
}

// keeps reports whether a later record has the generations of an earlier record, or descendants of them. The later
// record may skip the earlier Next if a generation was begun without the record after a lost vote (see bypasses).
func (s *clusterRun) keeps(later, earlier *record.Record) bool {
	if later.Gen == earlier.Gen {
		return earlier.Next == 0 || later.Next == earlier.Next
	}
	return s.ancestry.descendsFrom(later.Gen, cmp.Or(earlier.Next, earlier.Gen)) || s.bypasses(later.Gen, earlier.Gen)
}
