package wire

// Stream is one of the two TCP connections, or as a set of bits both of them.
type Stream uint8

const (
	Data    Stream = 1 << iota // the first connection, "data" socket
	Control                    // the second one, "meta" socket
)

func (s Stream) String() string {
	switch s {
	case Data:
		return "data"
	case Control:
		return "control"
	case Data | Control:
		return "both"
	}
	return "none"
}

// Scope tells what the volume field of a packet means.
type Scope uint8

const (
	ScopeVolume     Scope = iota // one volume
	ScopeConnection              // none: sent as 0 below level 110 and as VolumeNone from there on
	ScopeEither                  // one volume, or VolumeNone for the whole connection
	ScopeUnplug                  // P_UNPLUG_REMOTE: a volume below level 110, then the connection
)

// VolumeNone is the volume number of packets that concern a whole connection.
const VolumeNone = 0xffff

// Layout names the structure of a body, struct p_*.
type Layout uint8

const (
	layoutNone        Layout = iota // known by number only: neither sent nor accepted
	layoutEmpty                     // no body
	layoutData                      // p_data, digest, bulk data
	layoutTrim                      // p_trim
	layoutBlockAck                  // p_block_ack
	layoutBlockReq                  // p_block_req
	layoutBlockReqSum               // p_block_req, digest
	layoutRSReq                     // p_rs_req
	layoutRSReqSum                  // p_rs_req, digest
	layoutBlockDesc                 // p_block_desc
	layoutFound                     // p_block_desc with flags in place of its padding
	layoutOVResult                  // p_ov_result
	layoutBarrier                   // p_barrier
	layoutBarrierAck                // p_barrier_ack
	layoutStable                    // p_confirm_stable
	layoutState                     // p_state
	layoutChange                    // p_req_state
	layoutRetCode                   // p_req_state_reply
	layoutUUID                      // p_uuid
	layoutUUIDs                     // p_uuids
	layoutUUIDs110                  // p_uuids110
	layoutCurrentUUID               // p_current_uuid
	layoutSizes                     // p_sizes
	layoutProtocol                  // p_protocol, name
	layoutSyncParam                 // p_rs_param, _89, _95
	layoutFeatures                  // p_connection_features
	layoutChallenge                 // random bytes
	layoutResponse                  // HMAC
	layoutBitmap                    // words
	layoutRLE                       // p_compressed_bm
	layoutDelayProbe                // p_delay_probe93
	layoutDagtag                    // p_dagtag
	layoutPeerDagtag                // p_peer_dagtag
	layoutPeerAck                   // p_peer_ack
	layoutPeerBlock                 // p_peer_block_desc
	layoutTwoPC                     // p_twopc_request
	layoutTwoPCReply                // p_twopc_reply
	layoutFlush                     // p_flush_requests
	layoutFlushNode                 // p_flush_forward, p_flush_requests_ack
	layoutEnable                    // p_enable_replication
	layoutPeerReport                // bytes that the core reads
	layoutVote                      // the same
	layoutALSeq                     // the same
	layoutCompare                   // p_block_req with flags in its pad, perhaps a digest
	layoutNote                      // bytes that the daemon reads
	layoutHello                     // Hello, and whatever a later release appends
)

