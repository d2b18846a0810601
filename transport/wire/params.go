package wire

import (
	"bytes"
	"fmt"

	"github.com/urbd/urbd/replication/unit"
)

// maxName is the room for the name of an algorithm with its NUL,
// SHARED_SECRET_MAX.
const maxName = 64

// Features is struct p_connection_features.
type Features struct {
	ProtocolMin uint32
	ProtocolMax uint32 // 0: only ProtocolMin
	Flags       uint32 // FFTrim and so on
	Sender      uint32 // own node id, 0 from 8.4
	Receiver    uint32 // node id expected of the peer, 0 from 8.4

	// Mark is the last of the words that DRBD reserves, sends as zero, and ignores. It is MarkOfUrbd or 0 from urbd.
	Mark uint64
}

func (f *Features) append(b []byte) []byte {
	b = be.AppendUint32(b, f.ProtocolMin)
	b = be.AppendUint32(b, f.Flags)
	b = be.AppendUint32(b, f.ProtocolMax)
	b = be.AppendUint32(b, f.Sender)
	b = be.AppendUint32(b, f.Receiver)
	return be.AppendUint64(append(b, make([]byte, 44)...), f.Mark)
}

func decodeFeatures(b []byte) *Features {
	return &Features{
		ProtocolMin: be.Uint32(b),
		Flags:       be.Uint32(b[4:]),
		ProtocolMax: be.Uint32(b[8:]),
		Sender:      be.Uint32(b[12:]),
		Receiver:    be.Uint32(b[16:]),
		Mark:        be.Uint64(b[64:]),
	}
}

// After-split-brain policies, enum drbd_after_sb_p.
const (
	AfterSBDisconnect = iota
	AfterSBDiscardYoungerPri
	AfterSBDiscardOlderPri
	AfterSBDiscardZeroChg
	AfterSBDiscardLeastChg
	AfterSBDiscardLocal
	AfterSBDiscardRemote
	AfterSBConsensus
	AfterSBDiscardSecondary
	AfterSBCallHelper // call-pri-lost-after-sb
	AfterSBViolently  // violently-as0p
	AfterSBRetryConnect
	AfterSBAutoDiscard
)

// Wire protocols, DRBD_PROT_*.
const (
	ProtocolA = 1
	ProtocolB = 2
	ProtocolC = 3
)

// Bits of Protocol.ConnFlags, CF_*.
const (
	CFDiscardMyData = 1
	CFDryRun        = 2
)

// Protocol is struct p_protocol with the integrity algorithm's name behind it.
type Protocol struct {
	Protocol     uint32 // ProtocolA, ProtocolB, ProtocolC
	AfterSB0P    uint32
	AfterSB1P    uint32
	AfterSB2P    uint32
	ConnFlags    uint32
	TwoPrimaries uint32 // 0 or 1
	IntegrityAlg string // empty: none; fewer than 64 bytes
}

func (q *Protocol) append(b []byte, l Level) []byte {
	for _, v := range [...]uint32{q.Protocol, q.AfterSB0P, q.AfterSB1P, q.AfterSB2P, q.ConnFlags, q.TwoPrimaries} {
		b = be.AppendUint32(b, v)
	}
	if l.Version < 87 {
		return b
	}
	mustFit(q.IntegrityAlg)
	return append(append(b, q.IntegrityAlg...), 0)
}

func decodeProtocol(c Code, b []byte) (*Protocol, error) {
	q := &Protocol{
		Protocol:     be.Uint32(b),
		AfterSB0P:    be.Uint32(b[4:]),
		AfterSB1P:    be.Uint32(b[8:]),
		AfterSB2P:    be.Uint32(b[12:]),
		ConnFlags:    be.Uint32(b[16:]),
		TwoPrimaries: be.Uint32(b[20:]),
	}
	var err error
	if len(b) > 24 {
		q.IntegrityAlg, err = decodeName(c, b[24:])
	}
	return q, err
}

// SyncParam is struct p_rs_param, p_rs_param_89 or p_rs_param_95; a level below
// 95 carries only the first fields.
type SyncParam struct {
	ResyncRate   uint32 // KiB/s
	VerifyAlg    string // from level 88 on
	CSumsAlg     string // from level 89 on
	CPlanAhead   uint32 // 0.1 s
	CDelayTarget uint32 // 0.1 s
	CFillTarget  uint32 // sectors
	CMaxRate     uint32 // KiB/s
}

const (
	syncParam89Len = 4 + 2*maxName
	syncParam95Len = syncParam89Len + 16
)

func (l Level) syncParamBounds() (low, high uint32) {
	switch {
	case l.Version >= 95:
		return syncParam95Len, syncParam95Len
	case l.Version >= 89:
		return syncParam89Len, syncParam89Len
	case l.Version == 88:
		return 4 + 1, 4 + maxName
	}
	return 4, 4
}

func (q *SyncParam) append(b []byte, l Level) []byte {
	b = be.AppendUint32(b, q.ResyncRate)
	if l.Version < 88 {
		return b
	}
	mustFit(q.VerifyAlg)
	mustFit(q.CSumsAlg)
	if l.Version == 88 {
		return append(append(b, q.VerifyAlg...), 0)
	}
	b = appendName(appendName(b, q.VerifyAlg), q.CSumsAlg)
	if l.Version < 95 {
		return b
	}
	for _, v := range [...]uint32{q.CPlanAhead, q.CDelayTarget, q.CFillTarget, q.CMaxRate} {
		b = be.AppendUint32(b, v)
	}
	return b
}

