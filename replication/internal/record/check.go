package record

import "errors"

// Check returns an error if the node's state breaks one of the invariants that need no other node to be
// seen. The explorer and the simulator call it after each step.
func (n *Node) Check() error {
	vote, o := &n.vote, &n.owner
	switch {
	case vote.Record.Term > vote.Promised:
		return errors.New("the node has accepted a record of a term that it has not promised (rule TermPromise)")
	case n.store.stable.promised > vote.Promised:
		return errors.New("the node has taken back a promise that it had stored (rule TermPromise)")
	case vote.Record.Exists() && vote.Record.Incarnation != n.newest.Incarnation:
		return errors.New("the node's vote is of another incarnation than its newest record (rule EndOfRecord)")
	case n.newest.before(vote.Record.Position):
		return errors.New("the node's newest record is older than the one that it has accepted (rule MajorityCommit)")
	case n.InForce() && n.newest.Incarnation == vote.Ended:
		return errors.New("the node goes by an incarnation of the record that has ended (rule EndOfRecord)")
	case o.claim != 0 && (o.claim.Owner() != n.self || o.claim > vote.Promised):
		return errors.New("the node claims a term that it has not promised to itself (rule Election)")
	case o.proposes && o.claim > n.store.stable.promised:
		return errors.New("the node has proposed a record before its own promise was stored (rule Election)")
	case o.counted.is && !o.proposes && n.pair.beside == 0:
		return errors.New("a record counts for an owner that has proposed none (rule MajorityCommit)")
	case n.lease.validUntil != 0 && !o.counted.primary:
		return errors.New("the node holds a lease, and is not elected (rule ReadLease)")
	case n.pair.beside != 0 && (o.claim != 0 || n.pair.beside != vote.Promised || n.partner() == 0):
		return errors.New("the node works as a second Primary outside the term and the record that name it (rule SecondPrimary)")
	}
	return n.newest.check()
}
