package sim

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

const (
	depth      = 16      // A volume has this many tags, one for each request in flight.
	errIO      = 5       // EIO
	errNoSpace = 28      // ENOSPC
	maxBulk    = 1 << 20 // This size is in bytes.
)

// Node is a simulated machine. Its disks survive when it is killed, but its core does not.
type Node struct {
	used unit.Sector // How much of a new disk holds old data: see thin.go.

	w           *World
	ID          uint8
	Core        *replication.Core  // Core is nil while the node is dead.
	config      replication.Config // What Core was made with.
	net         replication.NetConf
	incarnation int   // run grows with each death, so that events scheduled before the death can be ignored.
	left        int64 // left is when the node last lost its connection to the other node of a pair.
	vols        []*Volume
	peers       []*peer

	bufs      map[replication.BufID][]uint64
	nextBuf   replication.BufID
	replacing *replacement
	replies   map[uint64]*Pending
	nextCmd   uint64
	seen      *replication.Coverage
	stale     bool  // The core has had an event since the last call of Ready.
	tickAt    int64 // This is the time of the scheduled tick, or 0 if there is none.
	idle      int   // Ready has been called this many times at the time idleAt.
	idleAt    int64

	roseUnrecorded bool  // At its last promotion the node did not know a record that existed.
	lostRisingAt   int64 // lostRisingAt is when the node last died or lost quorum while a promotion was unanswered.
	// promotedAt is when the node was given its oldest unanswered promotion, or else its last promotion.
	promotedAt int64

	skew    int64                // The node's clock is this far ahead of the world's clock.
	paused  int64                // The process stands still until this time.
	late    []replication.Event  // These events wait for the end of the pause. Their Now is the time of their arrival.
	deaf    bool                 // The node does not read its data streams.
	lastCmd *replication.Command // This is the last command that Story.again may repeat.

	fenceLingers int64        // The fence-peer handler ends this long after it has done its work.
	Fence        func() int32 // Fence plays the fence-peer handler, and returns its exit code.
	before       *Rand        // before draws the duration of before-resync handlers; nil means 0.
	Demoted      func()       // Demoted, if set, is called when the node becomes Secondary.
	split        bool         // The split-brain handler has run.
	unrelated    bool         // A handshake has found unrelated data.
	// exposed holds, by volume, what the block devices showed when their engine died. It is nil unless the devices wait
	// for a new engine.
	exposed map[int]replication.Shown

	beforeAtLeast       int64 // How long a handler before a resync takes at least.
	beforeAtMost        int64 // How long a handler before a resync takes at most, or 0 for 20 seconds.
	refusesResyncsUntil int64 // Until this time, those handlers end with an error.

	// shell draws how long the daemon takes to answer the core's questions. If shell is nil, the core asks none.
	shell *Rand

	lacksVolume bool // A volume has been removed from the running core, and is going to be made anew.
	wasSetBack  bool // The node's disks have been rolled back to older images.

	keptCaches map[uint16]bool // The cache notes of this boot, by volume.
	resumed    bool            // The applications are those of the previous engine.
	// peerLostCache is true if the peer of this Primary has lost its disk's cache, and the state of the connection has
	// not changed since.
	peerLostCache bool

	servesReaders bool // The next core serves reads as a Secondary, after CmdBeginReading.
	onlyVotes     bool // The next core is that of a witness.
}

// peer is a node's end of a link.
type peer struct {
	own     *Node
	node    *Node // node is at the other end of the link.
	idx     replication.ConnIndex
	started bool // started is true between ConnStart and EvConnDown.
	ending  bool // EvConnDown is scheduled.
	end     *endpoint
	resolve bool                      // This node had RESOLVE_CONFLICTS in the last connection.
	talks   map[uint16]*announcements // talks has the latest UUIDs and states of the last connection, by volume.
	met     map[uint16]announcements  // met has a copy of each talk as it was at the handshake.
}

// Pending is a command that waits for its reply.
type Pending struct {
	Done bool
	Code state.RV
	Text string
	kind replication.CmdKind
	seen *compare.Result
	then []func(*Pending)
}

