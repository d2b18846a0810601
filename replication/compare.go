package replication

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/internal/interval"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/store"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file runs the comparisons of replicas that the shell, the code that does the core's I/O, asks for with
// CmdCompare. A comparison reads the same range on every good (UpToDate) disk at the same point in the order of writes.
// A scrub uses it to find differences. A repair also passes the copies that it expects, and if they are still there the
// comparison writes a replacement to all disks. Package compare says what a comparison guarantees, and compare_peer.go
// answers those of a peer.
//
//	lock the range, wait for our earlier writes
//	read our disk       P_COMPARE ->          wait for earlier writes, read
//	                    <- P_COMPARE_REPLY
//	unlock, or write the replacement
//
// P_COMPARE follows our earlier writes on the data stream, so all disks read the same version under every protocol.

const (
	maxComparisons = 64
	// comparisonLockTimeout is how long a comparison may keep a write waiting, in ns. A disk can take many seconds over
	// a bad sector.
	comparisonLockTimeout = 500e6
	// idOfComparisons is set in the block id of a comparison, and in that of no other request.
	idOfComparisons = 1 << 62
)

// comparisons are the running comparisons of a resource.
type comparisons struct {
	all    []*comparison
	serial uint32
}

// comparison reads one range on all UpToDate disks. It exists from its command until it is answered and our disk has
// done its read.
type comparison struct {
	compare.Request
	d        *Device // The volume.
	cmd      uint64  // The ID of the command to answer.
	serial   uint32
	replicas replicaSet
	until    int64 // After this time the comparison is dropped if a write waits for its range.

	isLocked, hasAsked, isAnswered bool
	iv                             int32          // The handle of the locked range in Device.active.
	awaited                        nodes.Set      // The disks that have yet to answer.
	copies                         []compare.Copy // The answers so far, sorted by node-id.
	buf                            BufID          // The data that a comparison of the kind Data has fetched.
}

// replicaSet is the roles and disks of a volume. A comparison is dropped if they change while it runs.
type replicaSet struct {
	primaries, good nodes.Set
	store           *store.Store
	size            unit.Sector
}

func (d *Device) replicas() replicaSet {
	c := d.c
	s := replicaSet{primaries: c.self().If(c.role == state.Primary), good: c.self().If(d.disk == state.UpToDate), store: d.store, size: d.size}
	for _, p := range d.peerDevices() {
		if p != nil && p.conn.usable() {
			s.primaries |= p.conn.node().If(p.conn.role == state.Primary)
			s.good |= p.conn.node().If(p.isGoodCopy() && p.wantsData() && !p.withholding() && !p.knowsRemoval)
		}
	}
	return s
}

func (l *comparison) span() compare.Span {
	return compare.Span{From: l.Sector, End: l.Sector + unit.SectorsOf(uint64(l.Bytes))}
}

// asked returns the disks that take part in the comparison.
func (l *comparison) asked() nodes.Set {
	switch l.Kind {
	case compare.Data:
		return l.replicas.good & nodes.Of(int(l.From))
	case compare.Forget:
		return l.replicas.good & nodes.Set(l.Backfillers)
	}
	return l.replicas.good
}

// beginComparison carries out CmdCompare.
func (d *Device) beginComparison(cmd *Command) {
	all := &d.c.comparisons
	all.serial = (all.serial + 1) & genMask
	l := &comparison{Request: *cmd.Compare, d: d, cmd: cmd.ID, serial: all.serial, replicas: d.replicas(), until: d.c.now + comparisonLockTimeout}
	if refusal := l.refusal(); refusal != compare.Seen {
		l.end(refusal)
		return
	}
	l.lockRange()
	all.all = append(all.all, l)
}

// refusal returns the reason why the comparison cannot begin, or compare.Seen if it can.
func (l *comparison) refusal() compare.Outcome {
	d, c := l.d, l.d.c
	knowsNoComparisons := func(p *PeerDevice) bool {
		return p != nil && l.replicas.good&p.conn.node() != 0 && !p.conn.answersComparisons()
	}
	block := d.logicalBlock()
	switch {
	case l.replicas.good == 0:
		return compare.NoGoodDisk
	case slices.ContainsFunc(d.peerDevices(), knowsNoComparisons):
		return compare.Unsupported
	case d.inDevice(l.Sector, l.Bytes, l.Kind.MaxBytes()) != nil || (l.Sector.Bytes()|uint64(l.Bytes))%uint64(block) != 0:
		return compare.OutOfRange
	case l.Expected != nil && l.replicas.primaries != c.self():
		return compare.NotPrimary
	case l.asked() == 0 || len(c.comparisons.all) >= maxComparisons:
		return compare.Dropped
	}
	return compare.Seen
}

func (d *Device) logicalBlock() uint32 {
	return max(d.block, d.shownLimits().LogicalBlock, unit.SectorSize)
}

func (l *comparison) lockRange() {
	if s := l.span(); l.Kind != compare.Holes {
		l.iv, l.isLocked = l.d.active.Add(s.From, s.End, interval.Compare, 0), true
	}
}

