package genl

// The sets of this file are urbd's own. They explain the states that DRBD's sets report, and are
// sent only in answer to CmdGetFacts. Amounts are in sectors, and dates in seconds since 1970.

// ResourceFacts explain the state of a resource.
type ResourceFacts struct {
	// Examined is true in every answer to CmdGetFacts. Where it is false, all facts are unknown.
	Examined bool `nla:"1,examined"`
	// Unresponsive says that the resource's thread did not answer. The states are the last known ones.
	Unresponsive bool `nla:"2,unresponsive"`
	// Recovering says why I/O has not gone on since the daemon was restarted; it is empty if I/O has.
	Recovering string `nla:"3,recovering,max=512"`

	// VoteFolder is where the node keeps its votes. It is empty if the daemon has not looked at that folder.
	// VotesUnwritable and VotesVolatile say why no new vote can be stored there, and why none outlasts a reboot.
	// A daemon without resources sends these three in a message of the command CmdGetFacts.
	VoteFolder      string `nla:"4,vote_folder,max=512"`
	VotesUnwritable string `nla:"5,votes_unwritable,max=512"`
	VotesVolatile   string `nla:"6,votes_volatile,max=512"`
	// VotesGone says that the votes which were stored for the resource are no longer in the folder.
	VotesGone bool `nla:"7,votes_gone"`
}

// DeviceFacts explain the state of a volume on this node.
type DeviceFacts struct {
	RequestWaitsMs uint64 `nla:"1,request_waits_ms"` // The age of the oldest request of an application.
	DiskWaitsMs    uint64 `nla:"2,disk_waits_ms"`    // The age of the oldest operation of the disk.
	Room           uint64 `nla:"3,room"`             // How large the volume could be on this disk.
	Slots          uint32 `nla:"4,slots"`            // The bitmap slots of the meta data.
	FreeSlots      uint32 `nla:"5,free_slots"`
	VotesPresent   uint32 `nla:"6,votes_present"` // Tiebreakers are counted.
	Votes          uint32 `nla:"7,votes"`         // 0 if the resource needs no quorum.

	// These two say whether the peers would keep quorum if this node vanished, or left in order.
	OthersSurviveLoss bool `nla:"8,others_survive_loss"`
	OthersSurviveDown bool `nla:"9,others_survive_down"`

	// Clients names the programs that are connected to the volume's NBD socket.
	Clients string `nla:"10,clients,max=512"`

	// Replaced says that this node is Primary, and that another node has been promoted since.
	Replaced bool `nla:"11,replaced"`

	// FormerPeers has a bit for each node-id that has a disk by the meta data, and no connection.
	FormerPeers uint32 `nla:"12,former_peers"`
	// FormerPeersDispensable says that the volume has a record, and keeps it if they are all forgotten.
	FormerPeersDispensable bool `nla:"13,former_peers_dispensable"`

	// WritesLost says that answered writes may have been lost with a volatile cache, so that flushes fail.
	WritesLost bool `nla:"14,writes_lost"`

	// VoteUnstored says that this node does not count for quorum, because it fails to store its vote.
	VoteUnstored bool `nla:"15,vote_unstored"`
	// VoteLost says that this node does not count for quorum, because it has lost its vote.
	VoteLost bool `nla:"16,vote_lost"`
}

// ConnectionFacts explain why a connection is not up.
type ConnectionFacts struct {
	Reason          string `nla:"1,reason,max=512"`    // ConnectionStatistics.Why without the next step.
	ApartSince      uint64 `nla:"2,apart_since"`       // 0 if this daemon has not seen the connection end.
	SplitBrainSince uint64 `nla:"3,split_brain_since"` // When a split brain was found; 0 if none stands.
	LastRole        Role   `nla:"4,last_role"`         // What the peer said last.
}

// PeerDeviceFacts explain the state of a volume on a peer.
type PeerDeviceFacts struct {
	SilentMs      uint64 `nla:"1,silent_ms"`       // For how long the peer has owed answers and given none.
	StandsStillMs uint64 `nla:"2,stands_still_ms"` // For how long a resync or verify has not moved.
	InStateMs     uint64 `nla:"3,in_state_ms"`     // For how long the replication state has been the same.
	WantsRecord   bool   `nla:"16,wants_record"`   // The peer's options allow a record.
	PeerChanged   uint64 `nla:"4,peer_changed"`    // What the peer last announced as out of sync with us.
	Room          uint64 `nla:"5,room"`            // What the peer last offered for the volume; 0 if unknown.
	NoSlot        bool   `nla:"6,no_slot"`         // Our meta data have no bitmap slot left for the peer.
	Decisive      bool   `nla:"7,decisive"`        // This node would lose quorum with the peer.
	Yielding      bool   `nla:"8,yielding"`        // The resync is held back in favour of applications.
	VoteUnstored  bool   `nla:"9,vote_unstored"`   // The peer fails to store its vote, and does not count for quorum.
	VoteLost      bool   `nla:"10,vote_lost"`      // The peer has lost its vote, and does not count for quorum.
}

func (*ResourceFacts) nest() Nest   { return NestResourceFacts }
func (*DeviceFacts) nest() Nest     { return NestDeviceFacts }
func (*ConnectionFacts) nest() Nest { return NestConnectionFacts }
func (*PeerDeviceFacts) nest() Nest { return NestPeerDeviceFacts }
