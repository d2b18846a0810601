package wire

import "github.com/urbd/urbd/replication/unit"

// IDSyncer is the block id of resync and verify requests below level 122,
// ID_SYNCER.
const IDSyncer = ^uint64(0)

// Block ids of P_OV_RESULT, which are values there.
const (
	IDSkipped   = 4710 // ID_SKIP
	IDInSync    = 4711 // ID_IN_SYNC
	IDOutOfSync = 4712 // ID_OUT_OF_SYNC
)

// Results in P_OV_RESULT_ID.
const (
	OVSkipped   = 0
	OVInSync    = 1
	OVOutOfSync = 2
)

// Packet is any packet of the protocol, as one flat struct so that queues of
// packets hold values and nothing is boxed. Code tells which fields count; the
// others are zero after Decode and ignored by Append. Pads are sent as zero and
// not kept.
//
//	P_DATA, *_DATA_REPLY    Sector BlockID Seq Flags Digest DataLen
//	P_TRIM, P_ZEROES        Sector BlockID Seq Flags Size
//	block acks              Sector BlockID Size Seq
//	P_OV_RESULT_ID          Sector BlockID Size Seq Result
//	block requests          Sector BlockID Size, Digest in P_CSUM_RS_REQUEST and P_OV_REPLY
//	*_DAGTAG_*              Sector BlockID Size NodeID Dagtag, Digest in the CSUM and REPLY forms
//	P_OUT_OF_SYNC, P_RS_DEALLOCATED    Sector Size
//	P_COMPARE(_REPLY)       Sector BlockID Size Flags Digest
//	P_BARRIER               Barrier
//	P_BARRIER_ACK           Barrier SetSize
//	P_CONFIRM_STABLE        BlockID (oldest) Youngest SetSize
//	P_STATE                 State
//	P_STATE_CHG_REQ, P_CONN_ST_CHG_REQ        Mask Value
//	P_STATE_CHG_REPLY, P_CONN_ST_CHG_REPLY    RetCode
//	P_SYNC_UUID             UUID
//	P_CURRENT_UUID          UUID Nodes (weak nodes)
//	P_DAGTAG                Dagtag
//	P_PEER_DAGTAG           Dagtag NodeID
//	P_PEER_ACK              Nodes Dagtag
//	P_PEERS_IN_SYNC         Sector Nodes Size
//	P_FLUSH_REQUESTS        FlushSeq
//	P_FLUSH_FORWARD, P_FLUSH_REQUESTS_ACK     FlushSeq NodeID
//	P_ENABLE_REPLICATION, _NEXT               Enable
//	P_DELAY_PROBE           Seq Size (microseconds)
//	P_AUTH_*, P_BITMAP, P_COMPRESSED_BITMAP   Bytes
//	the rest                the pointer of the same name
type Packet struct {
	Code   Code
	Volume uint16 // VolumeNone: the whole connection
	Size   uint32 // bytes: blksize, or the range of a trim

	Sector  unit.Sector
	BlockID uint64 // opaque, echoed byte for byte

	Seq     uint32 // peer_seq
	Flags   uint32 // dp_flags, DP*
	DataLen uint32 // bytes of bulk data behind this packet on the stream
	Barrier uint32 // opaque epoch number
	SetSize uint32 // writes of the epoch, all volumes
	Result  uint32 // OVSkipped, OVInSync, OVOutOfSync
	NodeID  uint32 // whose dagtag, or who takes part in a flush
	RetCode int32  // SS_*
	State   StateWord
	Mask    StateWord // the fields of Value that a change sets
	Value   StateWord
	Enable  bool

	UUID     uint64
	Nodes    uint64 // one bit per node id
	Dagtag   uint64 // sectors written by a node so far
	Youngest uint64 // opaque block id
	FlushSeq uint64

	Digest []byte // after Decode part of the body given to it
	Bytes  []byte // the whole body; after Decode part of the body given to it

	Features  *Features   // P_CONNECTION_FEATURES
	Protocol  *Protocol   // P_PROTOCOL, P_PROTOCOL_UPDATE
	SyncParam *SyncParam  // P_SYNC_PARAM, P_SYNC_PARAM89
	Sizes     *Sizes      // P_SIZES
	UUIDs     *UUIDs      // P_UUIDS
	UUIDs110  *UUIDs110   // P_UUIDS110
	TwoPC     *TwoPC      // P_TWOPC_PREPARE, _PREP_RSZ, _COMMIT, _ABORT
	Vote      *TwoPCReply // P_TWOPC_YES, _NO, _RETRY
}

// dp_flags of writes, DP_*.
const (
	DPHardBarrier    = 0x001 // obsolete
	DPRWSync         = 0x002 // synchronous write, a hint
	DPMaySetInSync   = 0x004 // the receiver may clear its dirty bits of the range
	DPUnplug         = 0x008 // unused
	DPFUA            = 0x010
	DPFlush          = 0x020
	DPDiscard        = 0x040 // P_TRIM; in P_ZEROES: may unmap
	DPSendReceiveAck = 0x080 // wants P_RECV_ACK, protocol B
	DPSendWriteAck   = 0x100 // wants P_WRITE_ACK, protocol C
	DPWSame          = 0x200 // never sent
	DPZeroes         = 0x400 // P_ZEROES

	// DPUnordered is urbd's own, sent only to urbd: the write need not wait for earlier epochs.
	DPUnordered = 1 << 30
)

// AckStable is urbd's own, sent only to urbd: in the Size of the ack of an application's
// write, which is whole sectors, it says that the write is on stable storage.
const AckStable = 1