// OK tells whether the command succeeded.
func (p *Pending) OK() bool { return p.Done && p.Code.OK() }

// AddNode makes a machine; its core is not started.
func (w *World) AddNode(id uint8) *Node {
	n := &Node{w: w, ID: id, bufs: map[replication.BufID][]uint64{}, keptCaches: map[uint16]bool{}}
	w.Nodes = append(w.Nodes, n)
	return n
}

// Start boots the core: a new process with nothing configured.
func (n *Node) Start(opts replication.ResOpts) {
	if n.Core != nil {
		panic("sim: node started twice")
	}
	n.config = replication.Config{Name: "r0", NodeID: n.ID, Seed: n.w.rng.Uint64(), Options: opts,
		Depth: depth, Coverage: n.seen, LocalFlush: n.w.localFlush, KeepsVotes: !n.w.keepsNoVotes, KeepsGeneration: true, Report: n.w.reports,
		AskOpeners: n.shell != nil, AskSize: n.shell != nil, AskAccess: n.servesReaders, OnlyVotes: n.onlyVotes}
	n.Core = replication.New(n.config)
	n.replies = map[uint64]*Pending{}
	n.tickAt, n.stale, n.resumed, n.lacksVolume = 0, false, false, false
	n.tracef("started")
}

func (n *Node) tracef(format string, args ...any) {
	if !n.w.quiet {
		n.w.tracef("n%d "+format, append([]any{n.ID}, args...)...)
	}
}

// step gives an event to the core, now or when the process runs again.
func (n *Node) step(ev *replication.Event) {
	if n.w.now < n.paused {
		n.late = append(n.late, *ev)
		n.late[len(n.late)-1].Now = n.w.now
		n.stepLater()
		return
	}
	n.w.event = *ev
	n.w.event.Now = n.w.now + n.skew
	n.Core.Step(&n.w.event)
	n.stale = true
}

// stepLater schedules the oldest waiting event for the end of the pause. If the pause has been extended by then, the
// event goes on waiting.
func (n *Node) stepLater() {
	incarnation := n.incarnation
	n.w.atTime(n.paused, func() {
		switch {
		case n.incarnation != incarnation:
		case n.w.now < n.paused:
			n.stepLater()
		default:
			ev := n.late[0]
			n.late = n.late[1:]
			n.step(&ev)
		}
	})
}

// awaitsConnUp reports whether the news that a connection is up still waits for the end of a pause.
func (n *Node) awaitsConnUp(conn replication.ConnIndex) bool {
	for i := range n.late {
		if ev := &n.late[i]; ev.Kind == replication.EvConnUp && ev.Conn == conn {
			return true
		}
	}
	return false
}

// Pause has the process stand still for d ns.
func (n *Node) Pause(d int64) {
	if n.Core == nil {
		return
	}
	// A new pause never shortens an earlier pause, because events are waiting for the end of the earlier one.
	n.paused = max(n.paused, (n.w.now+d+grain)/grain*grain)
	n.w.atTime(n.paused, n.listen)
}

// listen has the node read its streams again.
func (n *Node) listen() {
	n.deaf = false
	for _, p := range n.peers {
		if p.end != nil && p.end.other != nil {
			for i := range p.end.other.out {
				p.end.other.out[i].deliver()
			}
		}
	}
}

// reads tells whether the node takes what comes on a stream.
func (n *Node) reads(s wire.Stream) bool {
	return n.w.now >= n.paused && (s == wire.Control || !n.deaf)
}

// ready calls the core's Ready if that is due, carries out the effects, and checks the core's invariants.
func (n *Node) ready() {
	if n.Core == nil || !n.stale || n.w.now < n.paused {
		return
	}
	n.stale = false
	if n.idleAt != n.w.now {
		n.idleAt, n.idle = n.w.now, 0
	}
	n.idle++
	if n.idle > 10000 {
		n.w.failf("node %d: the core does not come to rest at one time", n.ID)
	}
	effects := n.Core.Ready()
	// The invariants hold only right after Ready. They are checked before start, in which a handler that takes no time
	// steps the core again.
	broken := n.Core.CheckInvariants()
	n.start(effects)
	if broken != nil {
		n.w.failf("node %d: %v", n.ID, broken)
	}
	if n.Core == nil {
		return
	}
	if n.stale { // A handler that took no time has stepped the core.
		n.ready()
		return
	}
	n.wakeLinks()
	if next := n.Core.NextTimer(); next != 0 && (n.tickAt == 0 || next-n.skew < n.tickAt) {
		n.tick(next)
	}
}

