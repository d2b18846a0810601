package replication

import "github.com/urbd/urbd/transport/wire"

// This file keeps an old P_SIZES from undoing a resize. The packet travels on the data stream, and its sender's vote on
// the control stream, so the resize can be committed before the packet arrives. A volume that went back to its old size
// would lose the writes that were answered in the new space.

// shrinksOnlyByTransaction reports whether we replicate with a peer that never asks for a shrink in a P_SIZES. In
// DRBD 8.4's dialect that packet is the way to resize, and a kernel also uses it beside a third node of that dialect.
func (p *PeerDevice) shrinksOnlyByTransaction() bool {
	return p.established() && p.conn.usesTransactions() && !p.conn.growsByItself()
}

// correctLateSizes returns what a P_SIZES would have said if the peer had known of the last resize that was committed.
// Only the peer's status report shows when it has heard of that resize, so the packets of a pair are left as they are.
func (p *PeerDevice) correctLateSizes(s *wire.Sizes) *wire.Sizes {
	w := p.exchange()
	if !p.shrinksOnlyByTransaction() || !w.hasReport || w.agreedSize == 0 || s.CSize == 0 {
		return s
	}
	precedesGrowth, precedesShrink := s.CSize < w.agreedSize, s.CSize > w.agreedSize && s.CSize == w.heard.Size
	if !precedesGrowth && !precedesShrink {
		return s
	}
	corrected := *s
	corrected.CSize, corrected.USize = w.agreedSize, 0
	if s.DSize != 0 {
		corrected.DSize = max(s.DSize, w.agreedSize)
	}
	return &corrected
}
