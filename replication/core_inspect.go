package replication

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
)

// This file lets tests and the simulator look inside a core.

// CheckIdle returns an error if a core still holds anything although all its requests are answered and its
// peers are in sync. It is for tests.
func (c *Core) CheckIdle() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if c.tl.n != 0 {
		bad("%d requests in the transfer log", c.tl.n)
	}
	if n := len(c.reqs.reqs) - len(c.reqs.free); n != 0 {
		bad("%d requests not freed", n)
	}
	if n := len(c.comparisons.all); n != 0 {
		bad("%d comparisons", n)
	}
	if n := len(c.preqs.reqs) - len(c.preqs.free); n != 0 {
		bad("%d peer requests not freed", n)
	}
	for _, d := range c.vols {
		if n := d.active.Len(); n != 0 {
			bad("volume %d: %d busy ranges", d.vol, n)
		}
		if d.local != 0 || d.ublkRequests != 0 || d.gens.HoldsWrites() {
			bad("volume %d: %d local, %d upper, writes held: %v", d.vol, d.local, d.ublkRequests, d.gens.HoldsWrites())
		}
		if d.record.rules.Storing() || d.record.rules.Awaited() != 0 {
			bad("volume %d: votes are being stored", d.vol)
		}
		if !d.store.IsLogIdle() {
			bad("volume %d: the activity log is in use", d.vol)
		}
	}
	for _, n := range c.connections() {
		if n != nil && (n.ackWaiters != 0 || n.orphans != 0 || n.pendingChange != nil) {
			bad("connection to node %d: %d acks, %d orphans, change %v", n.peer, n.ackWaiters, n.orphans, n.pendingChange != nil)
		}
	}
	return errors.Join(errs...)
}

// CheckInvariants returns an error if a volume breaks an invariant of the record or of the cluster's rules, or
// if a state has changed and was not reported. The simulator calls it after each Ready.
func (c *Core) CheckInvariants() error {
	if told := c.report.history.Last(); told != nil && !c.report.due && !slices.Equal(told, c.view()) {
		return fmt.Errorf("the states are %v, but those last reported are %v", c.view(), told)
	}
	for _, n := range c.connections() {
		if n != nil && !n.session.HasEnded() && n.state != state.Connected {
			return fmt.Errorf("the connection to node %d is %v, and its session has not ended", n.peer, n.state)
		}
	}
	for _, d := range c.vols {
		for _, p := range d.peerDevices() {
			if p != nil && (!p.rs.HasEnded() && !p.repl.Syncing() || p.ov.HasEnded() == p.repl.Verifying()) {
				return fmt.Errorf("volume %d is %v toward node %d, which its transfers do not fit", d.vol, p.repl, p.conn.peer)
			}
		}
		err := d.record.rules.Check()
		if err == nil && c.isCluster() {
			err = d.checkClusterRules()
		}
		if err != nil {
			return fmt.Errorf("volume %d: %w", d.vol, err)
		}
	}
	return nil
}

// checkClusterRules describes the volume to cluster.Check.
func (d *Device) checkClusterRules() error {
	c, cs := d.c, &d.cluster
	var room [6]cluster.Member // It keeps the members of most clusters off the heap.
	v := cluster.Volume{Primary: c.role == state.Primary, Disk: d.disk, Members: room[:0],
		Leads: cs.leads, DiskIsShown: uuid.Same(d.gens.Current(), d.gens.Exposed()), Announcing: cs.awaitsFollowers, Survives: cs.survivorDeadline != 0,
		Stage: d.gens.Stage(), HoldsWrites: d.gens.HoldsWrites(), GenerationDue: d.gens.IsDue(), HasProposed: d.gens.Proposed() != 0,
		Follows: cs.follows, Writers: cs.writers,
		Quorate: d.quorate && c.countsVotes(), Overtaken: cs.currentVoter.overtaken, Minority: d.record.verdict.minority,
	}
	unreached := c.cluster.knownPrimaries &^ c.self()
	for _, p := range d.peerDevices() {
		if p == nil || !p.conn.usable() {
			continue
		}
		unreached &^= p.conn.node()
		if w := p.exchange(); p.established() && w.hasReport {
			theirs := &w.heard
			follows := theirs.Is(peerreport.Follows) && theirs.Writers&c.self() != 0
			v.Members = append(v.Members, cluster.Member{Node: int(p.conn.peer), Repl: p.repl, Claimed: theirs.Disk, Evaluated: p.disk,
				Leads: p.conn.role == state.Primary && theirs.Is(peerreport.Leads), DoesNotFollow: theirs.Echo == w.serial && !follows,
				IsShown: uuid.Same(theirs.Gen, d.gens.Exposed()), Excluded: p.excluded})
		} else if p.established() {
			return nil // The rules yield to the decisions of a peer that sends no status reports.
		}
	}
	v.PrimaryOutOfReach = unreached != 0
	return cluster.Check(&v)
}

// MayDiffer reports whether this node knows that a sector of its disk may differ from a peer's: the sector is marked, or
// it is not known yet whether both disks have its last write. It is for tests.
func (c *Core) MayDiffer(vol uint16, peer uint8, at unit.Sector) bool {
	d, n := c.device(vol), c.connOf(peer)
	if d == nil || !d.store.IsOpen() || n == nil || at >= d.size {
		return true
	}
	p := d.peers[n.idx]
	if p == nil || p.slot < 0 || p.marks().Has(unit.BitOf(at)) || d.hasPendingWrite(at, at+1, nil) {
		return true
	}
	return slices.ContainsFunc(c.reqs.reqs, func(r *Request) bool {
		isOpen := r.lostConflict || r.local&(localPending|postponed) != 0 || r.net[n.idx].inFlight()
		return r.used && r.dev == d && r.isWrite() && r.sector <= at && at < r.end() && isOpen
	})
}

