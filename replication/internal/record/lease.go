package record

import "github.com/urbd/urbd/replication/internal/nodes"

// This file keeps a Primary that has been replaced from answering reads (rules 11 and 12).

const (
	// Lease is how long a voter promises no other node a term after it has granted a lease, in nanoseconds.
	Lease = 1e9

	// leaseUsed is how much of that the Primary relies on. The rest allows for clocks of different rates.
	leaseUsed = Lease * 9 / 10
)

type lease struct {
	givenUntil int64  // Until then we are bound to the owner of the term that we have promised. 0: we are not.
	granted    uint32 // The last of that owner's requests that we have granted.

	ask        uint32 // The number of our own last request, or 0.
	asks       uint32 // How many requests we have made.
	askedAt    int64
	grants     nodes.Set // These peers have granted it.
	validUntil int64
}

// awaitFormerLease is rule 12: the node may have granted a lease just before it was restarted.
func (n *Node) awaitFormerLease(now int64) {
	if n.vote.Promised != 0 && n.vote.Promised.Owner() != n.self {
		n.lease.givenUntil = now + Lease
	}
}

func (n *Node) endLease(now int64) {
	if now >= n.lease.givenUntil {
		n.lease.givenUntil = 0
	}
}

// grantLease answers the request of the Primary that we follow. The promise has to be stable first,
// because it says after a restart who may hold the lease.
func (n *Node) grantLease(now int64) {
	leader := n.vote.Promised.Owner()
	ask := n.peers.asks[leader]
	if ask != 0 && ask != n.lease.granted && n.isLoyalTo(leader) && n.store.stable.promised == n.vote.Promised {
		n.lease.granted, n.lease.givenUntil = ask, now+Lease
	}
}

func (n *Node) dropLease() {
	l := &n.lease
	l.ask, l.askedAt, l.grants, l.validUntil = 0, 0, 0, 0
}

// collectLease makes the lease valid when a majority has granted it. It counts from the time of the request.
func (n *Node) collectLease() {
	if l := &n.lease; l.ask != 0 && n.carry(&n.newest, l.grants|nodes.Of(n.self)) {
		l.validUntil = l.askedAt + leaseUsed
	}
}

// MayRead reports whether a read may be answered that arrived at the given time. No other node has been
// promoted before then.
func (n *Node) MayRead(arrived int64) bool { return arrived < n.lease.validUntil }

// RenewLease is called for each read. It asks for a new lease when half of the last one is over, and
// reports whether it has done so. Step must follow then.
func (n *Node) RenewLease(now int64) bool {
	l := &n.lease
	isGranted := l.validUntil == l.askedAt+leaseUsed
	if l.ask != 0 && (!isGranted || now < l.askedAt+Lease/2) || !n.Elected() {
		return false
	}
	l.asks = max(l.asks+1, 1)
	l.ask, l.askedAt, l.grants = l.asks, now, 0
	return true
}
