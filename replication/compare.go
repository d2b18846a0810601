package replication

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/urbd/urbd/replication/internal/interval"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/store"
	"github.com/urbd/urbd/replication/look"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file runs the comparisons of replicas that the shell asks for, for a scrub or a repair. Package compare says
// what a comparison guarantees, and compare_peer.go answers those of a peer.
//
//	lock the range, wait for our earlier writes
//	read our disk       P_COMPARE ->          wait for earlier writes, read
//	                    <- P_COMPARE_REPLY
//	unlock, or write the replacement
//
// P_COMPARE follows our earlier writes on the data stream, so all disks read the same version under every protocol.

const (
	mostLooks = 64
	// comparisonLockTimeout is how long a comparison may keep a write waiting, in ns. A disk can take many seconds over
	// a bad sector.
	lookPatience = 500e6
	// idOfComparisons is set in the block id of a comparison, and in that of no other request.
	idOfLooks = 1 << 62
)

// comparisons are the running comparisons of a resource.
type looks struct {
	all    []*looking
	serial uint32
}

// comparison reads one range on all UpToDate disks. It exists from its command until it is answered and our disk has
// done its read.
type looking struct {
	look.Request
	d      *Device
	cmd    uint64
	serial uint32
	scene  scene
	until  int64 // After this time the comparison is dropped if a write waits for its range.

	holds, hasAsked, isAnswered bool
	iv                          int32
	awaited                     nodes.Set // The disks that have yet to answer.
	copies                      []look.Copy
	buf                         BufID
}

// replicaSet is the roles and disks of a volume. A comparison is dropped if they change while it runs.
type scene struct {
	primaries, good nodes.Set
	store           *store.Store
	size            unit.Sector
}

func (d *Device) scene() scene {
	c := d.c
	s := scene{primaries: c.self().If(c.role == state.Primary), good: c.self().If(d.disk == state.UpToDate), store: d.store, size: d.size}
	for _, p := range d.peerDevices() {
		if p != nil && p.conn.usable() {
			s.primaries |= p.conn.node().If(p.conn.role == state.Primary)
			s.good |= p.conn.node().If(p.isGoodCopy() && p.wantsData() && !p.withholding() && !p.knowsRemoval)
		}
	}
	return s
}

func (l *looking) span() look.Span {
	return look.Span{From: l.Sector, End: l.Sector + unit.SectorsOf(uint64(l.Bytes))}
}

// asked returns the disks that take part in the comparison.
func (l *looking) asked() nodes.Set {
	switch l.Kind {
	case look.Data:
		return l.scene.good & nodes.Of(int(l.From))
	case look.Forget:
		return l.scene.good & nodes.Set(l.Learners)
	}
	return l.scene.good
}

// beginLook carries out CmdLook.
func (d *Device) beginLook(cmd *Command) {
	all := &d.c.looks
	all.serial = (all.serial + 1) & genMask
	l := &looking{Request: *cmd.Look, d: d, cmd: cmd.ID, serial: all.serial, scene: d.scene(), until: d.c.now + lookPatience}
	if refusal := l.refusal(); refusal != look.Seen {
		l.end(refusal)
		return
	}
	l.hold()
	all.all = append(all.all, l)
}

// refusal returns the reason why the comparison cannot begin, or compare.Seen if it can.
func (l *looking) refusal() look.Outcome {
	d, c := l.d, l.d.c
	knowsNoLooks := func(p *PeerDevice) bool { return p != nil && l.scene.good&p.conn.node() != 0 && !p.conn.answersLooks() }
	block := d.logicalBlock()
	switch {
	case l.scene.good == 0:
		return look.NoGoodDisk
	case slices.ContainsFunc(d.peerDevices(), knowsNoLooks):
		return look.Unsupported
	case d.inDevice(l.Sector, l.Bytes, l.Kind.MostBytes()) != nil || (l.Sector.Bytes()|uint64(l.Bytes))%uint64(block) != 0:
		return look.OutOfRange
	case l.Expected != nil && l.scene.primaries != c.self():
		return look.NotPrimary
	case l.asked() == 0 || len(c.looks.all) >= mostLooks:
		return look.Dropped
	}
	return look.Seen
}

func (d *Device) logicalBlock() uint32 {
	return max(d.block, d.shownLimits().LogicalBlock, unit.SectorSize)
}

func (l *looking) hold() {
	if s := l.span(); l.Kind != look.Holes {
		l.iv, l.holds = l.d.active.Add(s.From, s.End, interval.Look, 0), true
	}
}

func (l *looking) letGo() {
	if l.holds {
		l.holds = false
		l.d.active.Remove(l.iv)
	}
}

