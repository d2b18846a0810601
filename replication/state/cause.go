package state

// A Cause says why a state has changed, above all why a connection has ended or was refused. The code that makes the
// change names the cause. Programs decide by the cause alone; the text that goes with it is only shown.
//
// The daemon sends causes to the tools, which may be of another release. So a number never changes its meaning, and a
// reader must expect numbers that it does not know.
type Cause uint32

// CauseNone means that no cause is named.
const CauseNone Cause = 0

// Somebody has decided to end the connection.
const (
	CauseDisconnect  Cause = 1 // An administrator has ended it on this node.
	CauseReconnect   Cause = 2 // This node wants another handshake. Nothing has failed.
	CauseHandler     Cause = 3 // A handler has not agreed to a resync.
	CauseCongested   Cause = 4 // The policy on-congestion says so.
	CausePeerRefuses Cause = 5 // The peer has voted against the connection. Only the peer knows why.
	CausePeerGivesUp Cause = 6 // The peer has sent P_DISCONNECT. Only the peer knows why.
	CausePeerCloses  Cause = 7 // The peer has closed or reset a socket, as it does when its daemon ends.
	CauseDryRun      Cause = 8 // The connection was only a trial.
)

// The data or the roles of the two nodes do not go together.
const (
	CauseSplitBrain         Cause = 20
	CauseUnrelatedData      Cause = 21
	CausePeerLacksData      Cause = 22 // The peer does not have the data that applications have seen here.
	CauseTwoPrimaries       Cause = 23 // Both nodes are Primary, and the options do not allow that.
	CauseLeftBehind         Cause = 24 // Of two allowed Primaries, the other one has gone on without this one.
	CausePrimaryIsTarget    Cause = 25 // The peer has newer data, and this node is Primary.
	CauseInconsistentSource Cause = 26 // This node has the newer generation, and its disk is Inconsistent.
	CauseHandshakeNeedsMore Cause = 27 // The generations can be compared only at a higher level of the protocol.
	CauseOwnDiskTooSmall    Cause = 28
	CausePeerDiskTooSmall   Cause = 29
	CausePeerDeviceSmaller  Cause = 30 // The peer's volume is smaller than the one in use here. Its disk may have the room.
	CauseBlockSize          Cause = 31 // The peer needs larger blocks than the device in use here has.
)

// The configurations of the two nodes do not go together.
const (
	CauseConfiguration       Cause = 40 // No connection can be made with the options of this node.
	CauseDialects            Cause = 41 // The nodes have no version of the protocol in common.
	CauseBothDiscard         Cause = 42 // Both nodes connect with discard-my-data.
	CauseProtocolDiffers     Cause = 43 // The option protocol differs.
	CauseAfterSB0PriDiffers  Cause = 44
	CauseAfterSB1PriDiffers  Cause = 45
	CauseAfterSB2PriDiffers  Cause = 46
	CauseTwoPrimariesDiffers Cause = 47 // The option allow-two-primaries differs.
	CauseIntegrityAlgDiffers Cause = 48
	CauseVerifyAlgDiffers    Cause = 49
	CauseCsumsAlgDiffers     Cause = 50
	CausePeerUnencrypted     Cause = 51 // The peer does not encrypt, and this node demands that.
	CauseTLSHandshake        Cause = 52
	CauseAuthentication      Cause = 53
	CauseWitnessRefuses      Cause = 54 // The witness does not know the token, or has no room.
	CauseWitnessSilent       Cause = 55 // A witness that this node cannot dial has not called.
	CauseWrongPeerKey        Cause = 56 // The peer does not prove the key that this node remembers for it.
	CauseUnknownToPeer       Cause = 57 // The peer remembers another key for this node.
	CauseRemoved             Cause = 58 // The peer says that this node has been removed from the resource.
)

// Something has failed. IsFault knows the first and the last of these.
const (
	CauseNetwork          Cause = 70 // A socket has failed, and none of the next six causes fits.
	CauseNobodyListens    Cause = 71 // ECONNREFUSED
	CauseNoRouteToHost    Cause = 72 // EHOSTUNREACH
	CauseNoRouteToNetwork Cause = 73 // ENETUNREACH
	CauseNoAnswer         Cause = 74 // An attempt to connect has timed out.
	CausePortInUse        Cause = 75 // EADDRINUSE
	CauseAddressNotHere   Cause = 76 // EADDRNOTAVAIL
	CauseTimeout          Cause = 77 // A connected peer has not done in time what we waited for.
	CauseBitmapsStall     Cause = 78 // The exchange of bitmaps makes no progress.
	CauseProtocolError    Cause = 79 // The peer has sent something that is wrong, or that cannot be carried out.
	CauseWrongBarrierAck  Cause = 80 // A barrier ack does not match the epoch that we sent.
	CauseDiskError        Cause = 81 // Our disk has failed, and the peer must not count on what it has acknowledged.
	CauseRequestTooLarge  Cause = 82 // The peer cannot take a request of our applications.
	CauseDamagedPacket    Cause = 83 // A packet has failed the check of data-integrity-alg, or of TLS.
)

// A command was refused with a return code that stands for several things.
const (
	CauseNoMetaData       Cause = 100 // The disk has no meta data.
	CauseUnusableMetaData Cause = 101 // The disk has meta data, and they cannot be used.
	CauseZeroing          Cause = 102 // A resize waits for a disk that is being zeroed, and is to be repeated.
)

// These are causes of other changes than the end of a connection. They stay within the daemon.
const (
	CauseMetaDataError     Cause = 1000 + iota // A disk has failed in its meta data.
	CausePeerRemovesVolume                     // The replication of a volume ends, and the connection stays.
	CauseRecordEnded                           // The Paxos record of the Primary has ended by its own rules, or by a command other than primary --force.
	CauseRecordForced                          // primary --force has ended a record.
	CauseTargetSynced                          // A resync to our disk has ended, and no block has failed.
	CauseTargetLacksBlocks                     // A resync to our disk has ended, and some blocks have failed.
)

// IsFault reports whether something has failed, as opposed to a decision or a refusal.
func (c Cause) IsFault() bool { return c >= CauseNetwork && c <= CauseDamagedPacket }
