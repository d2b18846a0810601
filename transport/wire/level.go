package wire

// Level is what decides the layout of packets on a connection. The zero Level
// holds before the feature packets were exchanged.
type Level struct {
	Version   uint32 // agreed protocol version; 0 before the agreement
	Features  uint32 // agreed feature flags, FFTrim and so on
	DigestLen int    // bytes of the data integrity digest, 0 = none; at most MaxDigest
}

// Feature flags of P_CONNECTION_FEATURES, DRBD_FF_*. The word is DRBD's: what urbd adds follows from the level of a release.
const (
	FFTrim                     = 0x001 // P_TRIM
	FFThinResync               = 0x002 // P_RS_THIN_REQ, P_RS_DEALLOCATED
	FFWSame                    = 0x004 // queue limits in P_SIZES, trims of 128 MiB; P_WSAME itself is never sent
	FFWZeroes                  = 0x008 // P_ZEROES distinct from P_TRIM
	FFResyncDagtag             = 0x010 // resync and verify requests that wait for a dagtag
	FF2PCV2                    = 0x020 // P_TWOPC_* requests with flags and a reachable mask
	FFRSSkipUUID               = 0x040 // a skipped initial sync tells diskless peers the new UUID
	FFResyncWithoutReplication = 0x080 // P_ENABLE_REPLICATION, P_ENABLE_REPLICATION_NEXT
	FFBMBlockShift             = 0x100 // bitmap granularity in P_SIZES
	FFReconcileReconnect       = 0x200 // P_PEER_DAGTAG during the connect handshake

	// Features84 is what the 8.4.11 kernel offers.
	Features84 = FFTrim | FFThinResync | FFWSame | FFWZeroes

	// FeaturesOfUrbd are the features of DRBD that urbd has.
	FeaturesOfUrbd = Features84 | FF2PCV2
)

// Bounds of what a peer may send, in bytes.
const (
	MaxDigest   = 64        // a data integrity, verify or checksum digest, an HMAC
	MaxBioSize  = 1 << 20   // data of one P_DATA or reply, or of one request; DRBD_MAX_BIO_SIZE
	MaxTrimSize = 128 << 20 // range of one P_TRIM or P_ZEROES; DRBD_MAX_BATCH_BIO_SIZE
	MaxNote     = 4000      // body of a P_NOTE

	// MaxPacket is the largest packet without its bulk data, header included:
	// a full bitmap chunk, DRBD_SOCKET_BUFFER_SIZE.
	MaxPacket = 4096
)

// Has tells whether the features in mask were all agreed on.
func (l Level) Has(mask uint32) bool { return l.Features&mask == mask }

// HeaderLen returns the size in bytes of the headers that a node at this level
// sends, apart from the packets before the agreement (FirstHeaderLen).
func (l Level) HeaderLen() int {
	if l.Version >= 100 {
		return header100Len
	}
	return header80Len
}

// MaxRequest returns the largest data of a P_DATA, a reply or a request that
// this level allows to send, in bytes. A peer's P_SIZES may set a lower one.
func (l Level) MaxRequest() uint32 {
	switch {
	case l.Version >= 100:
		return MaxBioSize
	case l.Version >= 95:
		return 128 << 10
	}
	return 32 << 10
}

// MaxTrim returns the largest range of a P_TRIM or P_ZEROES that this level
// allows to send, in bytes.
func (l Level) MaxTrim() uint32 {
	if l.Has(FFWSame) {
		return MaxTrimSize
	}
	return 4 << 20
}

// BitmapChunk returns the number of bytes in every P_BITMAP but the last, and
// the most that a P_COMPRESSED_BITMAP may have.
func (l Level) BitmapChunk() int { return MaxPacket - l.HeaderLen() }