// advanceLooks takes each comparison as far as it can go. It runs in Ready.
func (c *Core) advanceLooks() {
	c.looks.all = slices.DeleteFunc(c.looks.all, func(l *looking) bool {
		if !l.isAnswered {
			l.advance()
		}
		return l.isAnswered && l.awaited&c.self() == 0
	})
}

func (l *looking) advance() {
	d, c := l.d, l.d.c
	if c.now < l.until {
		c.wake(l.until)
	}
	switch {
	case d.scene() != l.scene || d.removing || c.suspended() || c.now >= l.until && l.keepsWriteWaiting():
		l.end(look.Dropped)
	case !l.hasAsked:
		if !l.holds || !d.active.OverlapsBefore(l.iv, interval.Write|interval.PeerWrite|interval.Resync) {
			l.ask()
		}
	case l.awaited != 0:
	case l.Expected != nil:
		l.replace()
	default:
		l.end(look.Seen)
	}
}

func (l *looking) keepsWriteWaiting() bool {
	s, reqs := l.span(), l.d.c.reqs.reqs
	for i := l.d.door.head; i >= 0 && l.holds; i = reqs[i].link {
		if r := reqs[i]; r.isWrite() && r.sector < s.End && r.end() > s.From {
			return true
		}
	}
	return false
}

// ask has every disk read the range.
func (l *looking) ask() {
	d, c := l.d, l.d.c
	l.hasAsked, l.awaited = true, l.asked()
	for _, p := range d.peerDevices() {
		if p != nil && l.awaited&p.conn.node() != 0 {
			k := &p.sendOn(wire.Data, wire.PLook).Packet
			k.Sector, k.Size, k.BlockID, k.Flags = l.Sector, l.Bytes, idOfLooks|uint64(l.serial), uint32(l.flagsFor(p.conn.node()))
		}
	}
	switch ours := l.flagsFor(c.self()); {
	case l.awaited&c.self() == 0:
	case d.knowsUnreadable(l.Kind, l.span(), ours&(lookIsTest|lookMustRead) != 0):
		l.take(look.Copy{Node: c.cfg.NodeID, IsUnreadable: true}, nil)
		c.mayProceed = true
	default:
		d.local++
		d.watch.countLook(l.Kind, 1)
		io := DiskIO{Vol: d.vol, Op: OpRead, Sector: l.Sector, Bytes: l.Bytes, ID: makeID(idLook, 0, l.serial, 0)}
		io.readFor(ours)
		c.out.Disk = append(c.out.Disk, io)
	}
}

// flagsFor returns what the comparison asks of the disk of one node.
func (l *looking) flagsFor(node nodes.Set) lookFlags {
	flags := lookFlags(l.Kind)
	if nodes.Set(l.Tested)&node != 0 {
		flags |= lookIsTest
	}
	if l.MustRead {
		flags |= lookMustRead
	}
	if l.AsIs {
		flags |= lookAsIs
	}
	if nodes.Set(l.Learners)&node != 0 {
		flags |= lookLearns
	}
	return flags
}

// readFor makes io the read that a comparison needs.
func (io *DiskIO) readFor(flags lookFlags) {
	io.Buf, io.Reading = BufRef{Kind: BufAlloc}, flags.reading()
	switch flags.kind() {
	case look.Sums:
		io.Sum = look.Algorithm
	case look.AskOpinion:
		io.Sum = look.Opinion
	case look.Holes, look.Forget:
		io.Buf, io.Zero, io.MapOnly = BufRef{}, true, true
	}
}

// findLook returns the comparison with that serial number if it waits for the node's disk, and otherwise nil.
func (c *Core) findLook(serial uint32, node nodes.Set) *looking {
	for _, l := range c.looks.all {
		if l.serial == serial && l.awaited&node != 0 {
			return l
		}
	}
	return nil
}

// lookDiskDone takes the end of the read of our own disk.
func (c *Core) lookDiskDone(ev *Event) {
	l := c.findLook(ev.ID.gen(), c.self())
	if l == nil {
		panic("replication: disk I/O of a comparison that is gone")
	}
	ours := l.d.copyOf(l.flagsFor(c.self()), l.span(), ev)
	l.d.localDone()
	l.take(ours, ev)
	c.freeLeft(ev)
}

