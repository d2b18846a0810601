package replication

import "github.com/urbd/urbd/replication/unit"

// This file defines the options that the core acts on, and their defaults.

// Protocol is DRBD's replication protocol, in the numbers of P_PROTOCOL.
type Protocol uint32

// Protocols.
const (
	ProtocolA Protocol = 1
	ProtocolB Protocol = 2
	ProtocolC Protocol = 3
)

// OnIOError is the disk option on-io-error.
type OnIOError uint8

// Policies for an error of the backing device (enum drbd_io_error_p).
const (
	EPPassOn OnIOError = iota
	EPCallHelper
	EPDetach
)

// OnNoData is the resource option on-no-data-accessible.
type OnNoData uint8

// What to do with I/O that no disk can serve (enum drbd_on_no_data).
const (
	OnDIOError OnNoData = iota
	OnDSuspendIO
)

// Fencing is the fencing policy of a connection (enum drbd_fencing_policy).
type Fencing uint8

// Fencing policies.
const (
	FPDontCare Fencing = iota
	FPResource
	FPStonith
)

// OnCongestion is the net option on-congestion.
type OnCongestion uint8

// What a writer does when the network does not keep up (enum
// drbd_on_congestion).
const (
	OCBlock OnCongestion = iota
	OCPullAhead
	OCDisconnect
)

// ResOpts are the resource options the core acts on.
type ResOpts struct {
	OnNoData OnNoData
	Quorum   QuorumOpts

	ForceSecondary bool   // on-suspended-primary-outdated is force-secondary: see StOutrun.
	TwoPCTimeout   uint32 // twopc-timeout, in 0.1 s. 0 means the default.
	TwoPCRetry     uint32 // twopc-retry-timeout, in 0.1 s. 0 means the default.
	PeerAckDelay   uint32 // peer-ack-delay, in ms. Only a value above the default has an effect: see putOffPeerAcks.
	PeerAckWindow  uint32 // peer-ack-window, in sectors.
}

// QuorumOpts say how many nodes of a volume must be present for one of them to write. They have no effect
// with a peer that speaks 8.4's dialect.
type QuorumOpts struct {
	Nodes      int  // A number of nodes, QuorumMajority or QuorumAll. 0 turns quorum off.
	Redundancy int  // How many of those nodes must have UpToDate data.
	Suspend    bool // Without quorum, I/O waits instead of failing.
	IsDefault  bool // No option names a quorum, and the numbers are 0. quorum_default.go says what holds then.
}

// Special values for the numbers of nodes in QuorumOpts.
const (
	QuorumMajority = -1
	QuorumAll      = -2
)

// NetConf is the net section of a connection, in DRBD's units.
type NetConf struct {
	Protocol      Protocol
	AfterSB0P     uint32 // enum drbd_after_sb_p
	AfterSB1P     uint32
	AfterSB2P     uint32
	RRConflict    uint32
	AlwaysASBP    bool
	TwoPrimaries  bool
	IntegrityAlg  string
	VerifyAlg     string
	CsumsAlg      string
	CsumsCrash    bool // csums-after-crash-only
	OnCongestion  OnCongestion
	CongFill      unit.Sector // The limit on data in flight. 0 means no limit.
	CongExtents   uint32      // The limit on activity-log extents in use.
	Timeout       uint32      // 0.1 s
	PingInt       uint32      // s
	PingTimeo     uint32      // 0.1 s
	KoCount       uint32
	MaxBuffers    uint32 // 4 KiB pages
	MaxEpochSize  uint32 // writes
	Fencing       Fencing
	DiscardMyData bool // This applies to one connect only.
	Tentative     bool // dry run
	NoRemoteRead  bool // allow-remote-read no
	UseRLE        bool
	Witness       bool   // The peer may only vote; see connection_witness.go.
	PeerName      string // It is only for texts, and may be empty.
}

// DefaultNetConf has DRBD's defaults.
func DefaultNetConf() NetConf {
	return NetConf{Protocol: ProtocolC, Timeout: defaultTimeout, PingInt: defaultPingInt, PingTimeo: defaultPingTimeo, KoCount: defaultKoCount,
		MaxBuffers: 2048, MaxEpochSize: 2048, CongExtents: 1237, UseRLE: true}
}

// These are DRBD's defaults for the options that decide when a peer counts as dead.
const (
	defaultTimeout   = 60
	defaultPingInt   = 10
	defaultPingTimeo = 5
	defaultKoCount   = 7
)