func (l *comparison) unlockRange() {
	if l.isLocked {
		l.isLocked = false
		l.d.active.Remove(l.iv)
	}
}

// advanceComparisons takes each comparison as far as it can go. It runs in Ready.
func (c *Core) advanceComparisons() {
	c.comparisons.all = slices.DeleteFunc(c.comparisons.all, func(l *comparison) bool {
		if !l.isAnswered {
			l.advance()
		}
		return l.isAnswered && l.awaited&c.self() == 0
	})
}

// advance takes the comparison's next step, if it can: it asks the disks once the earlier writes to the range have
// ended, and answers the command when all disks have answered.
func (l *comparison) advance() {
	d, c := l.d, l.d.c
	if c.now < l.until {
		c.wake(l.until)
	}
	switch {
	case d.replicas() != l.replicas || d.removing || c.suspended() || c.now >= l.until && l.keepsWriteWaiting():
		l.end(compare.Dropped)
	case !l.hasAsked:
		if !l.isLocked || !d.active.OverlapsBefore(l.iv, interval.Write|interval.PeerWrite|interval.Resync) {
			l.ask()
		}
	case l.awaited != 0:
	case l.Expected != nil:
		l.replace()
	default:
		l.end(compare.Seen)
	}
}

// keepsWriteWaiting reports whether an application's write to the locked range is in the admission queue.
func (l *comparison) keepsWriteWaiting() bool {
	s, reqs := l.span(), l.d.c.reqs.reqs
	for i := l.d.admission.head; i >= 0 && l.isLocked; i = reqs[i].link {
		if r := reqs[i]; r.isWrite() && r.sector < s.End && r.end() > s.From {
			return true
		}
	}
	return false
}

// ask has every disk read the range.
func (l *comparison) ask() {
	d, c := l.d, l.d.c
	l.hasAsked, l.awaited = true, l.asked()
	for _, p := range d.peerDevices() {
		if p != nil && l.awaited&p.conn.node() != 0 {
			k := &p.sendOn(wire.Data, wire.PCompare).Packet
			k.Sector, k.Size, k.BlockID, k.Flags = l.Sector, l.Bytes, idOfComparisons|uint64(l.serial), uint32(l.flagsFor(p.conn.node()))
		}
	}
	switch ours := l.flagsFor(c.self()); {
	case l.awaited&c.self() == 0:
	case d.knowsUnreadable(l.Kind, l.span(), ours&(compareIsTest|compareMustRead) != 0):
		l.take(compare.Copy{Node: c.cfg.NodeID, IsUnreadable: true}, nil)
		c.mayProceed = true
	default:
		d.local++
		d.watch.countComparison(l.Kind, 1)
		io := DiskIO{Vol: d.vol, Op: OpRead, Sector: l.Sector, Bytes: l.Bytes, ID: makeID(idCompare, 0, l.serial, 0)}
		io.readFor(ours)
		c.out.Disk = append(c.out.Disk, io)
	}
}

// flagsFor returns what the comparison asks of the disk of one node.
func (l *comparison) flagsFor(node nodes.Set) compareFlags {
	flags := compareFlags(l.Kind)
	if nodes.Set(l.Tested)&node != 0 {
		flags |= compareIsTest
	}
	if l.MustRead {
		flags |= compareMustRead
	}
	if l.AsIs {
		flags |= compareAsIs
	}
	if nodes.Set(l.Backfillers)&node != 0 {
		flags |= compareBackfills
	}
	return flags
}

// readFor makes io the read that a comparison needs.
func (io *DiskIO) readFor(flags compareFlags) {
	io.Buf, io.Reading = BufRef{Kind: BufAlloc}, flags.reading()
	switch flags.kind() {
	case compare.Digests:
		io.DigestAlg = compare.Algorithm
	case compare.AskOpinion:
		io.DigestAlg = compare.Opinion
	case compare.Holes, compare.Forget:
		io.Buf, io.Zero, io.MapOnly = BufRef{}, true, true
	}
}

// findComparison returns the comparison with that serial number if it waits for the node's disk, and otherwise nil.
func (c *Core) findComparison(serial uint32, node nodes.Set) *comparison {
	for _, l := range c.comparisons.all {
		if l.serial == serial && l.awaited&node != 0 {
			return l
		}
	}
	return nil
}

// comparisonDiskDone takes the end of the read of our own disk.
func (c *Core) comparisonDiskDone(ev *Event) {
	l := c.findComparison(ev.ID.gen(), c.self())
	if l == nil {
		panic("replication: disk I/O of a comparison that is gone")
	}
	ours := l.d.copyOf(l.flagsFor(c.self()), l.span(), ev)
	l.d.localDone()
	l.take(ours, ev)
	c.freeLeft(ev)
}