// layouts holds the name of each structure and its fixed size in bytes, digest
// and variable parts not counted.
var layouts = [...]struct {
	name string
	size int
}{
	layoutNone:        {"-", 0},
	layoutEmpty:       {"empty", 0},
	layoutData:        {"p_data", 24},
	layoutTrim:        {"p_trim", 28},
	layoutBlockAck:    {"p_block_ack", 24},
	layoutBlockReq:    {"p_block_req", 24},
	layoutBlockReqSum: {"p_block_req + digest", 24},
	layoutRSReq:       {"p_rs_req", 32},
	layoutRSReqSum:    {"p_rs_req + digest", 32},
	layoutBlockDesc:   {"p_block_desc", 16},
	layoutFound:       {"urbd's found", 16},
	layoutOVResult:    {"p_ov_result", 32},
	layoutBarrier:     {"p_barrier", 8},
	layoutBarrierAck:  {"p_barrier_ack", 8},
	layoutStable:      {"p_confirm_stable", 24},
	layoutState:       {"p_state", 4},
	layoutChange:      {"p_req_state", 8},
	layoutRetCode:     {"p_req_state_reply", 4},
	layoutUUID:        {"p_uuid", 8},
	layoutUUIDs:       {"p_uuids", 48},
	layoutUUIDs110:    {"p_uuids110 + UUIDs", 40},
	layoutCurrentUUID: {"p_current_uuid", 16},
	layoutSizes:       {"p_sizes", 32},
	layoutProtocol:    {"p_protocol + name", 24},
	layoutSyncParam:   {"p_rs_param", 4},
	layoutFeatures:    {"p_connection_features", 72},
	layoutChallenge:   {"random bytes", 64},
	layoutResponse:    {"HMAC", 0},
	layoutBitmap:      {"words", 0},
	layoutRLE:         {"p_compressed_bm + code", 1},
	layoutDelayProbe:  {"p_delay_probe93", 8},
	layoutDagtag:      {"p_dagtag", 8},
	layoutPeerDagtag:  {"p_peer_dagtag", 12},
	layoutPeerAck:     {"p_peer_ack", 16},
	layoutPeerBlock:   {"p_peer_block_desc", 24},
	layoutTwoPC:       {"p_twopc_request", 36},
	layoutTwoPCReply:  {"p_twopc_reply", 32},
	layoutFlush:       {"p_flush_requests", 8},
	layoutFlushNode:   {"p_flush_requests_ack", 12},
	layoutEnable:      {"p_enable_replication", 4},
	layoutPeerReport:  {"peer_report", 96},
	layoutVote:        {"vote", 312},
	layoutALSeq:       {"al_seq", 52},
	layoutCompare:     {"compare", 24},
	layoutNote:        {"note", 0},
	layoutHello:       {"hello", helloLen},
}

// String returns the name of the structure.
func (y Layout) String() string { return layouts[y].name }

// Size returns the bytes of the fixed part.
func (y Layout) Size() int { return layouts[y].size }

// Row is one line of the catalogue of packets.
type Row struct {
	Name    string
	Stream  Stream // where it is accepted
	Scope   Scope
	Layout  Layout
	Since   uint32 // first protocol version that has it, 0 = all
	Until   uint32 // last one at which it is accepted, 0 = all
	Feature uint32 // flag without which it must not be sent, 0 = none
	Hot     bool   // encoded and decoded without allocation
}

// Handled tells whether the packet has a layout here, that is whether it may be
// sent or received at all.
func (r *Row) Handled() bool { return r.Layout != layoutNone }