// copyOf turns the end of a comparison's read into our disk's answer.
func (d *Device) copyOf(flags lookFlags, s look.Span, ev *Event) look.Copy {
	kind := flags.kind()
	d.watchEndOfLook(kind, ev.Errno)
	ours := look.Copy{Node: d.c.cfg.NodeID}
	switch {
	case kind == look.Holes:
		ours.IsHole = ev.Zero
	case kind == look.Forget:
	case d.readResult(ev.Errno) != 0:
		ours.IsUnreadable = true
		if ev.Errno == look.ErrnoMismatch {
			ours.Check = look.Fails
		}
		d.readFailed(s, ev.Errno, flags&lookIsTest != 0)
	default:
		ours.Check = ev.Check
		copy(ours.Sum[:], ev.Sum)
		if reading := flags.reading(); reading != look.AsIs && reading != look.Vouching {
			d.readSucceeded(s)
		}
	}
	return ours
}

// take notes the answer of one disk, and takes the data out of the event if the comparison wants them.
func (l *looking) take(answer look.Copy, ev *Event) {
	l.awaited &^= nodes.Of(int(answer.Node))
	l.copies = append(l.copies, answer)
	slices.SortFunc(l.copies, func(a, b look.Copy) int { return cmp.Compare(a.Node, b.Node) })
	if l.Kind == look.Data && !answer.IsUnreadable && !l.isAnswered {
		l.buf, ev.Buf = ev.Buf, 0
	}
}

// replace writes the replacement as an application would, in the same step in which it unlocks the range. So no other
// write comes between. If the replacement cannot be admitted yet, the range stays locked.
func (l *looking) replace() {
	d, c := l.d, l.d.c
	switch {
	case !slices.Equal(l.copies, l.Expected):
		l.end(look.Changed)
		return
	case l.isOwed() || c.reqs.left() <= len(c.vols)*int(c.cfg.Depth):
		l.end(look.Dropped)
		return
	}
	r := c.reqs.take()
	r.dev, r.tag, r.op, r.fua, r.sector, r.bytes, r.start = d, look.Tag, OpWrite, true, l.Sector, l.Bytes, c.now
	d.ublkRequests++
	l.letGo()
	if d.admit(r) {
		l.end(look.Replaced)
		return
	}
	d.ublkRequests--
	c.reqs.put(r)
	l.hold()
}

// isDirty reports whether one of the UpToDate disks may lack a write to the range. Such disks could outvote that write.
func (l *looking) isOwed() bool {
	s := l.span()
	return slices.ContainsFunc(l.d.peerDevices(), func(p *PeerDevice) bool {
		return p != nil && l.scene.good&p.conn.node() != 0 && l.d.disk == state.UpToDate && p.slot >= 0 &&
			p.marks().Count(unit.BitOf(s.From), unit.BitsFor(s.End)) > 0
	})
}

// refuseRepeat fails a replacement write that has returned to the admission queue. Its range is no longer locked, so a
// second try could undo another write. The result is false as long as a send queue still needs its data.
func (c *Core) refuseRepeat(r *Request) bool {
	if r.ahead && r.bufferIsQueued() {
		return false
	}
	r.errno = errIO
	c.finish(r)
	return true
}

// end answers the command of a comparison.
func (l *looking) end(outcome look.Outcome) {
	d, c := l.d, l.d.c
	l.isAnswered = true
	l.letGo()
	c.mayProceed = true
	seen := &look.Result{Outcome: outcome, Buf: uint32(l.buf)}
	if outcome == look.Seen {
		seen.Copies, seen.Disks, seen.Block = l.copies, bits.OnesCount64(uint64(d.configuredDisks()|l.scene.good)), d.logicalBlock()
		seen.IsOnlyPrimary, seen.HasOtherPrimary = l.scene.primaries == c.self(), l.scene.primaries&^c.self() != 0
		if l.Keeps && !seen.HasOtherPrimary && l.differs() {
			d.keepOnAllDisks(l.span(), l.foundFor)
		}
	}
	c.out.Reply = append(c.out.Reply, Reply{ID: l.cmd, Code: state.SSSuccess, Seen: seen})
}

// foundFor returns the disks whose copies differ from that of the given node. The node stores a finding for them.
func (l *looking) foundFor(node uint8) (others nodes.Set) {
	i := slices.IndexFunc(l.copies, func(c look.Copy) bool { return c.Node == node && !c.IsUnreadable })
	if !l.Finds || i < 0 {
		return 0
	}
	for _, c := range l.copies {
		others |= nodes.Of(int(c.Node)).If(!c.IsUnreadable && c.Sum != l.copies[i].Sum)
	}
	return others
}

func (l *looking) differs() bool {
	readable := slices.DeleteFunc(slices.Clone(l.copies), func(c look.Copy) bool { return c.IsUnreadable })
	return slices.ContainsFunc(readable, func(c look.Copy) bool { return c.Sum != readable[0].Sum })
}