func (n *Node) tick(at int64) {
	at = max(at-n.skew, n.w.now+grain)
	n.tickAt = at
	incarnation := n.incarnation
	n.w.atTime(at, func() {
		if n.incarnation != incarnation || n.tickAt != at {
			return
		}
		n.tickAt = 0
		n.step(&replication.Event{Kind: replication.EvTick})
	})
}

// start begins to carry out the core's effects. Their completions reach the core later, except for those of handlers
// that take no time.
func (n *Node) start(fx *replication.Effects) {
	n.w.digest.effects(n.w.now, n.ID, fx)
	for _, x := range fx.Caches {
		n.keptCaches[x.Vol] = x.Trusted
	}
	for i := range fx.Trace {
		n.transition(&fx.Trace[i])
	}
	for i := range fx.Meta {
		n.startMeta(fx.Meta[i])
	}
	for i := range fx.Disk {
		if fx.Disk[i].CrashDirty != 0 {
			n.w.Cover[crashDirtyBlockIsOverwritten]++
		}
		n.startDisk(fx.Disk[i])
	}
	for _, x := range fx.Coming {
		n.volume(x.Vol).sums.prepare(x.Sector)
	}
	for _, x := range fx.Answers {
		n.volume(x.Vol).sums.hear(x.Answer)
	}
	for i := range fx.Send {
		n.send(&fx.Send[i])
	}
	for i := range fx.Complete {
		n.complete(&fx.Complete[i])
	}
	for _, id := range fx.Free {
		n.freeBuf(id)
	}
	for _, op := range fx.Conn {
		n.connOp(op)
	}
	incarnation := n.incarnation
	for _, r := range fx.Reply {
		if n.incarnation == incarnation { // A story may kill the node when it gets a reply. A dead daemon sends no further replies.
			n.reply(r)
		}
	}
	for _, x := range fx.Votes {
		n.storeVote(x)
	}
	n.answerQuestions(fx)
	for _, h := range fx.Handler {
		n.handler(h)
	}
}

// repeatsPeer reports whether a transition only passes on what a peer has said, for the events or for the log.
// Nothing follows from such a transition.
func repeatsPeer(t *replication.Transition) bool {
	return t.Kind == replication.StPeerStable || t.Kind == replication.StVoteLost
}

