package genl

import (
	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/replication/state"
)

// The sets of this file are urbd's own. They explain the states that DRBD's sets report, and are sent only in answer to
// CmdGetFacts. Amounts are in sectors, and dates in seconds since 1970.

// ResourceFacts explain the state of a resource.
type ResourceFacts struct {
	// Level is that of the daemon. Package client has accepted it before anybody sees the other facts.
	Level release.Level `nla:"48,level" json:"Level"`
	// Unresponsive says that the resource's thread did not answer. The states are the last known ones.
	Unresponsive bool `nla:"2,unresponsive" json:"Unresponsive"`
	// Recovering says why I/O has not gone on since the daemon was restarted; it is empty if I/O has.
	Recovering string `nla:"3,recovering,max=512" json:"Recovering"`
	// KnownPeers has a bit for the node-id of each peer whose key is remembered or lost.
	KnownPeers uint32 `nla:"35,known_peers" json:"KnownPeers"`
	// KeysUnstored says why the key of this node, or those of its peers, are only in memory.
	KeysUnstored string `nla:"36,keys_unstored,max=512" json:"KeysUnstored"`

	// VoteFolder is where the node keeps its votes. It is empty if the daemon has not looked at that folder.
	// VotesUnwritable and VotesVolatile say why no new vote can be stored there, and why none outlasts a reboot.
	// A daemon without resources sends these three in a message of the command CmdGetFacts.
	VoteFolder      string `nla:"4,vote_folder,max=512" json:"VoteFolder"`
	VotesUnwritable string `nla:"5,votes_unwritable,max=512" json:"VotesUnwritable"`
	VotesVolatile   string `nla:"6,votes_volatile,max=512" json:"VotesVolatile"`
	// VotesGone says that the votes which were stored for the resource are no longer in the folder.
	VotesGone bool `nla:"7,votes_gone" json:"VotesGone"`

	// Logged has the warnings and errors that the daemon has logged, as one JSON object on each line.
	Logged string `nla:"9,logged,max=4096" json:"Logged"`
	// MayPromote says that this node is Primary, or could become it as far as it knows without asking its peers.
	MayPromote bool `nla:"10,may_promote" json:"MayPromote"`

	// Scrubs is what the node knows of the resource's scrubs, in JSON. control.Resource.Scrubs decodes it.
	Scrubs string `nla:"11,scrubs,max=16384" json:"Scrubs"`

	// CannotGrowInUse says that the kernel cannot resize a block device, so that a Primary's volume grows only while it is closed.
	CannotGrowInUse bool `nla:"42,cannot_grow_in_use" json:"CannotGrowInUse"`

	// LocalFlush says that the daemon answers a flush without its peers, and so keeps no record.
	LocalFlush bool `nla:"40,local_flush" json:"LocalFlush"`
	// Restore is what the node knows of the last restore, in JSON. control.Resource.Restore decodes it.
	Restore string `nla:"41,restore,max=16384" json:"Restore"`

	// StaleUsers names the users that have kept a volume of this Secondary open while another node wrote. ThrownOutUsers names
	// the mappings and mounts that still hold a device which a forced demotion has taken away.
	StaleUsers     string `nla:"60,stale_users,max=512" json:"StaleUsers"`
	ThrownOutUsers string `nla:"61,thrown_out_users,max=512" json:"ThrownOutUsers"`

	// RemovedBy names the peer that says that this node has been removed. RemovedCallers names the nodes that this one has
	// told so lately.
	RemovedBy      string `nla:"70,removed_by,max=512" json:"RemovedBy"`
	RemovedCallers string `nla:"71,removed_callers,max=512" json:"RemovedCallers"`

	// The numbers 1, 8 and 32 must not be used again, because release 0.6 sends them.
}

// WithLevel returns the facts as this daemon sends them.
func (f ResourceFacts) WithLevel() *ResourceFacts {
	f.Level = release.Current
	return &f
}

// AcceptLevel returns a *release.Refusal if the level of the daemon that has sent the facts is too far away.
func (f *ResourceFacts) AcceptLevel() error {
	return release.Accept("the daemon", f.Level)
}