// packets is the protocol, indexed by enum drbd_packet.
var packets = [...]Row{
	PData:          {"P_DATA", Data, ScopeVolume, layoutData, 0, 0, 0, true},
	PDataReply:     {"P_DATA_REPLY", Data, ScopeVolume, layoutData, 0, 0, 0, true},
	PRSDataReply:   {"P_RS_DATA_REPLY", Data, ScopeVolume, layoutData, 0, 0, 0, true},
	PBarrier:       {"P_BARRIER", Data, ScopeConnection, layoutBarrier, 0, 0, 0, true},
	PBitmap:        {"P_BITMAP", Data, ScopeVolume, layoutBitmap, 0, 0, 0, true},
	PBecomeSyncTgt: {"P_BECOME_SYNC_TARGET", Data, ScopeVolume, layoutNone, 0, 0, 0, false},
	PBecomeSyncSrc: {"P_BECOME_SYNC_SOURCE", Data, ScopeVolume, layoutNone, 0, 0, 0, false},
	PUnplugRemote:  {"P_UNPLUG_REMOTE", Data, ScopeUnplug, layoutEmpty, 0, 0, 0, true},
	PDataRequest:   {"P_DATA_REQUEST", Data, ScopeVolume, layoutBlockReq, 0, 0, 0, true},
	PRSDataRequest: {"P_RS_DATA_REQUEST", Data, ScopeVolume, layoutBlockReq, 0, 0, 0, true},
	PSyncParam:     {"P_SYNC_PARAM", Data, ScopeVolume, layoutSyncParam, 0, 0, 0, false},
	PProtocol:      {"P_PROTOCOL", Data, ScopeConnection, layoutProtocol, 0, 0, 0, false},
	PUUIDs:         {"P_UUIDS", Data, ScopeVolume, layoutUUIDs, 0, 0, 0, false},
	PSizes:         {"P_SIZES", Data, ScopeVolume, layoutSizes, 0, 0, 0, false},
	PState:         {"P_STATE", Data, ScopeEither, layoutState, 0, 0, 0, true},
	PSyncUUID:      {"P_SYNC_UUID", Data, ScopeVolume, layoutUUID, 0, 0, 0, true},
	PAuthChallenge: {"P_AUTH_CHALLENGE", Data, ScopeConnection, layoutChallenge, 0, 0, 0, true},
	PAuthResponse:  {"P_AUTH_RESPONSE", Data, ScopeConnection, layoutResponse, 0, 0, 0, true},
	PStateChgReq:   {"P_STATE_CHG_REQ", Data, ScopeVolume, layoutChange, 0, 109, 0, true},
	PPing:          {"P_PING", Control, ScopeConnection, layoutEmpty, 0, 0, 0, true},
	PPingAck:       {"P_PING_ACK", Control, ScopeConnection, layoutEmpty, 0, 0, 0, true},
	PRecvAck:       {"P_RECV_ACK", Control, ScopeVolume, layoutBlockAck, 0, 0, 0, true},
	PWriteAck:      {"P_WRITE_ACK", Control, ScopeVolume, layoutBlockAck, 0, 0, 0, true},
	PRSWriteAck:    {"P_RS_WRITE_ACK", Control, ScopeVolume, layoutBlockAck, 0, 0, 0, true},
	PSuperseded:    {"P_SUPERSEDED", Control, ScopeVolume, layoutBlockAck, 0, 0, 0, true},
	PNegAck:        {"P_NEG_ACK", Control, ScopeVolume, layoutBlockAck, 0, 0, 0, true},
	PNegDReply:     {"P_NEG_DREPLY", Control, ScopeVolume, layoutBlockAck, 0, 0, 0, true},
	PNegRSDReply:   {"P_NEG_RS_DREPLY", Control, ScopeVolume, layoutBlockAck, 0, 0, 0, true},
	PBarrierAck:    {"P_BARRIER_ACK", Control, ScopeConnection, layoutBarrierAck, 0, 0, 0, true},
	PStateChgReply: {"P_STATE_CHG_REPLY", Control, ScopeVolume, layoutRetCode, 0, 0, 0, true},
	POVRequest:     {"P_OV_REQUEST", Data, ScopeVolume, layoutBlockReq, 0, 0, 0, true},
	POVReply:       {"P_OV_REPLY", Data, ScopeVolume, layoutBlockReqSum, 0, 0, 0, true},
	POVResult:      {"P_OV_RESULT", Control, ScopeVolume, layoutBlockAck, 0, 0, 0, true},

	PCSumRSRequest:    {"P_CSUM_RS_REQUEST", Data, ScopeVolume, layoutBlockReqSum, 89, 0, 0, true},
	PRSIsInSync:       {"P_RS_IS_IN_SYNC", Control, ScopeVolume, layoutBlockAck, 89, 0, 0, true},
	PSyncParam89:      {"P_SYNC_PARAM89", Data, ScopeVolume, layoutSyncParam, 89, 0, 0, false},
	PCompressedBitmap: {"P_COMPRESSED_BITMAP", Data, ScopeVolume, layoutRLE, 90, 0, 0, true},
	PDelayProbe:       {"P_DELAY_PROBE", Data | Control, ScopeConnection, layoutDelayProbe, 93, 0, 0, true},
	POutOfSync:        {"P_OUT_OF_SYNC", Data, ScopeVolume, layoutBlockDesc, 96, 0, 0, true},
	PRSCancel:         {"P_RS_CANCEL", Control, ScopeVolume, layoutBlockAck, 95, 0, 0, true},
	PConnStChgReq:     {"P_CONN_ST_CHG_REQ", Data, ScopeConnection, layoutChange, 100, 109, 0, true},
	PConnStChgReply:   {"P_CONN_ST_CHG_REPLY", Control, ScopeConnection, layoutRetCode, 100, 0, 0, true},
	PRetryWrite:       {"P_RETRY_WRITE", Control, ScopeVolume, layoutBlockAck, 100, 0, 0, true},
	PProtocolUpdate:   {"P_PROTOCOL_UPDATE", Data, ScopeConnection, layoutProtocol, 100, 0, 0, false},

	PTwoPCPrepare:  {"P_TWOPC_PREPARE", Data, ScopeEither, layoutTwoPC, 110, 0, 0, false},
	PTwoPCAbort:    {"P_TWOPC_ABORT", Data, ScopeEither, layoutTwoPC, 110, 0, 0, false},
	PDagtag:        {"P_DAGTAG", Data, ScopeConnection, layoutDagtag, 110, 0, 0, true},
	PTrim:          {"P_TRIM", Data, ScopeVolume, layoutTrim, 0, 0, FFTrim, true},
	PRSThinReq:     {"P_RS_THIN_REQ", Data, ScopeVolume, layoutBlockReq, 0, 0, FFThinResync, true},
	PRSDeallocated: {"P_RS_DEALLOCATED", Data, ScopeVolume, layoutBlockDesc, 0, 0, FFThinResync, true},
	PWSame:         {"P_WSAME", Data, ScopeVolume, layoutNone, 0, 0, FFWSame, false},
	PTwoPCPrepRsz:  {"P_TWOPC_PREP_RSZ", Data, ScopeEither, layoutTwoPC, 112, 0, 0, false},
	PZeroes:        {"P_ZEROES", Data, ScopeVolume, layoutTrim, 0, 0, FFWZeroes, true},

	PPeerAck:       {"P_PEER_ACK", Control, ScopeConnection, layoutPeerAck, 110, 0, 0, true},
	PPeersInSync:   {"P_PEERS_IN_SYNC", Control, ScopeVolume, layoutPeerBlock, 110, 0, 0, true},
	PUUIDs110:      {"P_UUIDS110", Data, ScopeVolume, layoutUUIDs110, 110, 0, 0, false},
	PPeerDagtag:    {"P_PEER_DAGTAG", Data, ScopeConnection, layoutPeerDagtag, 110, 0, 0, true},
	PCurrentUUID:   {"P_CURRENT_UUID", Data, ScopeVolume, layoutCurrentUUID, 110, 0, 0, true},
	PTwoPCYes:      {"P_TWOPC_YES", Control, ScopeEither, layoutTwoPCReply, 110, 0, 0, false},
	PTwoPCNo:       {"P_TWOPC_NO", Control, ScopeEither, layoutTwoPCReply, 110, 0, 0, false},
	PTwoPCCommit:   {"P_TWOPC_COMMIT", Data, ScopeEither, layoutTwoPC, 110, 0, 0, false},
	PTwoPCRetry:    {"P_TWOPC_RETRY", Control, ScopeEither, layoutTwoPCReply, 110, 0, 0, false},
	PConfirmStable: {"P_CONFIRM_STABLE", Control, ScopeConnection, layoutStable, 114, 0, 0, true},
	PRSCancelAhead: {"P_RS_CANCEL_AHEAD", Control, ScopeVolume, layoutBlockAck, 115, 0, 0, true},
	PDisconnect:    {"P_DISCONNECT", Data, ScopeConnection, layoutEmpty, 118, 0, 0, true},

	PRSDagtagReq:     {"P_RS_DAGTAG_REQ", Data, ScopeVolume, layoutRSReq, 110, 0, FFResyncDagtag, true},
	PRSCSumDagtagReq: {"P_RS_CSUM_DAGTAG_REQ", Data, ScopeVolume, layoutRSReqSum, 110, 0, FFResyncDagtag, true},
	PRSThinDagtagReq: {"P_RS_THIN_DAGTAG_REQ", Data, ScopeVolume, layoutRSReq, 110, 0, FFResyncDagtag, true},
	POVDagtagReq:     {"P_OV_DAGTAG_REQ", Data, ScopeVolume, layoutRSReq, 110, 0, FFResyncDagtag, true},
	POVDagtagReply:   {"P_OV_DAGTAG_REPLY", Data, ScopeVolume, layoutRSReqSum, 110, 0, FFResyncDagtag, true},

	PWriteAckInSync:   {"P_WRITE_ACK_IN_SYNC", Control, ScopeVolume, layoutBlockAck, 122, 0, 0, true},
	PRSNegAck:         {"P_RS_NEG_ACK", Control, ScopeVolume, layoutBlockAck, 122, 0, 0, true},
	POVResultID:       {"P_OV_RESULT_ID", Control, ScopeVolume, layoutOVResult, 122, 0, 0, true},
	PRSDeallocatedID:  {"P_RS_DEALLOCATED_ID", Data, ScopeVolume, layoutBlockAck, 122, 0, 0, true},
	PFlushRequests:    {"P_FLUSH_REQUESTS", Data, ScopeConnection, layoutFlush, 123, 0, 0, true},
	PFlushForward:     {"P_FLUSH_FORWARD", Control, ScopeConnection, layoutFlushNode, 123, 0, 0, true},
	PFlushRequestsAck: {"P_FLUSH_REQUESTS_ACK", Data, ScopeConnection, layoutFlushNode, 123, 0, 0, true},

	PEnableReplicationNext: {"P_ENABLE_REPLICATION_NEXT", Data, ScopeVolume, layoutEnable, 110, 0, FFResyncWithoutReplication, true},
	PEnableReplication:     {"P_ENABLE_REPLICATION", Data, ScopeVolume, layoutEnable, 110, 0, FFResyncWithoutReplication, true},
}