func decodeSyncParam(c Code, b []byte) (q *SyncParam, err error) {
	q = &SyncParam{ResyncRate: be.Uint32(b)}
	if len(b) == 4 {
		return q, nil
	}
	if len(b) < syncParam89Len {
		q.VerifyAlg, err = decodeName(c, b[4:])
		return q, err
	}
	if q.VerifyAlg, err = decodeName(c, b[4:4+maxName]); err != nil {
		return q, err
	}
	if q.CSumsAlg, err = decodeName(c, b[4+maxName:syncParam89Len]); err != nil {
		return q, err
	}
	if b = b[syncParam89Len:]; len(b) > 0 {
		q.CPlanAhead, q.CDelayTarget = be.Uint32(b), be.Uint32(b[4:])
		q.CFillTarget, q.CMaxRate = be.Uint32(b[8:]), be.Uint32(b[12:])
	}
	return q, nil
}

// Bits of Sizes.DDSFlags, DDSF_*.
const (
	DDSFForced   = 1 // assume that the peer has enough space
	DDSFNoResync = 2 // the new area needs no resync

	// DDSFNewDisk is urbd's own. The sender's disk is new, so its size is not one that the volume has ever had.
	DDSFNewDisk = 1 << 15

	// These two are urbd's own, sent only to urbd.
	DDSFHasSums   = 1 << 14 // The sender's disk holds room back, as for checksums, and gives it up rather than be too small.
	DDSFKeepsSize = 1 << 13 // The sender has or uses data in the whole of its present size, and refuses a smaller disk.

	// These three are urbd's own, and only in the prepare of a resize.
	DDSFKeepsData = 1 << 12 // No disk zeroes its new room.
	DDSFZeroes    = 1 << 11 // Each disk zeroes its new room. The initiator comes back later if it is told to retry.
	DDSFIfZeroed  = 1 << 10 // DDSFNoResync is set only because of those zeroes. A disk whose room may have other data votes no.

	// DDSFOfSender are the flags that describe the sender, and not a resize. They are never passed on.
	DDSFOfSender = DDSFNewDisk | DDSFHasSums | DDSFKeepsSize
)

// Sizes is struct p_sizes. Limits travels with FFWSame only.
type Sizes struct {
	DSize      unit.Sector // backing device, 0 = none
	USize      unit.Sector // what the user asked for, 0 = nothing
	CSize      unit.Sector // exported now
	MaxBioSize uint32      // bytes
	QueueOrder uint16      // 0
	DDSFlags   uint16
	Limits     QueueLimits
}

// QueueLimits is struct o_qlim, in bytes.
type QueueLimits struct {
	PhysicalBlockSize  uint32
	LogicalBlockSize   uint32
	AlignmentOffset    uint32
	IOMin              uint32
	IOOpt              uint32
	DiscardEnabled     uint8
	DiscardZeroesData  uint8
	WriteSameCapable   uint8
	BMBlockShiftExcess uint8 // bm_block_shift - 12, with FFBMBlockShift
}

const queueLimitsLen = 24

func (q *Sizes) append(b []byte, l Level) []byte {
	b = be.AppendUint64(b, uint64(q.DSize))
	b = be.AppendUint64(b, uint64(q.USize))
	b = be.AppendUint64(b, uint64(q.CSize))
	b = be.AppendUint32(b, q.MaxBioSize)
	b = be.AppendUint16(b, q.QueueOrder)
	b = be.AppendUint16(b, q.DDSFlags)
	if l.Has(FFWSame) {
		b = q.Limits.append(b)
	}
	return b
}

func (q *QueueLimits) append(b []byte) []byte {
	for _, v := range [...]uint32{q.PhysicalBlockSize, q.LogicalBlockSize, q.AlignmentOffset, q.IOMin, q.IOOpt} {
		b = be.AppendUint32(b, v)
	}
	return append(b, q.DiscardEnabled, q.DiscardZeroesData, q.WriteSameCapable, q.BMBlockShiftExcess)
}

func decodeSizes(b []byte) *Sizes {
	q := &Sizes{
		DSize:      unit.Sector(be.Uint64(b)),
		USize:      unit.Sector(be.Uint64(b[8:])),
		CSize:      unit.Sector(be.Uint64(b[16:])),
		MaxBioSize: be.Uint32(b[24:]),
		QueueOrder: be.Uint16(b[28:]),
		DDSFlags:   be.Uint16(b[30:]),
	}
	if b = b[32:]; len(b) == queueLimitsLen {
		q.Limits = QueueLimits{
			be.Uint32(b), be.Uint32(b[4:]), be.Uint32(b[8:]), be.Uint32(b[12:]), be.Uint32(b[16:]),
			b[20], b[21], b[22], b[23],
		}
	}
	return q
}

// decodeName cuts b at its NUL, which it must have.
func decodeName(c Code, b []byte) (string, error) {
	text, _, ok := bytes.Cut(b, []byte{0})
	if !ok {
		return "", malformed(c, "name of an algorithm without its NUL")
	}
	return string(text), nil
}

// appendName pads s with NULs to maxName bytes.
func appendName(b []byte, s string) []byte {
	return append(append(b, s...), make([]byte, maxName-len(s))...)
}

func mustFit(name string) {
	if len(name) >= maxName {
		panic(fmt.Sprintf("wire: algorithm name %q is longer than %d bytes", name, maxName-1))
	}
}