func (n *Node) transition(t *replication.Transition) {
	if repeatsPeer(t) {
		return
	}
	if !n.w.quiet {
		n.tracef("%s v%d c%d: %s (%s)", stateKinds[t.Kind], t.Vol, t.Conn, fromTo(t), t.Why)
	}
	n.w.Cover[n.w.names.transition(t)]++
	n.w.changes++
	n.inheritSuspicion(t)
	n.followOwedWrites(t)
	n.checkSetBack(t)
	if t.Kind == replication.StBadSector && n.w.repairsBadSectors {
		n.volume(uint16(t.Vol)).repairBadSectors()
	}
	if t.Kind == replication.StConn && n.w.garble == nil && t.Cause == state.CauseWrongBarrierAck {
		n.w.failf("node %d: %s", n.ID, t.Why) // A reconnect would hide the wrong barrier ack.
	}
	if t.Kind == replication.StDisk && state.Disk(t.To) == state.UpToDate {
		v := n.volume(uint16(t.Vol))
		v.failedAsLastCopy = false
		// A disk that becomes UpToDate straight from Attaching keeps the flag, because no peer has compared UUIDs with
		// it yet.
		v.lostAsSource = v.lostAsSource && state.Disk(t.From) == state.Attaching
	}
	if t.Kind == replication.StRepl && state.Repl(t.From).IsSource() {
		v := n.volume(uint16(t.Vol))
		v.lostAsSource, v.lostInRun = v.Disk() <= state.Failed, n.incarnation
	}
	if t.Kind == replication.StDisk && state.Disk(t.From) == state.UpToDate {
		v := n.volume(uint16(t.Vol))
		v.metaFailed, v.forgotten = t.Cause == state.CauseMetaDataError, false
		if n.peerLostCache && state.Disk(t.To) <= state.Failed {
			n.w.cacheLost() // The peer's disk, which has lost its cache, is now the only copy.
		}
	}
	if t.Kind == replication.StQuorum && t.To == 0 && n.rising() {
		n.lostRisingAt = n.w.now
	}
	n.peerLostCache = n.peerLostCache && t.Kind != replication.StConn
	// The UUID tables describe only how a pair compares generations.
	if len(n.w.Nodes) == 2 && !n.Core.Status().Cluster {
		n.checkMeeting(t)
	}
	if n.w.moved != nil {
		n.w.moved(n, t)
	}
	n.w.truths.transition(n, t)
	if t.Kind == replication.StRole && state.Role(t.To) == state.Secondary && n.Demoted != nil {
		n.Demoted()
	}
	n.unrelated = n.unrelated || t.Cause == state.CauseUnrelatedData
	if t.Kind == replication.StDisk && state.Disk(t.To) == state.Diskless {
		n.volume(uint16(t.Vol)).detached() // The daemon closes the disk at this point.
	}
}

var stateKinds = map[replication.StateKind]string{
	replication.StRole: "role", replication.StPeerRole: "peer-role", replication.StConn: "conn", replication.StDisk: "disk",
	replication.StPeerDisk: "peer-disk", replication.StRepl: "repl", replication.StSuspended: "susp",
	replication.StResyncPause: "isp", replication.StOutOfSync: "out-of-sync", replication.StSyncDone: "sync-done", replication.StCurrentUUID: "uuid", replication.StSize: "size",
	replication.StQuorum: "quorum", replication.StOutrun: "outrun", replication.StTimedOut: "timed-out", replication.StRecord: "record",
	replication.StWritesLost: "writes-lost", replication.StSetBack: "set-back", replication.StDiskHangs: "disk-hangs",
	replication.StBadSector: "bad-sector", replication.StNoVerify: "no-verify",
}

// Command gives a command to the core.
func (n *Node) Command(cmd replication.Command) *Pending {
	n.nextCmd++
	cmd.ID = n.nextCmd
	p := &Pending{kind: cmd.Kind}
	if n.Core == nil {
		p.Done, p.Code, p.Text = true, state.SSUnknownError, "the node is dead"
		return p
	}
	if cmd.Kind == replication.CmdPrimary && !n.rising() {
		n.promotedAt = n.w.now
	}
	n.replies[cmd.ID] = p
	if cmd.Kind == replication.CmdNewPeer {
		n.net = *cmd.Net
	}
	if cmd.Kind == replication.CmdNewVolume {
		cmd.CacheTrusted = n.keptCaches[uint16(cmd.Vol)]
		n.loadHighWaterMarks(&cmd)
	}
	n.resumed = cmd.Kind == replication.CmdResumePrimary || n.resumed && cmd.Kind != replication.CmdSecondary
	switch cmd.Kind {
	case replication.CmdAttach, replication.CmdResumePrimary, replication.CmdNewVolume, replication.CmdNewPeer, replication.CmdCompare:
	case replication.CmdDelVolume: // A repeat would remove the volume without creating it again.
	default:
		n.lastCmd = &cmd
	}
	n.tracef("command %d: %s", cmd.ID, cmdNames[cmd.Kind])
	n.step(&replication.Event{Kind: replication.EvCommand, Cmd: &cmd})
	return p
}

// open reports whether applications can use the node's block devices. The devices are created only when the promotion
// has been answered.
func (n *Node) open() bool { return !n.rising() && n.Core.Primary() }

// rising tells whether a promotion is yet to be answered.
func (n *Node) rising() bool { return n.awaits(replication.CmdPrimary) }

