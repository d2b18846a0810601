package record

import "github.com/urbd/urbd/replication/internal/nodes"

// This file keeps a Primary that has been replaced from answering reads with stale data (rule ReadLease). A lease is a
// voter's guarantee that it helps no other node to become Primary for one second. The Primary asks for leases in its
// reports, and answers a read only while it has them from a majority of the voters. Each node has both sides: it grants
// leases, and as Primary it collects them. With two Primaries, each has a lease of its own (rule SecondLease).

const (
	// Lease is the time in nanoseconds for which a voter that has granted a lease promises no other node a term.
	Lease = 1e9

	// leaseUsed is how much of that the Primary relies on. The rest allows for clocks of different rates.
	leaseUsed = Lease * 9 / 10
)

// grant is a lease that we have granted.
type grant struct {
	until  int64  // The end of the lease, or 0 if none is running.
	number uint32 // The last request that we have granted.
}

// lease has the leases that this node has granted, and the one that it collects as Primary.
type lease struct {
	toOwner  grant // The lease of the owner of the term that we have promised.
	toSecond grant // The lease of the second Primary in that term.

	ask        uint32 // The number of our own last request, or 0.
	asks       uint32 // How many requests we have made.
	askedAt    int64
	grants     nodes.Set // The peers that have granted the request ask.
	validUntil int64
}

// awaitFormerLease implements rule RestartDelay. The node may have granted a lease just before it was restarted, so it
// acts as if it had.
func (n *Node) awaitFormerLease(now int64) {
	if n.vote.Promised != 0 && n.vote.Promised.Owner() != n.self {
		n.lease.toOwner.until = now + Lease
	}
	if second := n.storedSecond(); second != Nobody && second != n.self {
		n.lease.toSecond.until = now + Lease
	}
}

// storedSecond returns the second Primary of the term that we have promised, as the record in our vote
// names it, or Nobody.
func (n *Node) storedSecond() int {
	if r := &n.vote.Record; r.Pairing == Together && r.Term == n.vote.Promised {
		return int(r.Second)
	}
	return Nobody
}

func (n *Node) endLease(now int64) {
	for _, g := range [...]*grant{&n.lease.toOwner, &n.lease.toSecond} {
		if now >= g.until {
			g.until = 0
		}
	}
}

// grantLease answers the lease requests of the Primaries that we follow. Our promise of their term has to be on stable
// storage first, and for a second Primary the record too, because after a restart only these two tell us who may still
// hold a lease.
func (n *Node) grantLease(now int64) {
	if n.store.stable.promised != n.vote.Promised {
		return
	}
	n.grantTo(n.vote.Promised.Owner(), &n.lease.toOwner, now)
	if second := n.storedSecond(); second != Nobody && n.store.stable.position == n.vote.Record.Position {
		n.grantTo(second, &n.lease.toSecond, now)
	}
}

func (n *Node) grantTo(peer int, g *grant, now int64) {
	if ask := n.peers.asks[peer]; ask != 0 && ask != g.number && n.isLoyalTo(peer) {
		*g = grant{until: now + Lease, number: ask}
	}
}

// grantOf returns the lease that the peer may hold from us, or nil.
func (n *Node) grantOf(peer int) *grant {
	switch peer {
	case n.vote.Promised.Owner():
		return &n.lease.toOwner
	case n.storedSecond():
		return &n.lease.toSecond
	}
	return nil
}

func (n *Node) dropLease() {
	l := &n.lease
	l.ask, l.askedAt, l.grants, l.validUntil = 0, 0, 0, 0
}

// collectLease makes the lease valid when a majority has granted it. The lease runs from the time of the request.
func (n *Node) collectLease() {
	if l := &n.lease; l.ask != 0 && n.formMajority(&n.newest, l.grants|nodes.Of(n.self)) {
		l.validUntil = l.askedAt + leaseUsed
	}
}

// MayRead reports whether a read may be answered that arrived at the given time. No other node has been
// promoted before then.
func (n *Node) MayRead(arrived int64) bool { return arrived < n.lease.validUntil }

// ConfirmedAt returns the time of the last request for a lease that a majority has granted, or 0 if there is none.
func (n *Node) ConfirmedAt() int64 { return max(n.lease.validUntil-leaseUsed, 0) }

// AwaitsLeaseSince returns the time of a request for a lease that no majority has granted yet, or 0 if there is none.
func (n *Node) AwaitsLeaseSince() int64 {
	if l := &n.lease; l.ask != 0 && l.validUntil != l.askedAt+leaseUsed {
		return l.askedAt
	}
	return 0
}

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