// DeviceFacts explain the state of a volume on this node.
type DeviceFacts struct {
	RequestWaitsMs uint64 `nla:"1,request_waits_ms" json:"RequestWaitsMs"` // The age of the oldest request of an application.
	DiskWaitsMs    uint64 `nla:"2,disk_waits_ms" json:"DiskWaitsMs"`       // The age of the oldest operation of the disk.
	Room           uint64 `nla:"3,room" json:"Room"`                       // How large the volume could be on this disk.
	Slots          uint32 `nla:"4,slots" json:"Slots"`                     // The bitmap slots of the meta data.
	FreeSlots      uint32 `nla:"5,free_slots" json:"FreeSlots"`
	VotesPresent   uint32 `nla:"6,votes_present" json:"VotesPresent"` // Tiebreakers are counted.
	Votes          uint32 `nla:"7,votes" json:"Votes"`                // 0 if the resource needs no quorum.

	// These two say whether the peers would keep quorum if this node vanished, or left in order.
	OthersSurviveLoss bool `nla:"8,others_survive_loss" json:"OthersSurviveLoss"`
	OthersSurviveDown bool `nla:"9,others_survive_down" json:"OthersSurviveDown"`

	// Clients names the programs that are connected to the volume's NBD socket.
	Clients string `nla:"10,clients,max=512" json:"Clients"`

	// Replaced says that this node is Primary, and that another node has been promoted since.
	Replaced bool `nla:"11,replaced" json:"Replaced"`

	// FormerPeers has a bit for each node-id that has a disk by the meta data, and no connection.
	FormerPeers uint32 `nla:"12,former_peers" json:"FormerPeers"`
	// FormerPeersDispensable says that the volume has a record, and keeps it if they are all forgotten.
	FormerPeersDispensable bool `nla:"13,former_peers_dispensable" json:"FormerPeersDispensable"`

	// WritesLost says that answered writes may have been lost with a volatile cache, so that flushes fail.
	WritesLost bool `nla:"14,writes_lost" json:"WritesLost"`

	// VoteUnstored says that this node does not count for quorum, because it fails to store its vote.
	VoteUnstored bool `nla:"15,vote_unstored" json:"VoteUnstored"`
	// VoteLost says that this node does not count for quorum, because it has lost its vote.
	VoteLost bool `nla:"16,vote_lost" json:"VoteLost"`

	// SlowRequests counts the requests that the disk has lately taken a second or more for, one after the other.
	SlowRequests  uint32 `nla:"17,slow_requests" json:"SlowRequests"`
	SlowRequestMs uint64 `nla:"18,slow_request_ms" json:"SlowRequestMs"` // The duration of the last one.

	// WantsChecksums says that the disk keeps checksums, or gets them when urbdadm grows the volume.
	WantsChecksums bool `nla:"55,wants_sums" json:"WantsSums"`

	// LeftToZero is how much of the disk's new room is still being zeroed.
	LeftToZero uint64 `nla:"80,left_to_zero,omitzero" json:"LeftToZero"`
	// UnzeroedEnd is the size up to which a growth would show what the disk holds, because that room is not zeroed.
	UnzeroedEnd uint64 `nla:"81,unzeroed_end,omitzero" json:"UnzeroedEnd"`

	// History has all earlier generations that the disk has stored. The statistics have only the newest two.
	History [HistoryUUIDs]uint64 `nla:"82,history,omitzero" json:"History"`

	// Unreadable has the first sector and the length of the first ranges that the disk has failed to read, and has not read
	// since. UnreadableCount counts all such ranges.
	Unreadable      [32]uint64 `nla:"19,unreadable,omitzero" json:"Unreadable"`
	UnreadableCount uint32     `nla:"20,unreadable_count" json:"UnreadableCount"`
	// BadLocations counts the locations that the disk has failed to read within a day, whether or not they are
	// repaired.
	BadLocations uint32 `nla:"21,bad_places" json:"BadPlaces"`

	// Confirmed says that this node is Primary, and that a majority of the voters has confirmed that in answer to a
	// question which was asked ConfirmedMsAgo. No other node is promoted within 0.9 seconds of that question.
	Confirmed      bool   `nla:"24,confirmed" json:"Confirmed"`
	ConfirmedMsAgo uint64 `nla:"25,confirmed_ms_ago" json:"ConfirmedMsAgo"`

	// AbsentDisksAreExcluded says that each other disk is connected, has left as Outdated, or was declared gone by force.
	AbsentDisksAreExcluded bool `nla:"26,absent_disks_are_excused" json:"AbsentDisksAreExcused"`

	// HasChecksums says that the disk keeps checksums. ChecksumsKnown is how much data has a trusted one, and
	// ChecksumsMissing how much has none or an untrusted one. Both are too low unless ChecksumsAreCounted.
	HasChecksums        bool   `nla:"48,has_sums" json:"HasSums"`
	ChecksumsAreCounted bool   `nla:"49,sums_are_counted" json:"SumsAreCounted"`
	ChecksumsKnown      uint64 `nla:"50,sums_known" json:"SumsKnown"`
	ChecksumsMissing    uint64 `nla:"51,sums_unlearnt" json:"SumsUnlearnt"`
	// Mismatches counts how often a read has met a block that fails its checksum.
	Mismatches uint64 `nla:"52,mismatches" json:"Mismatches"`
	// These four outlast a reboot, and belong to the disk's meta data. They count its repaired blocks that were corrupt
	// and that were unreadable, and the damaged blocks of its checksums. LastFault is when one of the counts last grew,
	// in seconds since 1970.
	RepairedCorrupt    uint64 `nla:"53,mended_rot" json:"MendedRot"`
	RepairedUnreadable uint64 `nla:"70,mended_unreadable" json:"MendedUnreadable"`
	DamagedChecksums   uint64 `nla:"71,damaged_sums" json:"DamagedSums"`
	LastFault          uint64 `nla:"72,last_fault" json:"LastFault"`
	// CorruptRanges has a bit for each range of Unreadable that the disk does read, but that fails a checksum.
	CorruptRanges uint32 `nla:"54,rotten_ranges" json:"RottenRanges"`
}