// awaits tells whether a command of a kind is yet to be answered.
func (n *Node) awaits(kind replication.CmdKind) bool {
	for _, p := range n.replies {
		if p.kind == kind {
			return true
		}
	}
	return false
}

var cmdNames = map[replication.CmdKind]string{
	replication.CmdNewVolume: "new-volume", replication.CmdDelVolume: "del-volume", replication.CmdNewPeer: "new-peer",
	replication.CmdDelPeer: "del-peer", replication.CmdResOpts: "resource-options", replication.CmdNetOpts: "net-options",
	replication.CmdDiskOpts: "disk-options", replication.CmdPeerDeviceOpts: "peer-device-options",
	replication.CmdAttach: "attach", replication.CmdDetach: "detach", replication.CmdConnect: "connect",
	replication.CmdDisconnect: "disconnect", replication.CmdPrimary: "primary", replication.CmdSecondary: "secondary",
	replication.CmdInvalidate: "invalidate", replication.CmdInvalidatePeer: "invalidate-remote",
	replication.CmdPauseSync: "pause-sync", replication.CmdResumeSync: "resume-sync", replication.CmdSuspendIO: "suspend-io",
	replication.CmdResumeIO: "resume-io", replication.CmdOutdate: "outdate", replication.CmdNewCurrentUUID: "new-current-uuid",
	replication.CmdVerify: "verify", replication.CmdResyncAfter: "resync-after", replication.CmdResize: "resize", replication.CmdResumePrimary: "resume-primary", replication.CmdHandOver: "hand-over",
	replication.CmdFlushFailed: "flush-failed", replication.CmdForgetPeer: "forget-peer", replication.CmdBeginReading: "begin-reading",
	replication.CmdEndReading: "end-reading", replication.CmdOpeners: "openers", replication.CmdCompare: "look", replication.CmdCloseChecked: "close-checked",
}

func (n *Node) reply(r replication.Reply) {
	p := n.replies[r.ID]
	if p == nil {
		n.w.failf("node %d: command %d was answered twice, or never given", n.ID, r.ID)
	}
	delete(n.replies, r.ID)
	n.tracef("reply %d: %d %s", r.ID, r.Code, r.Text)
	p.Done, p.Code, p.Text, p.seen = true, r.Code, r.Text, r.Comparison
	for _, f := range p.then {
		f(p)
	}
}

func (n *Node) handler(h replication.Handler) {
	n.tracef("handler %s", h.Name)
	n.w.Cover["handler "+h.Name]++
	n.split = n.split || h.Name == "split-brain"
	n.w.truths.splitReported(n, h)
	if h.ID == 0 {
		return
	}
	incarnation := n.incarnation
	if strings.HasPrefix(h.Name, "before-resync") {
		done := replication.Event{Kind: replication.EvHandlerDone, ID: h.ID}
		if n.w.now < n.refusesResyncsUntil {
			done.Errno = 1
		}
		if n.before == nil {
			n.step(&done)
			return
		}
		n.w.after(n.before.Between(n.beforeAtLeast, cmp.Or(n.beforeAtMost, 20*Second)), func() {
			if n.incarnation == incarnation {
				n.step(&done)
			}
		})
		return
	}
	n.w.after(n.w.rng.Between(1e6, 50e6), func() {
		if n.incarnation != incarnation {
			return
		}
		exit := int32(1)
		if n.Fence != nil {
			exit = n.Fence()
		}
		n.tracef("handler %s: exit %d", h.Name, exit)
		n.stepAfter(n.fenceLingers, &replication.Event{Kind: replication.EvHandlerDone, ID: h.ID, Errno: exit})
	})
}

// stepAfter gives the core an event after some time, unless the node has died by then.
func (n *Node) stepAfter(delay int64, ev *replication.Event) {
	if delay == 0 {
		n.step(ev)
		return
	}
	incarnation := n.incarnation
	n.w.after(delay, func() {
		if n.incarnation == incarnation {
			n.step(ev)
		}
	})
}

// takeBuf makes a payload buffer.
func (n *Node) takeBuf(data []uint64) replication.BufID {
	n.nextBuf++
	n.bufs[n.nextBuf] = data
	return n.nextBuf
}

