package uuid

// StartSource begins a resync of which we are the source, and returns the UUID to announce in P_SYNC_UUID. That UUID
// is the bitmap UUID plus SyncOffset, or random if the bitmap UUID is 0 or JustCreated. It becomes the new bitmap
// UUID, and the old bitmap UUID moves into the history. The caller must write the superblock before it sends the
// packet.
//
// Mirrors drbd_gen_and_send_sync_uuid.
func (g *Gen) StartSource(random uint64) (sync uint64) {
	sync = random
	if g.Bitmap != 0 && g.Bitmap != JustCreated {
		sync = g.Bitmap + SyncOffset
	}
	g.MoveBitmap(sync)
	return sync
}

// StartTarget begins a resync of which we are the target, once P_SYNC_UUID has arrived. sync replaces our current
// UUID, which then matches the source's bitmap UUID, so that an interrupted resync can continue by bitmap. The
// history does not change. The caller must write the superblock before the first resync request. Mirrors
// receive_sync_uuid.
func (g *Gen) StartTarget(sync uint64, primary bool) {
	g.SetCurrent(sync, primary)
	g.Bitmap = 0
}

// FinishSource ends a resync of which we were the source, or which had nothing to do. It moves the bitmap UUID into
// the history. It also copies g to peer, because the peer now has the same UUIDs. It must not be called if any block
// failed to resync (drbd_resync_finished).
func (g *Gen) FinishSource(peer *Gen) {
	g.SetBitmap(0)
	*peer = *g
}

// FinishTarget ends a resync of which we were the target. peer holds the UUIDs that the source last announced. We
// adopt the source's current UUID and history. We then push two UUIDs onto that history: first the source's bitmap
// UUID from the handshake, and then the UUID of this resync. Finally g is copied to peer.
//
// FinishTarget must not be called if any block failed to resync. The UUIDs then stay as they are
// (drbd_resync_finished).
func (g *Gen) FinishTarget(peer *Gen, primary bool) {
	g.Bitmap, g.History = peer.Bitmap, peer.History
	g.MoveBitmap(g.Current)
	g.SetCurrent(peer.Current, primary)
	g.FinishSource(peer)
}
