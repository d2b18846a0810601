package uuid_test

import (
	"maps"
	"testing"

	. "github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/replication/uuid/uuidtest"

	"pgregory.net/rapid"

	"github.com/urbd/urbd/replication/state"
)

// blocks is the size of a disk in the model; one bit of a bitmap per block.
const (
	blocks  = 6
	allBits = 1<<blocks - 1
)

const overChanges = -1 // no rule

// replica is a node as simple as it can be: what is on its disk, and which
// completed writes its data contain.
type replica struct {
	uuidtest.Pair
	primary bool
	crashed bool // CRASHED_PRIMARY
	disk    state.Disk
	data    [blocks]int // id of the last write to each block
	bits    uint        // bitmap
	has     map[int]bool
}

func (r *replica) side(flags Flags) Side {
	if r.crashed {
		flags |= FlagCrashedPrimary
	}
	n := uint64(0)
	for b := r.bits; b != 0; b &= b - 1 {
		n++
	}
	return Side{Gen: r.Self, DirtyBits: n, Flags: flags, Primary: r.primary, Disk: r.disk}
}

// cluster is two replicas and what happens to them. Whatever happens, a
// handshake must give mirrored results, and a resync without split brain must
// not lose a completed write unseen.
type cluster struct {
	*rapid.T
	n         [2]*replica
	connected bool
	source    int // of the running resync, -1 without one
	target    int
	writes    int
	randoms   uint64
	rules     map[int]int // how often each rule decided; overChanges: how often that was seen
}

func newCluster(t *rapid.T, rules map[int]int) *cluster {
	c := &cluster{T: t, source: -1, rules: rules}
	for i := range c.n {
		c.n[i] = &replica{disk: state.Inconsistent, bits: allBits, has: map[int]bool{}}
		c.n[i].Attach(Gen{Current: JustCreated}, false)
	}
	a, b := c.n[0], c.n[1]
	a.disk = state.UpToDate
	a.AdminNewCurrent(c.random(), false)
	if rapid.Bool().Draw(t, "skip initial sync") {
		a.SkipSync()
		b.Hear(0, Announced{Gen: a.Self, Flags: FlagSkipInitialSync})
		b.AcceptSkipSync(false)
		a.bits, b.bits, b.disk = 0, 0, state.UpToDate
		c.connected = true
	}
	return c
}

// random returns UUIDs that differ in what SyncOffset leaves alone.
func (c *cluster) random() uint64 { c.randoms++; return c.randoms*0x0000000100000100 | 0x77<<56 }

func (c *cluster) node(t *rapid.T) (me, other *replica) {
	i := rapid.IntRange(0, 1).Draw(t, "node")
	return c.n[i], c.n[1-i]
}

func (c *cluster) promote(t *rapid.T) {
	me, other := c.node(t)
	if me.primary || me.disk != state.UpToDate || c.connected && other.primary {
		t.Skip("cannot become Primary")
	}
	if PromotionWantsNewCurrent(c.connected, other.disk, me.Self.Bitmap, false) {
		me.NewCurrent(c.random(), true)
	}
	me.primary = true
	me.MarkRole(true)
}

func (c *cluster) demote(t *rapid.T) {
	me, _ := c.node(t)
	me.primary = false
	me.MarkRole(false)
}

func (c *cluster) write(t *rapid.T) {
	me, other := c.node(t)
	if !me.primary {
		t.Skip("not Primary")
	}
	c.writes++
	b := rapid.IntRange(0, blocks-1).Draw(t, "block")
	me.data[b], me.has[c.writes] = c.writes, true
	if !c.connected {
		me.bits |= 1 << b
		return
	}
	other.data[b] = c.writes
	me.bits, other.bits = me.bits&^(1<<b), other.bits&^(1<<b)
	if other.disk > state.Inconsistent {
		other.has[c.writes] = true
	}
}