func (n *Node) freeBuf(id replication.BufID) {
	b, ok := n.bufs[id]
	if !ok {
		n.w.failf("node %d: buffer %d was freed twice", n.ID, id)
	}
	for i := range b {
		b[i] = poison
	}
	delete(n.bufs, id)
}

// poison is the value that fills a freed buffer, so that a later use of the buffer is detected.
const poison = 0xdeadbeefdeadbeef

// memory returns the first sectors of the buffer that r refers to.
func (n *Node) memory(r replication.BufRef, sectors int) []uint64 {
	switch r.Kind {
	case replication.BufTag:
		if r.Index == compare.Tag {
			return n.replacing.mem[:sectors]
		}
		return n.volume(r.Vol).tags[r.Index].mem[:sectors]
	case replication.BufPeer:
		b, ok := n.bufs[replication.BufID(r.Index)]
		if !ok {
			n.w.failf("node %d: buffer %d is used after it was freed", n.ID, r.Index)
		}
		return b[:sectors]
	case replication.BufZero:
		return make([]uint64, sectors)
	}
	return nil
}

func (n *Node) volume(vol uint16) *Volume {
	for _, v := range n.vols {
		if v.num == vol {
			return v
		}
	}
	panic(fmt.Sprintf("sim: node %d has no volume %d", n.ID, vol))
}

// Kill ends the node's process. The core is gone, the sockets are reset, and I/O in flight may or may not complete. If
// power is true, the machine loses power: the disks also lose their caches, and the peers get no reset.
func (n *Node) Kill(power bool) {
	n.die(power, false)
}

// KillEngine ends the process, but keeps the block devices that it served. Their requests wait for the next engine, as
// with ublk's user recovery.
func (n *Node) KillEngine() { n.die(false, true) }

// reset cuts the power of a machine whose engine has died, which ends the applications that still use its block
// devices. An operator fences a machine in this way before another node takes over.
func (n *Node) reset() {
	n.w.Cover["fenced before fail-over"]++
	n.tracef("fenced")
	n.forgetCaches()
	n.exposed = nil
	n.incarnation++
	for _, v := range n.vols {
		v.disk.powerCut()
		v.abandon()
	}
}

func (n *Node) die(power, devices bool) {
	if n.Core == nil {
		return
	}
	n.tracef("killed, power cut %v, devices stay %v", power, devices)
	if n.rising() {
		n.lostRisingAt = n.w.now
	}
	n.w.Cover[fmt.Sprintf("kill, power cut %v, devices stay %v", power, devices)]++
	n.w.truths.part()
	if power {
		n.forgetCaches()
	}
	n.exposed = nil
	if devices {
		n.exposed = map[int]replication.Shown{}
		for i := range n.vols {
			if vol, is, ok := n.Core.Shown(i); ok {
				n.exposed[int(vol)] = is
			}
		}
	}
	n.Core, n.paused, n.deaf, n.lastCmd, n.late = nil, 0, false, nil, nil
	n.incarnation++
	for _, p := range n.peers {
		p.started = false
		if p.end != nil {
			p.end.vanish(!power)
			p.end = nil
		}
	}
	n.peers = nil
	for _, v := range n.vols {
		_, isNoted := n.exposed[int(v.num)]
		v.forgotten = v.forgotten || !isNoted
		v.interruptVote()
		v.die(power)
		if !devices {
			v.abandon()
		}
	}
	n.bufs, n.replacing = map[replication.BufID][]uint64{}, nil
	for _, p := range n.replies {
		p.Done, p.Code, p.Text = true, state.SSUnknownError, "the node died"
	}
	n.replies = nil
}

func (n *Node) peerOf(idx replication.ConnIndex) *peer {
	for _, p := range n.peers {
		if p.idx == idx {
			return p
		}
	}
	panic("sim: a connection that is not there")
}

func streamIndex(s wire.Stream) int {
	if s == wire.Control {
		return 1
	}
	return 0
}

// crashDirtyBlockIsOverwritten counts the writes of a resync before which the daemon would save the old block.
const crashDirtyBlockIsOverwritten = "a resync writes over a guess"