// The packets before the agreement have numbers of their own and always header 80.
var (
	initialMeta = Row{"P_INITIAL_META", Control, ScopeConnection, layoutEmpty, 0, 0, 0, true}
	initialData = Row{"P_INITIAL_DATA", Data, ScopeConnection, layoutEmpty, 0, 0, 0, true}
	features    = Row{"P_CONNECTION_FEATURES", Data, ScopeConnection, layoutFeatures, 0, 0, 0, false}
)

// These are not DRBD's, and not in its catalogue.
var (
	hello        = Row{"P_HELLO", Data, ScopeConnection, layoutHello, 0, 0, 0, false}
	peerReport   = Row{"P_PEER_REPORT", Data, ScopeVolume, layoutPeerReport, 118, 0, 0, false}
	vote         = Row{"P_VOTE", Data | Control, ScopeVolume, layoutVote, 118, 0, 0, false}
	alSeq        = Row{"P_AL_SEQ", Data, ScopeVolume, layoutALSeq, 118, 0, 0, false}
	absence      = Row{"P_ABSENCE", Control, ScopeConnection, layoutEmpty, 118, 0, 0, true}
	rsSplit      = Row{"P_RS_SPLIT", Control, ScopeVolume, layoutBlockAck, 0, 0, 0, true}
	found        = Row{"P_FOUND", Data, ScopeVolume, layoutFound, 0, 0, 0, true}
	rsCrashDirty = Row{"P_RS_CRASH_DIRTY", Data, ScopeVolume, layoutBlockAck, 0, 0, 0, true}
	rsKept       = Row{"P_RS_KEPT", Data, ScopeVolume, layoutBlockDesc, 0, 0, 0, true}
	compare      = Row{"P_COMPARE", Data, ScopeVolume, layoutCompare, 0, 0, 0, true}
	compareReply = Row{"P_COMPARE_REPLY", Data, ScopeVolume, layoutCompare, 0, 0, 0, true}
	note         = Row{"P_NOTE", Data, ScopeConnection, layoutNote, 0, 0, 0, true}
	intent       = Row{"P_WRITE_INTENT", Data, ScopeVolume, layoutBlockDesc, 118, 0, 0, true}
	newSocket    = Row{"P_NEW_SOCKET", Data | Control, ScopeConnection, layoutEmpty, 0, 0, 0, true}
)

// rowOf returns nil for a number that nobody assigned.
func rowOf(c Code) *Row {
	if int(c) < len(packets) {
		if r := &packets[c]; r.Name != "" {
			return r
		}
		return nil
	}
	switch c {
	case PHello:
		return &hello
	case PPeerReport:
		return &peerReport
	case PVote:
		return &vote
	case PALSeq:
		return &alSeq
	case PAbsence:
		return &absence
	case PRSSplit:
		return &rsSplit
	case PFound:
		return &found
	case PRSKept:
		return &rsKept
	case PRSCrashDirty:
		return &rsCrashDirty
	case PCompare:
		return &compare
	case PCompareReply:
		return &compareReply
	case PNote:
		return &note
	case PWriteIntent:
		return &intent
	case PNewSocket:
		return &newSocket
	case PInitialMeta:
		return &initialMeta
	case PInitialData:
		return &initialData
	case PConnectionFeatures:
		return &features
	}
	return nil
}