// disconnect cuts the connection, and starts generations where DRBD does.
func (c *cluster) disconnect() {
	if !c.connected {
		return
	}
	for i, me := range c.n {
		other := c.n[1-i]
		before := view(me.primary, other.primary, me.disk, other.disk)
		if uuidtest.WantsNewCurrent(before, view(me.primary, false, me.disk, state.DUnknown), me.Self.Bitmap) {
			me.NewCurrent(c.random(), me.primary)
		}
		me.Forget(0)
	}
	c.connected, c.source = false, -1
}

// crash takes a node away, with a write under way if it is Primary: nobody
// knows which disks that write reached.
func (c *cluster) crash(t *rapid.T) {
	me, other := c.node(t)
	connected := c.connected
	if me.primary {
		c.writes++
		b := rapid.IntRange(0, blocks-1).Draw(t, "block")
		if rapid.Bool().Draw(t, "written here") {
			me.data[b] = c.writes
		}
		if connected && rapid.Bool().Draw(t, "written there") {
			other.data[b] = c.writes
		}
		me.bits |= 1 << b // the activity log covers it
		me.crashed = true
	}
	// The crashed node saw no loss of contact: only the other reacts.
	gen := me.Self
	c.disconnect()
	me.primary = false
	me.Attach(gen, false)
}

func (c *cluster) connect(t *rapid.T) {
	if c.connected {
		t.Skip("connected")
	}
	var flags [2]Flags
	if i := rapid.IntRange(-1, 1).Draw(t, "discard-my-data"); i >= 0 {
		flags[i] = FlagDiscardMyData
	}
	coin := rapid.Bool().Draw(t, "node 0 accepted")
	var out [2]Outcome
	sides := [2]Side{c.n[0].side(flags[0]), c.n[1].side(flags[1])}
	for i, me := range c.n {
		me.Hear(0, sides[1-i].Announced)
		in := Input{Self: sides[i], Peer: sides[1-i], Link: v101}
		in.Link.ResolveConflicts = coin == (i == 0)
		out[i] = me.Handshake(0, &in)
	}
	c.rules[out[0].Verdict.Rule]++
	c.rules[out[1].Verdict.Rule]++
	if out[0].OverChanges {
		c.rules[overChanges]++
	}
	c.checkMirrored(t, sides, out)
	c.carryOut(t, out)
}

func (c *cluster) checkMirrored(t *rapid.T, sides [2]Side, out [2]Outcome) {
	if out[1].Verdict.Result != out[0].Verdict.Result.Mirror() || out[1].Result != out[0].Result.Mirror() || out[1].OverChanges != out[0].OverChanges {
		t.Fatalf("not mirrored:\n%v: %v, %v\n%v: %v, %v",
			sides[0].Gen, out[0].Verdict, out[0].Result, sides[1].Gen, out[1].Verdict, out[1].Result)
	}
}

func (c *cluster) carryOut(t *rapid.T, out [2]Outcome) {
	for i := range out {
		switch {
		case out[i].Action == Disconnect || out[1-i].Action == Disconnect:
			c.n[i].Forget(0)
		case out[i].Action == BecomeSource:
			c.start(t, i, out[i])
		case out[i].Action == Stay && i == 0:
			c.noSync(t)
		}
	}
}

func (c *cluster) noSync(t *rapid.T) {
	if c.n[0].data != c.n[1].data && c.n[0].disk > state.Inconsistent && c.n[1].disk > state.Inconsistent {
		t.Fatalf("no resync although the data differ: %v, %v", c.n[0].data, c.n[1].data)
	}
	c.connected = true
	c.bothUpToDate()
}

func (c *cluster) bothUpToDate() {
	if c.n[0].disk == state.UpToDate && c.n[1].disk == state.UpToDate {
		c.n[0].crashed, c.n[1].crashed = false, false
	}
}