// IsLogged reports whether an I/O in flight is a write that holds its extents in the activity log. It is for tests.
func (c *Core) IsLogged(io *DiskIO) bool {
	switch {
	case io.Op == OpRead || io.Op == OpFlush:
	case io.ID.kind() == idRequest:
		r := c.reqs.find(io.ID.gen(), io.ID.index())
		return r != nil && r.inAL
	case io.ID.kind() == idPeerReq:
		r := c.findPeerReq(io.ID)
		return r != nil && r.inAL
	}
	return false
}

// DumpState describes the internal state that Status does not show. It is for tests.
func (c *Core) DumpState() string {
	var b strings.Builder
	fmt.Fprintf(&b, "  transfer log %d, free requests %d/%d, peer requests %d/%d, epoch %d+%d\n", c.tl.n, c.reqs.left(), c.reqs.limit,
		len(c.preqs.free), len(c.preqs.reqs), c.epoch.number, c.epoch.writes)
	for _, d := range c.vols {
		fmt.Fprintf(&b, "  volume %d: %v, admission %d alWait %d hold %v failing %v busy %d\n", d.vol, d.store,
			d.admission.n, d.alWait.n, d.gens.HoldsWrites(), d.failing, d.active.Len())
		if d.takesPart() {
			fmt.Fprintf(&b, "    turn %d %+v: %v\n", d.gens.Stage(), d.record.verdict, d.record.rules.ReportTo(int(c.cfg.NodeID)))
		}
		for _, p := range d.peerDevices() {
			if p != nil {
				fmt.Fprintf(&b, "    rs %v reqs %d out %d\n", p.rs, len(p.traffic.Requests()), p.traffic.Asked())
			}
		}
	}
	for _, n := range c.connections() {
		if n != nil {
			fmt.Fprintf(&b, "  conn %d: running %v up %v want %v ackWaiters %d orphans %d epochs in %d chunks %d\n", n.idx, n.running, n.usable(), n.want,
				n.ackWaiters, n.orphans, n.in.count, n.chunks)
		}
	}
	if c.isCluster() {
		fmt.Fprintf(&b, "  cluster %+v, quorum %v, transaction %v\n", c.cluster, !c.noQuorum, c.drbd9.twoPC.Busy())
	}
	return b.String()
}

// Backlog has the lengths of the core's lists that have no fixed size. For a list per volume or per
// connection it has the longest. It is for tests.
type Backlog struct {
	Meta    int // Meta-data jobs.
	Evict   int // Bitmap pages to be written before an activity-log transaction.
	Busy    int // Ranges that are being written or resynced.
	Waiters int // Steps that wait for a condition.
	Changes int // State changes that wait to be sent to a peer.
	Pings   int // Callers that wait for the answer to a ping.
	Early   int // Peers' writes that have overtaken an ack.
}

// Backlog returns the present lengths.
func (c *Core) Backlog() Backlog {
	b := Backlog{Waiters: len(c.waiters), Changes: len(c.queuedChanges)}
	for _, d := range c.vols {
		b.Meta, b.Evict, b.Busy = max(b.Meta, d.store.Jobs()), max(b.Evict, d.store.PagesToEvict()), max(b.Busy, d.active.Len())
		for _, p := range d.peerDevices() {
			if p != nil {
				b.Early = max(b.Early, len(p.seqWait))
			}
		}
	}
	for _, n := range c.connections() {
		if n != nil {
			b.Pings = max(b.Pings, n.session.Waiters())
		}
	}
	return b
}

// This part counts the core's decisions, so that tests can tell what they have covered.

// Coverage counts the decisions that a core took, to show what a test run has covered: which event met which state of a
// request, and which rule decided a handshake. A core counts nothing unless Config.Coverage is set.
type Coverage struct {
	reqs  [reqEvents][netMask/netPending + 1]uint32
	rules [128]uint32
}

// request counts an event that meets the network part of a request.
func (s *Coverage) request(ev reqEvent, was rq) {
	if s != nil {
		s.reqs[ev][was&netMask/netPending]++
	}
}

func (s *Coverage) rule(n int) {
	if s != nil && n < len(s.rules) {
		s.rules[n]++
	}
}

// Each calls f for each count that is not zero. The names have the forms "request EVENT in STATE" and "uuid
// rule N".
func (s *Coverage) Each(f func(name string, n int)) {
	if s == nil {
		return
	}
	for ev := range s.reqs {
		for bits, n := range s.reqs[ev] {
			if n > 0 {
				f(fmt.Sprintf("request %v in %s", reqEvent(ev), rq(bits)*netPending), int(n))
			}
		}
	}
	for rule, n := range s.rules {
		if n > 0 {
			f(fmt.Sprintf("uuid rule %d", rule), int(n))
		}
	}
}

// RequestEvents returns the names of all events of a request.
func RequestEvents() []string { return reqEventNames[:] }

// ReadsForComparison reports whether a DiskIO is the read of a comparison, ours or a peer's.
func (c *Core) ReadsForComparison(id IOID) bool {
	if id.kind() == idPeerReq {
		r := c.findPeerReq(id)
		return r != nil && r.kind == prCompare
	}
	return id.kind() == idCompare
}