// copyOf turns the end of a comparison's read into our disk's answer.
func (d *Device) copyOf(flags compareFlags, s compare.Span, ev *Event) compare.Copy {
	kind := flags.kind()
	d.watchEndOfComparison(kind, ev.Errno)
	ours := compare.Copy{Node: d.c.cfg.NodeID}
	switch {
	case kind == compare.Holes:
		ours.IsHole = ev.Zero
	case kind == compare.Forget:
	case d.readResult(ev.Errno) != 0:
		ours.IsUnreadable = true
		if ev.Errno == compare.ErrnoMismatch {
			ours.Check = compare.Fails
		}
		d.readFailed(s, ev.Errno, flags&compareIsTest != 0)
	default:
		ours.Check = ev.Check
		copy(ours.Digest[:], ev.Digest)
		if reading := flags.reading(); reading != compare.AsIs && reading != compare.Vouching {
			d.readSucceeded(s)
		}
	}
	return ours
}

// take notes the answer of one disk, and takes the data out of the event if the comparison wants them.
func (l *comparison) take(answer compare.Copy, ev *Event) {
	l.awaited &^= nodes.Of(int(answer.Node))
	l.copies = append(l.copies, answer)
	slices.SortFunc(l.copies, func(a, b compare.Copy) int { return cmp.Compare(a.Node, b.Node) })
	if l.Kind == compare.Data && !answer.IsUnreadable && !l.isAnswered {
		l.buf, ev.Buf = ev.Buf, 0
	}
}

// replace writes the replacement as an application would, in the same step in which it unlocks the range. So no other
// write comes between. If the replacement cannot be admitted yet, the range stays locked.
func (l *comparison) replace() {
	d, c := l.d, l.d.c
	switch {
	case !slices.Equal(l.copies, l.Expected):
		l.end(compare.Changed)
		return
	case l.isDirty() || c.reqs.left() <= len(c.vols)*int(c.cfg.Depth):
		l.end(compare.Dropped)
		return
	}
	r := c.reqs.take()
	r.dev, r.tag, r.op, r.fua, r.sector, r.bytes, r.start = d, compare.Tag, OpWrite, true, l.Sector, l.Bytes, c.now
	d.ublkRequests++
	l.unlockRange()
	if d.admit(r) {
		l.end(compare.Replaced)
		return
	}
	d.ublkRequests--
	c.reqs.put(r)
	l.lockRange()
}

// isDirty reports whether one of the UpToDate disks may lack a write to the range. Such disks could outvote that write.
func (l *comparison) isDirty() bool {
	s := l.span()
	return slices.ContainsFunc(l.d.peerDevices(), func(p *PeerDevice) bool {
		return p != nil && l.replicas.good&p.conn.node() != 0 && l.d.disk == state.UpToDate && p.slot >= 0 &&
			p.marks().Count(unit.BitOf(s.From), unit.BitsFor(s.End)) > 0
	})
}

// refuseRepeat fails a replacement write that has returned to the admission queue. Its range is no longer locked, so a
// second try could undo another write. The result is false as long as a send queue still needs its data.
func (c *Core) refuseRepeat(r *Request) bool {
	if r.lostConflict && r.bufferIsQueued() {
		return false
	}
	r.errno = errIO
	c.finish(r)
	return true
}

// end answers the command of a comparison.
func (l *comparison) end(outcome compare.Outcome) {
	d, c := l.d, l.d.c
	l.isAnswered = true
	l.unlockRange()
	c.mayProceed = true
	seen := &compare.Result{Outcome: outcome, Buf: uint32(l.buf)}
	if outcome == compare.Seen {
		seen.Copies, seen.Disks, seen.Block = l.copies, bits.OnesCount64(uint64(d.configuredDisks()|l.replicas.good)), d.logicalBlock()
		seen.IsOnlyPrimary, seen.HasOtherPrimary = l.replicas.primaries == c.self(), l.replicas.primaries&^c.self() != 0
		if l.Keeps && !seen.HasOtherPrimary && l.differs() {
			d.keepOnAllDisks(l.span(), l.foundFor)
		}
	}
	c.out.Reply = append(c.out.Reply, Reply{ID: l.cmd, Code: state.SSSuccess, Comparison: seen})
}

// foundFor returns the disks whose copies differ from that of the given node. The node stores a finding for them.
func (l *comparison) foundFor(node uint8) (others nodes.Set) {
	i := slices.IndexFunc(l.copies, func(c compare.Copy) bool { return c.Node == node && !c.IsUnreadable })
	if !l.Finds || i < 0 {
		return 0
	}
	for _, c := range l.copies {
		others |= nodes.Of(int(c.Node)).If(!c.IsUnreadable && c.Digest != l.copies[i].Digest)
	}
	return others
}

// differs reports whether the disks that could read the range have different data.
func (l *comparison) differs() bool {
	readable := slices.DeleteFunc(slices.Clone(l.copies), func(c compare.Copy) bool { return c.IsUnreadable })
	return slices.ContainsFunc(readable, func(c compare.Copy) bool { return c.Digest != readable[0].Digest })
}