// start begins the resync: bitmaps are exchanged, then P_SYNC_UUID is sent,
// which may get lost.
func (c *cluster) start(t *rapid.T, source int, out Outcome) {
	c.connected, c.source, c.target = true, source, 1-source
	from, to := c.n[source], c.n[1-source]
	if from.disk != state.UpToDate && out.Solved == SolvedNot {
		t.Fatalf("%v: source is %v", out.Verdict, from.disk)
	}
	from.disk = state.UpToDate // somebody decided so
	if out.Solved != SolvedNot {
		to.has = map[int]bool{} // and to give these up
	}
	if out.Solved == SolvedNot && !out.OverChanges {
		for w := range to.has {
			if !from.has[w] {
				t.Fatalf("%v: write %d is lost, source %v has %v, target %v has %v", out.Verdict, w, from.Self, from.has, to.Self, to.has)
			}
		}
	}
	from.bits |= to.bits
	if out.SetAllBits {
		from.bits = allBits
	}
	to.bits = from.bits
	to.disk = min(to.disk, state.Outdated)
	sync := from.StartSource(0, c.random())
	if rapid.IntRange(0, 3).Draw(t, "P_SYNC_UUID gets lost") == 0 {
		c.disconnect()
		return
	}
	to.StartTarget(0, sync, to.primary)
	to.disk = state.Inconsistent
	to.has = map[int]bool{}
}

// resync sends one block.
func (c *cluster) resync(t *rapid.T) {
	if c.source < 0 || c.n[c.source].bits == 0 {
		t.Skip("nothing to send")
	}
	from, to := c.n[c.source], c.n[c.target]
	for b := range blocks {
		if from.bits>>b&1 != 0 {
			to.data[b] = from.data[b]
			from.bits, to.bits = from.bits&^(1<<b), to.bits&^(1<<b)
			return
		}
	}
}

// finish sends the rest and ends the resync; the connection may break between
// the ends of the two.
func (c *cluster) finish(t *rapid.T) {
	if c.source < 0 {
		t.Skip("no resync")
	}
	from, to := c.n[c.source], c.n[c.target]
	for from.bits != 0 {
		c.resync(t)
	}
	if from.data != to.data {
		t.Fatalf("resync left a difference: %v, %v", from.data, to.data)
	}
	fault := rapid.IntRange(0, 5).Draw(t, "break")
	if fault != 1 { // 1: the target does not see the end
		to.FinishTarget(0, to.primary)
		to.disk = state.UpToDate
		to.has = maps.Clone(from.has)
	}
	if fault == 2 { // the source does not
		c.disconnect()
		return
	}
	from.FinishSource(0)
	if fault == 1 {
		c.disconnect()
		return
	}
	c.source = -1
	c.bothUpToDate()
}

func (c *cluster) check(t *rapid.T) {
	if !c.connected || c.source >= 0 {
		return
	}
	if c.n[0].data != c.n[1].data {
		t.Fatalf("connected, but %v and %v", c.n[0].data, c.n[1].data)
	}
	if !Same(c.n[0].Self.Current, c.n[1].Self.Current) || c.n[0].Self.Bitmap != 0 || c.n[1].Self.Bitmap != 0 {
		t.Fatalf("connected with %v and %v", c.n[0].Self, c.n[1].Self)
	}
}

func (c *cluster) actions() map[string]func(*rapid.T) {
	return map[string]func(*rapid.T){
		"promote":    c.promote,
		"demote":     c.demote,
		"write":      c.write,
		"disconnect": func(*rapid.T) { c.disconnect() },
		"crash":      c.crash,
		"connect":    c.connect,
		"resync":     c.resync,
		"finish":     c.finish,
		"":           c.check,
	}
}

// TestModel lives through the life of two nodes.
func TestModel(t *testing.T) {
	rules := map[int]int{}
	for range 20 { // 100 lives each, or what -rapid.checks says
		rapid.Check(t, func(t *rapid.T) {
			c := newCluster(t, rules)
			t.Repeat(c.actions())
		})
	}
	for _, n := range rulesOfDRBD {
		t.Logf("rule %3d decided %6d times", n, rules[n])
	}
	t.Logf("an ancestor with changes of its own %d times", rules[overChanges])
}