// ConnectionFacts explain why a connection is not up.
type ConnectionFacts struct {
	Reason            string `nla:"1,reason,max=512" json:"Reason"`             // ConnectionStatistics.Why without the next step.
	DisconnectedSince uint64 `nla:"2,apart_since" json:"ApartSince"`            // 0 if this daemon has not seen the connection end.
	SplitBrainSince   uint64 `nla:"3,split_brain_since" json:"SplitBrainSince"` // When a split brain was found; 0 if none stands.
	LastRole          Role   `nla:"4,last_role" json:"LastRole"`                // What the peer said last.

	// SlowAnswers counts the writes that the peer has lately taken a second or more for, one after the other.
	SlowAnswers  uint32 `nla:"5,slow_answers" json:"SlowAnswers"`
	SlowAnswerMs uint64 `nla:"6,slow_answer_ms" json:"SlowAnswerMs"` // The duration of the last one.

	// TCPIsKnown says that the next five fields are filled in. They are about the data stream, unless they say otherwise.
	TCPIsKnown     bool   `nla:"7,tcp_is_known" json:"TCPIsKnown"`
	DataRepeats    uint32 `nla:"8,data_repeats" json:"DataRepeats"`       // How often in a row TCP has sent a packet again that is still not acknowledged.
	ControlRepeats uint32 `nla:"9,control_repeats" json:"ControlRepeats"` // The same for the control stream, whose packets are small.
	Retransmitted  uint32 `nla:"10,retransmitted" json:"Retransmitted"`   // The packets that were sent again since the answers became slow.
	RoundTripMs    uint64 `nla:"11,round_trip_ms" json:"RoundTripMs"`
	MTU            uint32 `nla:"12,mtu" json:"MTU"`

	// Breaks counts how often the connection has lately ended with a time-out or an error, and LastBreak is the last reason.
	Breaks    uint32 `nla:"13,breaks" json:"Breaks"`
	LastBreak string `nla:"14,last_break,max=512" json:"LastBreak"`
	// SecretIsUntried says that shared-secret or cram-hmac-alg has been changed since the peer was authenticated.
	SecretIsUntried bool `nla:"15,secret_is_untried" json:"SecretIsUntried"`
	// MetAsPrimary says that the peer was Primary in its last handshake, which has not led to a connection.
	MetAsPrimary bool `nla:"16,met_as_primary" json:"MetAsPrimary"`
	// LacksScrubs says that the peer is connected, and takes no part in a scrub, as kernel DRBD does.
	LacksScrubs bool `nla:"17,lacks_scrubs" json:"LacksScrubs"`
	// PrimaryReturns says that the peer has lately announced an upgrade as a Primary, and is not Primary again yet.
	PrimaryReturns bool `nla:"24,primary_returns" json:"PrimaryReturns"`

	// SecretIsUnchecked says that there is a shared-secret, and that a peer can connect without it by not encrypting.
	// SecretIsPublic says that it is the secret of the example that urbd's first releases were shipped with.
	SecretIsUnchecked bool `nla:"32,secret_is_unchecked" json:"SecretIsUnchecked"`
	SecretIsPublic    bool `nla:"33,secret_is_public" json:"SecretIsPublic"`
	// SecretIsGuessable says that the shared-secret is short, or has few different characters.
	SecretIsGuessable bool `nla:"34,secret_is_guessable" json:"SecretIsGuessable"`
	// AcceptsAnyPeer says that the peer has to prove neither a secret, nor a certificate, nor a key that is remembered.
	AcceptsAnyPeer bool `nla:"35,takes_anybody" json:"TakesAnybody"`
	IsKernel       bool `nla:"36,is_kernel" json:"IsKernel"` // The peer is connected, and runs kernel DRBD.
	// IsAccepted says that accept-peer has given up the peer's key, and that no other has been remembered since.
	IsAccepted bool `nla:"37,is_accepted" json:"IsAccepted"`

	// Cause is what Reason says, for programs.
	Cause state.Cause `nla:"40,cause" json:"Cause"`

	// ServiceNote is what the promoter of a connected peer has said last, in JSON. It is "{}" if no promoter is heard from
	// there, and empty if the peer has not told.
	ServiceNote string `nla:"41,service_note,max=3900" json:"ServiceNote"`

	// ReportsVote says that the peer is connected, and has told the next three fields. Kernel DRBD does not.
	ReportsVote     bool   `nla:"56,tells_of_vote" json:"TellsOfVote"`
	Reaches         uint32 `nla:"57,reaches" json:"Reaches"`                   // A bit for the node-id of each node that the peer is connected to.
	CannotStoreVote bool   `nla:"58,cannot_store_vote" json:"CannotStoreVote"` // The peer's folder would not take a vote now.
	HostsWitness    bool   `nla:"59,hosts_witness" json:"HostsWitness"`        // The witness is at an address of the peer's machine.
	// IsLocalWitness says that the peer is a witness at an address of this machine.
	IsLocalWitness bool `nla:"60,is_local_witness" json:"IsLocalWitness"`
}