// DiskConf is the disk section of a volume.
type DiskConf struct {
	OnIOError     OnIOError
	DiskSize      unit.Sector // The size option. 0 means as large as possible.
	ALExtents     uint32
	ALUpdates     bool
	MDFlushes     bool
	DiskFlushes   bool
	DiskDrain     bool
	DiscardZeroes bool // discard-zeroes-if-aligned
	ReadBalancing uint8
	RSDiscardGran uint32
	DiskTimeout   uint32 // 0.1 s, 0 = none

	// ALGrowsTo is 0 where al-extents is set. Otherwise a volume with more than ALExtents extents
	// gets an activity log of its own size, up to so many slots.
	ALGrowsTo uint32
}

// DefaultDiskConf has DRBD's defaults.
func DefaultDiskConf() DiskConf {
	return DiskConf{OnIOError: EPDetach, ALExtents: 1237, ALUpdates: true, MDFlushes: true,
		DiskFlushes: true, DiskDrain: true, DiscardZeroes: true}
}

// discardBy returns the operation, and its MayUnmap, that the disk performs for a discard or a write of
// zeroes. A discard must leave zeroes. It becomes a write of zeroes if the disk is not trusted to read even
// whole discarded granules as zeroes.
func (k *DiskConf) discardBy(op Op, mayUnmap bool) (Op, bool) {
	if op == OpDiscard && !k.DiscardZeroes {
		return OpWriteZeroes, true
	}
	return op, mayUnmap
}

// PeerDeviceConf are the resync options of a volume toward a peer.
type PeerDeviceConf struct {
	ResyncRate   uint32 // KiB/s
	CPlanAhead   uint32 // 0.1 s
	CDelayTarget uint32 // 0.1 s
	CFillTarget  uint32 // sectors
	CMaxRate     uint32 // KiB/s
	CMinRate     uint32 // KiB/s
	CMaxRateSet  bool   // The configuration names c-max-rate, so it is a limit even at its default value.

	Client       bool // The peer is meant to have no disk ("bitmap no" in the configuration).
	NoTiebreaker bool // The peer, if it is a client, does not break a tie in the count of quorum.

	ResyncWithoutReplication bool // As a resync target in a cluster, we get no writes while much is left to resync.
}

// DefaultPeerDeviceConf has DRBD's defaults.
func DefaultPeerDeviceConf() PeerDeviceConf {
	return PeerDeviceConf{ResyncRate: 250, CPlanAhead: 20, CDelayTarget: 10, CFillTarget: 100,
		CMaxRate: 102400, CMinRate: 250, ResyncWithoutReplication: true}
}

// QueueLimits describe what a backing device can do. They go into P_SIZES and into the limits of the ublk
// device.
type QueueLimits struct {
	LogicalBlock  uint32 // bytes
	PhysicalBlock uint32
	IOMin         uint32
	IOOpt         uint32
	MaxBIO        uint32 // bytes, a multiple of 512
	Discard       bool
	VolatileCache bool // The device has a volatile cache, and needs flushes.
	Thin          bool // The shell carries out DiskIO.MapOnly and DiskIO.Clear, so every resync is thin.

	DiscardGranularity uint32 // In bytes. It is 0 if unknown, as it is for a peer's disk.
	DiscardAlignment   uint32 // bytes
	MaxDiscard         uint32 // bytes of one request
	MaxZeroes          uint32 // bytes of one write-zeroes
}

// Config is what a new core needs.
type Config struct {
	Name    string
	NodeID  uint8
	Seed    uint64 // Seeds the generator of UUIDs. It must be random, and differ at every start.
	Options ResOpts
	Depth   uint32 // The tags per volume, which is the most requests that ublk can have outstanding.

	// AskSize makes the core ask through Effects.Resize before it follows a peer's resize.
	AskSize bool
	// AskAccess makes the core ask through Effects.AccessQuery before it fails a request on a Secondary.
	AskAccess bool
	// AskOpeners makes the core ask through Effects.AccessQuery before it consents to a peer's promotion.
	AskOpeners bool
	// KeepsVotes says that the shell carries out Effects.Votes. Without it no volume has a record.
	KeepsVotes bool
	// KeepsGeneration says that the shell carries out a StoreVote of a generation. Without it a restart makes the node
	// forget for which data it has voted.
	KeepsGeneration bool
	// OnlyVotes says that the node is a witness: it never has data, and is one of hundreds in its process. It allocates
	// nothing for requests, and pings a Primary early only when another peer has pinged.
	OnlyVotes bool
	// Report makes Effects.States list every state that the resource passes through.
	Report bool

	// LocalFlush makes a flush return as soon as it is done on this node, as in DRBD. If the Primary is then
	// lost for good and its peer loses power, the peer may lack flushed writes.
	LocalFlush bool
	Coverage   *Coverage // Counts the core's decisions, if it is not nil.
}
