package wire

import "strconv"

// Code is the command field of a header, enum drbd_packet.
type Code uint16

const (
	PData             Code = 0x00
	PDataReply        Code = 0x01
	PRSDataReply      Code = 0x02
	PBarrier          Code = 0x03
	PBitmap           Code = 0x04
	PBecomeSyncTgt    Code = 0x05 // P_BECOME_SYNC_TARGET, obsolete
	PBecomeSyncSrc    Code = 0x06 // P_BECOME_SYNC_SOURCE, obsolete
	PUnplugRemote     Code = 0x07
	PDataRequest      Code = 0x08
	PRSDataRequest    Code = 0x09
	PSyncParam        Code = 0x0a
	PProtocol         Code = 0x0b
	PUUIDs            Code = 0x0c
	PSizes            Code = 0x0d
	PState            Code = 0x0e
	PSyncUUID         Code = 0x0f
	PAuthChallenge    Code = 0x10
	PAuthResponse     Code = 0x11
	PStateChgReq      Code = 0x12
	PPing             Code = 0x13
	PPingAck          Code = 0x14
	PRecvAck          Code = 0x15
	PWriteAck         Code = 0x16
	PRSWriteAck       Code = 0x17
	PSuperseded       Code = 0x18
	PNegAck           Code = 0x19
	PNegDReply        Code = 0x1a
	PNegRSDReply      Code = 0x1b
	PBarrierAck       Code = 0x1c
	PStateChgReply    Code = 0x1d
	POVRequest        Code = 0x1e
	POVReply          Code = 0x1f
	POVResult         Code = 0x20
	PCSumRSRequest    Code = 0x21
	PRSIsInSync       Code = 0x22
	PSyncParam89      Code = 0x23
	PCompressedBitmap Code = 0x24
	PDelayProbe       Code = 0x27
	POutOfSync        Code = 0x28
	PRSCancel         Code = 0x29
	PConnStChgReq     Code = 0x2a
	PConnStChgReply   Code = 0x2b
	PRetryWrite       Code = 0x2c
	PProtocolUpdate   Code = 0x2d
	PTwoPCPrepare     Code = 0x2e
	PTwoPCAbort       Code = 0x2f
	PDagtag           Code = 0x30
	PTrim             Code = 0x31
	PRSThinReq        Code = 0x32
	PRSDeallocated    Code = 0x33
	PWSame            Code = 0x34
	PTwoPCPrepRsz     Code = 0x35
	PZeroes           Code = 0x36

	PPeerAck               Code = 0x40
	PPeersInSync           Code = 0x41
	PUUIDs110              Code = 0x42
	PPeerDagtag            Code = 0x43
	PCurrentUUID           Code = 0x44
	PTwoPCYes              Code = 0x45
	PTwoPCNo               Code = 0x46
	PTwoPCCommit           Code = 0x47
	PTwoPCRetry            Code = 0x48
	PConfirmStable         Code = 0x49
	PRSCancelAhead         Code = 0x4a
	PDisconnect            Code = 0x4b
	PRSDagtagReq           Code = 0x4c
	PRSCSumDagtagReq       Code = 0x4d
	PRSThinDagtagReq       Code = 0x4e
	POVDagtagReq           Code = 0x4f
	POVDagtagReply         Code = 0x50
	PWriteAckInSync        Code = 0x51
	PRSNegAck              Code = 0x52
	POVResultID            Code = 0x53
	PRSDeallocatedID       Code = 0x54
	PFlushRequests         Code = 0x55
	PFlushForward          Code = 0x56
	PFlushRequestsAck      Code = 0x57
	PEnableReplicationNext Code = 0x58
	PEnableReplication     Code = 0x59

	// The packets from here to PWriteIntent are urbd's own. Only a peer that has shown that it is urbd gets them.

	// PHello follows the feature packet, and has a Hello in Packet.Bytes. Only the handshake sees it.
	PHello Code = 0x7500
	// PPeerReport has the status report of a node of a cluster, in Packet.Bytes.
	PPeerReport Code = 0x7501
	// PAbsence says that the sender's engine ends as planned, and that another one is about to connect.
	PAbsence Code = 0x7502
	// PNewSocket says that the stream goes on in a new socket. Only transports see it.
	PNewSocket Code = 0x7503
	// PVote has a node's report in the Paxos agreement on a volume's Primary (package record), in Packet.Bytes.
	PVote Code = 0x7504
	// PALSeq has the sequence numbers of both nodes' activity logs, in Packet.Bytes.
	PALSeq Code = 0x7505
	// PRSSplit cancels a P_RS_THIN_REQ whose range is to be asked for in parts. Packet.BlockID has a bit for each
	// piece of the range, which is set if the piece has data.
	PRSSplit Code = 0x7510
	// PFound says that a verify between the sender and a third node has found that the range differs. After a
	// comparison, Flags may have a bit for each node whose copy differs from the receiver's.
	PFound Code = 0x7511
	// PRSKept answers a resync request without data. A verify has found that the block differs, and both nodes keep
	// their versions until an administrator chooses one.
	PRSKept Code = 0x7512
	// PCompare has the receiver read a range after all earlier writes to it, for a comparison of the replicas.
	PCompare Code = 0x7513
	// PCompareReply has the digest of that range, or says why there is none.
	PCompareReply Code = 0x7514
	// PNote has a message from one daemon to another in Packet.Bytes, which the core does not see.
	PNote Code = 0x7515
	// PRSCrashDirty comes before the answer to a resync request. Packet.BlockID has a bit for each piece of the range,
	// which is set if only a crash has marked the piece.
	PRSCrashDirty Code = 0x7516
	// PWriteIntent says that a write to the range waits for the sender's activity log.
	PWriteIntent Code = 0x7520

	PInitialMeta        Code = 0xfff1
	PInitialData        Code = 0xfff2
	PConnectionFeatures Code = 0xfffe

	// CodeNone is no packet.
	CodeNone Code = 0xffff
)

// String returns DRBD's name, such as P_DATA.
func (c Code) String() string {
	if r := rowOf(c); r != nil {
		return r.Name
	}
	return "packet 0x" + strconv.FormatUint(uint64(c), 16)
}
