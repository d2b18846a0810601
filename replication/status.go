package replication

import (
	"github.com/urbd/urbd/internal/release"
	"slices"

	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/internal/generation"
	"github.com/urbd/urbd/replication/internal/history"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/quorum"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/transfer"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file makes the snapshots of a core that status, events and metrics are built from. Status has what drbdsetup
// status shows, and most of its fields are named after DRBD's. VolumeFacts has what the commands health and may-stop
// need in addition. The shell is the code around the core that does all I/O, and the record is the value by which the
// nodes agree on their Primary.

// Status is a snapshot of a core, for status, events and metrics. It shares
// nothing with the core.
type Status struct {
	Name        string
	NodeID      uint8
	Role        state.Role
	SuspUser    bool
	SuspNoData  bool
	SuspFencing bool
	SuspQuorum  bool
	FailIO      bool      // Requests fail, from secondary --force until the next promotion.
	Cluster     bool      // The resource runs the rules of a cluster and not those of a pair.
	MayRead     state.RV  // The answer that an open for reading would get.
	MayWrite    state.RV  // The answer that an open for writing would get, unless a peer objects.
	HasUsers    bool      // Applications may have a volume of this Secondary open, and remember its data.
	Staleness   Staleness // This node is promoted only if its users are NotStale.
	Devices     []DeviceStatus
	Conns       []ConnStatus

	PeerWroteAt  int64 // When a peer last wrote, in the time of Event.Now, or 0. Writes under allow-two-primaries do not count.
	PeerWroteAgo int64 // How many ns ago that was. The shell fills this in.
}

// DeviceStatus is a volume in a Status.
type DeviceStatus struct {
	Vol         int
	Disk        state.Disk
	Size        unit.Sector // The size of the replicated device, or 0 while it is unknown.
	SizeOption  unit.Sector // The value of DiskConf.DiskSize after the last resize by any node.
	Read        uint64      // sectors
	Written     uint64      // sectors
	Used        uint64      // The sectors of Read and Written that applications on this node have asked for.
	ALWrites    uint64      // How many transactions of the activity log were written.
	BMWrites    uint64      // How many pages of the bitmap were written.
	UpperPend   uint64      // Requests of ublk that are not answered yet.
	LowerPend   uint64      // I/Os in flight on the backing device.
	LowerHangs  bool        // The disk was given up, and still has I/O in flight.
	ALSuspended bool
	CurrentUUID uint64
	NoQuorum    bool   // Too few of the volume's nodes are connected.
	NoRecord    string // Why the promise is not PromiseRecord, if quorum is configured.
	Promise     Promise
	Replaced    bool // We are Primary, but the record names another node. Only a demotion ends that.
	ExposedUUID uint64
	Flags       uint32 // MDF_*
	History     [2]uint64
	Limits      QueueLimits    // The limits of the block device, from our disk and the peers'.
	MetaLayout  md.Layout      // Where the meta data are. It is valid only while a disk is attached.
	Unreadable  []compare.Span // The ranges that the disk has failed to read, and has not read since.
	BadRanges   int            // How many separate ranges the disk has failed to read within a day.
	Corrupt     []compare.Span // The ranges of Unreadable that the disk does read, but that fail a stored checksum.
}

// ConnStatus is a connection in a Status.
type ConnStatus struct {
	Index              ConnIndex
	Peer               uint8
	State              state.Conn
	Role               state.Role
	Version            uint32
	Release            release.Level // The level of the peer's release, or 0 if the peer is DRBD.
	AnswersComparisons bool          // The peer takes part in scrubs and repairs.
	Congested          bool
	APInFlight         uint64 // Sectors of our writes that the peer has not reported stable.
	RSInFlight         uint64 // Sectors that a resync or a verify has asked for, and has not got yet.
	Devices            []PeerDeviceStatus

	MetAsPrimary bool // The peer was Primary in its last handshake, which has not led to a connection.
}

// PeerDeviceStatus is a volume over a connection in a Status.
type PeerDeviceStatus struct {
	Vol        int
	Repl       state.Repl
	Disk       state.Disk
	BitmapUUID uint64
	Flags      uint32
	Stable     bool   // No other node writes to the peer.
	Client     bool   // The peer is meant to have no disk.
	AftrISP    bool   // The resync is paused by resync-after.
	LimitISP   bool   // The resync is paused by CmdResyncLimit.
	PeerISP    bool   // The resync is paused by the peer.
	UserISP    bool   // The resync is paused by pause-sync.
	Sent       uint64 // sectors
	Received   uint64
	Pending    uint64 // Our requests that wait for the peer's ack.
	Finished   uint64 // How many requests have ceased to be Pending.
	Unacked    uint64 // The peer's requests that we have not answered.
	OutOfSync  uint64 // The sectors that a resync has to copy, plus OnlyFound.
	RSTotal    uint64 // bits at the start of the resync
	RSLeft     uint64
	RSFailed   uint64
	RSSame     uint64 // bits whose blocks had equal checksums
	OV         VerifyStatus
	LastVerify VerifyOutcome
	Started    int64  // When the resync started, in the time of Event.Now.
	Paused     int64  // For how many ns it was paused.
	Rate       uint64 // The speed of the last seconds, in KiB/s.
	Want       uint64 // The speed that the controller aims at, in KiB/s.

	// SparesUs says that the peer keeps its quorum if this node leaves in order, and NeedsUs says that it does not.
	// Only a Primary that runs urbd reports this.
	SparesUs, NeedsUs bool
	// Found are the sectors in which a verify has found the disks to differ. OnlyFound is the part of them that no
	// resync is going to copy, and is 0 while a resync runs. FoundIsExposed says that the resync after a crash may copy
	// some.
	Found, OnlyFound uint64
	FoundIsExposed   bool
	FirstFound       compare.Span // The first run of Found.

	// StillCounts says that a Primary shows the absent disk as Outdated, but has not excluded it from quorum.
	StillCounts bool

	// The shell fills in the next two fields. The core does not set them.
	StandsStill int64 // For how many ns the resync or verify has made no progress.
	Degraded    bool  // This node crashed as Primary while the peer was away, and has not met it since.
}

// VerifyStatus is an online verify in a Status, in sectors.
type VerifyStatus struct {
	Start    unit.Sector
	Stop     unit.Sector // The value VerifyFrom stands for the end of the volume.
	Position unit.Sector
	Left     uint64
	Skipped  uint64
}

// VerifyOutcome is how the last verify with a peer has ended. Amounts are in sectors.
type VerifyOutcome struct {
	IsThrough      bool // This node began the verify, and the verify has reached its end.
	Found, Skipped uint64
}

// Status returns a snapshot.
func (c *Core) Status() *Status {
	s := &Status{Name: c.cfg.Name, NodeID: c.cfg.NodeID, Cluster: c.isCluster(), MayRead: c.mayRead(), MayWrite: c.mayWrite()}
	s.HasUsers, s.Staleness, s.PeerWroteAt = c.users.exist, c.staleness(), c.peerWroteAt
	s.show(c.object())
	for _, d := range c.vols {
		s.Devices = append(s.Devices, d.status())
	}
	for _, n := range c.connections() {
		if n != nil {
			s.Conns = append(s.Conns, n.status())
		}
	}
	return s
}

// reportStates ends a Ready: it lists the states that were passed through in Effects.States. Reading all states would
// cost each request some percent, so that is skipped after plain reads and writes. CheckInvariants makes sure that this
// hides no change.
func (c *Core) reportStates() {
	if c.report.due || len(c.out.Trace) > 0 {
		c.followUsers()
		c.noteStates()
	}
	c.report.ready, c.report.due, c.report.traced = false, false, 0
	for _, view := range c.report.history.Take() {
		s := c.Status()
		s.rewind(view)
		c.out.States = append(c.out.States, s)
	}
}

// rewind replaces the states of s by those of an earlier view. Objects that have come since keep
// their states.
func (s *Status) rewind(view history.View) {
	for _, o := range view {
		if o.Peer == history.None {
			s.rewindLocal(o)
			continue
		}
		for i := range s.Conns {
			if n := &s.Conns[i]; n.Peer == uint8(o.Peer) {
				n.rewind(o)
			}
		}
	}
}

func (s *Status) rewindLocal(o history.Object) {
	if o.Vol == history.None {
		s.show(o)
	}
	for i := range s.Devices {
		if d := &s.Devices[i]; d.Vol == int(o.Vol) {
			d.show(o)
		}
	}
}

func (s *ConnStatus) rewind(o history.Object) {
	if o.Vol == history.None {
		s.show(o)
	}
	for i := range s.Devices {
		if p := &s.Devices[i]; p.Vol == int(o.Vol) {
			p.show(o)
			if !p.Repl.Syncing() {
				p.RSTotal, p.RSLeft, p.Rate = 0, 0, 0 // The resync had not begun yet.
			}
		}
	}
}

func (s *Status) show(o history.Object) {
	susp := Susp(o.Is[history.Susp])
	s.Role, s.FailIO = state.Role(o.Is[history.Role]), o.Is[history.FailIO] != 0
	s.SuspUser, s.SuspNoData, s.SuspFencing, s.SuspQuorum = susp&SuspUser != 0, susp&SuspNoData != 0, susp&SuspFencing != 0, susp&SuspQuorum != 0
}

func (s *DeviceStatus) show(o history.Object) {
	s.Disk, s.NoQuorum = state.Disk(o.Is[history.Disk]), o.Is[history.NoQuorum] != 0
}

func (s *ConnStatus) show(o history.Object) {
	s.State, s.Role = state.Conn(o.Is[history.Conn]), state.Role(o.Is[history.Role])
}

func (s *PeerDeviceStatus) show(o history.Object) {
	pause := resource.Pause(o.Is[history.Pause])
	s.Repl, s.Disk = state.Repl(o.Is[history.Repl]), state.Disk(o.Is[history.Disk])
	s.Client, s.Stable = o.Is[history.Client] != 0, o.Is[history.Stable] != 0
	s.AftrISP, s.PeerISP = pause&resource.PauseAfter != 0, pause&resource.PausePeer != 0
	s.UserISP, s.LimitISP = pause&resource.PauseUser != 0, pause&resource.PauseLimit != 0
}

func (d *Device) status() DeviceStatus {
	s := DeviceStatus{Vol: int(d.vol), Size: d.size, SizeOption: d.conf.DiskSize, Read: d.read, Written: d.written, Used: d.used,
		ALWrites: d.store.Counts().Transactions, BMWrites: d.store.Counts().BitmapPages, LowerPend: uint64(d.local), UpperPend: uint64(d.ublkRequests),
		CurrentUUID: d.gens.Current(), Promise: d.promise(), NoRecord: d.whyNoRecord(), Replaced: d.record.verdict.replaced, ExposedUUID: d.gens.Shown(), Flags: uint32(d.store.Flags()),
		History: d.gens.History(), Limits: d.shownLimits(), MetaLayout: d.store.Layout(),
		Unreadable: d.bad.Open(), BadRanges: d.bad.Count(d.c.now), Corrupt: d.bad.Corrupt()}
	s.show(d.object())
	return s
}

// Shown returns what applications see of volume i, where the volumes are counted from 0 in the order of
// their numbers. The answers to requests may depend on this. So a shell whose block devices outlive the core
// must save it before it carries out effects, and pass it to the next core with CmdResumePrimary. ok is
// false while applications see nothing, or if there is no such volume.
func (c *Core) Shown(i int) (vol uint16, is Shown, ok bool) {
	if i >= len(c.vols) || !c.inUse() {
		return 0, Shown{}, false
	}
	d := c.vols[i]
	is = Shown{UUID: d.gens.Shown(), DiskLacksWrites: d.gens.LacksWrites(), Unstable: uint32(d.unstableDisks()), WritesLost: d.unstable.lost}
	if (d.record.added || d.record.unserved) && d.recorded() {
		is.Added = d.record.added
		if d.record.unserved {
			is.UUID = 0
		}
	}
	if !c.isCluster() {
		is.Unseen, is.WroteAlone = d.gens.Unseen(), d.gens.HasWrittenAloneIn(is.UUID)
	}
	return d.vol, is, true
}

func (n *Connection) status() ConnStatus {
	s := ConnStatus{Index: n.idx, Peer: n.peer, MetAsPrimary: n.metAsPrimary}
	s.show(n.object())
	if n.usable() {
		s.Version, s.Release, s.AnswersComparisons = n.version, n.release, n.answersComparisons()
	}
	n.eachPeerDevice(func(p *PeerDevice) {
		s.Devices = append(s.Devices, p.status())
		s.APInFlight += uint64(p.inFlight)
		s.RSInFlight += p.traffic.Asked()
	})
	return s
}

func (p *PeerDevice) status() PeerDeviceStatus {
	s := PeerDeviceStatus{Vol: int(p.dev.vol), BitmapUUID: p.gen().Bitmap, Sent: p.sentSect, Received: p.recvSect,
		Pending: uint64(p.pending), Finished: p.finished, Unacked: uint64(p.unacked), OutOfSync: p.weight() * 8}
	s.show(p.object())
	p.findingsStatus(&s)
	if p.established() && p.conn.role == state.Primary && p.conn.sendsReports() {
		need := p.exchange().heard.Need
		s.SparesUs, s.NeedsUs = need == peerreport.Spared, need == peerreport.Needed
	}
	if c := p.dev.c; c.role == state.Primary && c.countsVotes() {
		s.StillCounts = s.Disk == state.Outdated && !p.established() && !p.excluded
	}
	if p.dev.store.IsOpen() {
		s.Flags = uint32(p.dev.store.Peer(int(p.conn.peer)).Flags)
	}
	if p.repl.Verifying() {
		p.verifyStatus(&s)
	} else {
		o := p.ov.Result(p.dev.c.now)
		s.LastVerify = VerifyOutcome{p.ov.IsThrough(), o.Found * unit.SectorsPerBit, o.Skipped}
	}
	if p.replOrWaitingResync() != p.repl {
		s.RSTotal, s.RSLeft = p.weight(), p.weight() // The figures in p.rs are those of an earlier resync.
	} else if s.Repl.Syncing() {
		s.showProgress(p.rs.Progress(p.dev.c.now, p.weight()), p.weight())
	}
	return s
}

// findingsStatus adds what verifies have found. During a resync OutOfSync stands for the work that is left, so it
// does not count them then.
func (p *PeerDevice) findingsStatus(s *PeerDeviceStatus) {
	all, unmarked := p.foundBlocks()
	s.Found = all * unit.SectorsPerBit
	if all > 0 {
		s.FoundIsExposed = p.hasExposedFindings()
		for first, end := range p.dev.store.Findings().Found(int(p.conn.peer)) {
			s.FirstFound = compare.Span{From: first.Sector(), End: end.Sector()}
			break
		}
	}
	if s.Repl <= state.Established || s.Repl.Verifying() {
		s.OnlyFound = unmarked * unit.SectorsPerBit
		s.OutOfSync += s.OnlyFound
	}
}

// verifyStatus fills in the figures of a verify.
func (p *PeerDevice) verifyStatus(s *PeerDeviceStatus) {
	o := p.ov.Result(p.dev.c.now)
	s.OV = VerifyStatus{Start: o.Start, Stop: o.Stop, Position: o.Position, Left: o.Left * unit.SectorsPerBit, Skipped: o.Skipped}
	if p.repl == state.VerifyT {
		s.OV.Stop, s.OV.Position = VerifyFrom, (p.dev.bits() - unit.Bit(o.Left)).Sector()
	}
	s.showProgress(o.Progress, o.Left)
}

// showProgress fills in the figures of a resync or a verify that has so many blocks left.
func (s *PeerDeviceStatus) showProgress(r transfer.Progress, left uint64) {
	s.RSTotal, s.RSLeft, s.RSFailed, s.RSSame = r.Total, left, r.Failed, r.Equal
	s.Started, s.Paused, s.Want, s.Rate = r.Started, r.Paused, r.Want, r.Rate
}

// This part provides the facts with which health and may-stop explain the state of a resource. It only reads the core.

// VolumeFacts are what explains the state of a volume, beyond its Status.
type VolumeFacts struct {
	Vol            int
	WantsChecksums bool        // No administrator has declined checksums for the disk.
	Room           unit.Sector // How large the volume could be on our disk; 0 without a disk.
	Slots          int         // The bitmap slots of the meta data, one for each peer with a disk.
	FreeSlots      int
	Votes          Votes
	Replaced       bool // This node is Primary, but the record names another node.
	MayBeBehind    bool // Another node may have completed writes that are not on their way to our disk.
	Former         FormerPeers
	Peers          []PeerFacts

	WritesLost   bool // Answered writes may have been lost with a volatile cache, so flushes fail.
	VoteUnstored bool // This node is a voter, and does not count because it fails to store its vote.
	VoteLost     bool // This node is a voter, and does not count because it has lost its vote.

	// AbsentDisksAreExcluded says that each other disk is connected, has left as Outdated, or was declared gone by force.
	AbsentDisksAreExcluded bool

	// ConfirmedAt is when this Primary asked for its last lease, or 0. No other node is promoted within 0.9 seconds of it.
	ConfirmedAt int64

	UnzeroedEnd unit.Sector // A growth up to here would expose the old contents of our disk.

	History   [md.HistoryUUIDs]uint64 // All of the history that the superblock has.
	Ancestors []uint64                // The bitmap UUIDs and the history of our disk. Unused entries are included.
}

// Votes are the state of a volume's quorum. All fields are zero if the resource needs no quorum.
type Votes struct {
	Present int // The number of connected nodes that have a vote or break a tie, including this node.
	All     int // The number of all nodes that have a vote or break a tie, whether connected or absent.

	// These two say whether the connected peers would keep quorum without this node. They assume
	// that the peers have our options, and reach the nodes that we reach.
	OthersSurviveLoss bool // The peers keep quorum if this node vanishes.
	OthersSurviveDown bool // The peers keep quorum if this node leaves in order and its disk becomes Outdated.
}

// PeerFacts are what explains the state of a volume on one peer.
type PeerFacts struct {
	WantsRecord bool // The peer's options allow a record.

	Node     uint8
	Room     unit.Sector // What the peer last offered for the volume; 0 if that is unknown.
	NoSlot   bool        // The peer needs a bitmap slot, and none is left.
	Decisive bool        // We have quorum, and would lose it with this peer.
	Yielding bool        // We are the source of a resync, and hold it back in favour of applications.
	Silent   int64       // For how many ns requests have waited for an answer of the peer.
	InState  int64       // For how many ns the replication state has been the same.

	VoteUnstored bool // The peer is a voter, and does not count because it fails to store its vote.
	VoteLost     bool // The peer is a voter, and does not count because it has lost its vote.
}

// Facts returns the facts of all volumes. now is on the clock of Event.Now.
func (c *Core) Facts(now int64) []VolumeFacts {
	var all []VolumeFacts
	for _, d := range c.vols {
		f := VolumeFacts{Vol: int(d.vol), Replaced: d.record.verdict.replaced, Former: d.formerPeers(), WritesLost: d.unstable.lost,
			VoteUnstored: d.unstoredVotes()&c.self() != 0, VoteLost: d.lostVotes()&c.self() != 0}
		if c.role == state.Primary && d.recorded() {
			f.ConfirmedAt = d.record.rules.ConfirmedAt()
		}
		if d.store.IsOpen() {
			f.Room, f.Slots = d.maxSize, d.store.Slots()
			f.WantsChecksums = d.store.ChecksumEpoch() != md.ChecksumsDeclined
			f.History, f.Ancestors, f.UnzeroedEnd = d.store.Table().History, d.ancestors(), d.unzeroedEnd()
			for slot := range f.Slots {
				if !d.store.IsSlotTaken(slot) {
					f.FreeSlots++
				}
			}
		}
		if c.countsVotes() {
			f.Votes = d.countVotes()
		}
		f.MayBeBehind = f.Replaced || d.mayBeBehind()
		f.AbsentDisksAreExcluded = d.absentDisksAreExcluded()
		for _, p := range d.peerDevices() {
			if p != nil {
				f.Peers = append(f.Peers, p.facts(now))
			}
		}
		all = append(all, f)
	}
	return all
}

// Voters returns a bit for each node-id that has a vote in the newest record of any volume.
func (c *Core) Voters() (set uint32) {
	for _, d := range c.vols {
		if d.recorded() {
			set |= uint32(d.record.rules.Newest().Voters)
		}
	}
	return set
}

func (d *Device) absentDisksAreExcluded() bool {
	mayGoOn := func(p *PeerDevice) bool { return p != nil && !p.client() && !p.established() && !p.excluded }
	return !slices.ContainsFunc(d.peerDevices(), mayGoOn) && !slices.ContainsFunc(d.unconfigured(), func(node int) bool { return !d.store.IsMarkedOutdated(node) })
}

// mayBeBehind reports whether another node may have completed writes that our disk lacks. It uses the conditions that
// would refuse our promotion. With "quorum off" there are none, so every absent disk that may have good data counts.
func (d *Device) mayBeBehind() bool {
	c := d.c
	followsPrimary := slices.ContainsFunc(d.peerDevices(), func(p *PeerDevice) bool { return p != nil && p.established() && p.conn.role == state.Primary })
	isUnaccounted := func(p *PeerDevice) bool {
		return p != nil && !p.conn.obeysPairRule() && !p.client() && !p.established() && (p.disk < state.Inconsistent || p.disk > state.Outdated)
	}
	switch {
	case c.countsVotes():
		return !d.quorate
	case c.role == state.Primary || followsPrimary:
		return false
	}
	return c.uncovered() != 0 || slices.ContainsFunc(d.peerDevices(), isUnaccounted)
}

func (p *PeerDevice) facts(now int64) PeerFacts {
	d, n := p.dev, p.conn
	f := PeerFacts{Node: n.peer, NoSlot: d.store.IsOpen() && p.slot < 0 && !p.conf.Client}
	if !p.established() {
		return f
	}
	f.Room, f.InState = p.peerSize, now-p.since
	f.WantsRecord = n.keepsRecords() && p.exchange().voteReports.received != 0 && d.record.rules.IsWantedBy(int(n.peer))
	f.Decisive = d.c.countsVotes() && d.quorate && (!d.quorateAmong(^n.node()) || d.recorded() && !d.record.rules.HasMajority(d.memberSet()&^n.node()))
	f.VoteUnstored = d.unstoredVotes()&n.node() != 0
	f.VoteLost = d.lostVotes()&n.node() != 0
	f.Yielding = p.rs.IsActive() && d.pace.held > 0
	if n.ackWaiters > 0 {
		f.Silent = now - n.session.WaitingSince()
	}
	if p.owesAnswer() {
		f.Silent = max(f.Silent, now-d.cluster.askedAt)
	}
	return f
}

// owesAnswer reports whether requests wait for the peer to say that it has the Primary's data, or
// that it has stored a new generation. answerTimer drops such a peer in the end.
func (p *PeerDevice) owesAnswer() bool {
	d := p.dev
	if d.memberSet()&p.conn.node() == 0 {
		return false
	}
	if d.gens.Stage() <= generation.Wanted { // No generation is being begun.
		return d.cluster.awaitsFollowers && p.silent()
	}
	return p.silent() || p.lags() || d.gens.Stage() == generation.Informing && p.isNoCurrentVoterYet() || d.record.rules.Awaited()&p.conn.node() != 0
}

func (d *Device) countVotes() Votes {
	var v Votes
	var others []quorum.Vote
	for i, vote := range d.votes(^nodes.Set(0), 0) {
		switch vote {
		case quorum.None, quorum.Quorate:
			continue
		case quorum.UpToDate, quorum.Present, quorum.Diskless:
			v.Present++
		}
		v.All++
		if i > 0 { // The first vote is our own.
			others = append(others, vote)
		}
	}
	conf := d.c.quorumConf()
	lost, left := quorum.Unknown, quorum.Outdated
	if d.client {
		lost, left = quorum.MissingDiskless, quorum.MissingDiskless
	} else if !d.attached() {
		left = quorum.Unknown // Only a disk can store that it is Outdated.
	}
	v.OthersSurviveLoss = quorum.Have(conf, append(others, lost), d.quorate)
	v.OthersSurviveDown = quorum.Have(conf, append(others, left), d.quorate)
	if d.recorded() {
		rules := &d.record.rules
		carry := record.IsMajority(rules.Present(d.memberSet())&^d.c.self(), rules.Newest().Voters)
		v.OthersSurviveLoss = v.OthersSurviveLoss && carry
		v.OthersSurviveDown = v.OthersSurviveDown && (carry || rules.PeerServes()) // A Primary drops the vote of a node that leaves.
	}
	return v
}