// PeerDeviceFacts explain the state of a volume on a peer.
type PeerDeviceFacts struct {
	SilentMs     uint64 `nla:"1,silent_ms" json:"SilentMs"`            // For how long the peer has owed answers and given none.
	StalledMs    uint64 `nla:"2,stands_still_ms" json:"StandsStillMs"` // For how long a resync or verify has not moved.
	InStateMs    uint64 `nla:"3,in_state_ms" json:"InStateMs"`         // For how long the replication state has been the same.
	WantsRecord  bool   `nla:"16,wants_record" json:"WantsRecord"`     // The peer's options allow a record.
	PeerChanged  uint64 `nla:"4,peer_changed" json:"PeerChanged"`      // What the peer last announced as out of sync with us.
	Room         uint64 `nla:"5,room" json:"Room"`                     // What the peer last offered for the volume; 0 if unknown.
	NoSlot       bool   `nla:"6,no_slot" json:"NoSlot"`                // Our meta data have no bitmap slot left for the peer.
	Decisive     bool   `nla:"7,decisive" json:"Decisive"`             // This node would lose quorum with the peer.
	IsThrottled  bool   `nla:"8,yielding" json:"Yielding"`             // The resync is held back in favour of applications.
	VoteUnstored bool   `nla:"9,vote_unstored" json:"VoteUnstored"`    // The peer fails to store its vote, and does not count for quorum.
	VoteLost     bool   `nla:"10,vote_lost" json:"VoteLost"`           // The peer has lost its vote, and does not count for quorum.

	// InterruptedVerifyBegun is when the last verify with the peer began, if it did not reach its end; otherwise it is 0.
	InterruptedVerifyBegun uint64 `nla:"11,cut_verify_begun" json:"CutVerifyBegun"`

	// These three describe the last verify with the peer since this daemon started, while no verify runs.
	VerifyIsComplete bool   `nla:"12,verify_is_through" json:"VerifyIsThrough"` // This node began it, and it has reached its end.
	VerifyFound      uint64 `nla:"13,verify_found" json:"VerifyFound"`          // What it has found to differ.
	VerifySkipped    uint64 `nla:"14,verify_skipped" json:"VerifySkipped"`      // What it could not compare.
}

func (*ResourceFacts) nest() Nest   { return NestResourceFacts }
func (*DeviceFacts) nest() Nest     { return NestDeviceFacts }
func (*ConnectionFacts) nest() Nest { return NestConnectionFacts }
func (*PeerDeviceFacts) nest() Nest { return NestPeerDeviceFacts }
