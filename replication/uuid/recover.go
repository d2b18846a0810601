package uuid

// recover applies the after-sb policy. It returns SourceBitmap or TargetBitmap, or SplitBrainDisconnect if the
// policy chooses no direction.
func (h *handshake) recover() Result {
	in := h.in
	switch {
	case in.Self.Primary && in.Peer.Primary:
		return h.recover2p()
	case in.Self.Primary || in.Peer.Primary:
		return h.recover1p()
	}
	return h.recover0p()
}

// recover0p applies after-sb-0pri, which ignores the nodes' present roles. Mirrors drbd_asb_recover_0p.
func (h *handshake) recover0p() Result {
	switch h.in.Policies.AfterSB0Pri {
	case ASBDiscardYounger:
		return h.byAge(TargetBitmap)
	case ASBDiscardOlder:
		return h.byAge(SourceBitmap)
	case ASBDiscardZero:
		return h.byZeroChanges()
	case ASBDiscardLeast:
		return h.byLeastChanges()
	case ASBDiscardLocal:
		return TargetBitmap
	case ASBDiscardRemote:
		return SourceBitmap
	}
	return SplitBrainDisconnect // The policy is disconnect, or is not valid for this option.
}

// byAge decides by which node was Primary when the generations diverged, as bit 0 of the bitmap UUIDs shows. younger is
// the result for a node whose bit is clear while the peer's bit is set. If the bits are equal, the numbers of changed
// blocks decide.
func (h *handshake) byAge(younger Result) Result {
	mine, theirs := h.in.Self.Bitmap&PrimaryBit, h.in.Peer.Bitmap&PrimaryBit
	switch {
	case mine < theirs:
		return younger
	case mine > theirs:
		return younger.Mirror()
	}
	if r := h.byZeroChanges(); r != SplitBrainDisconnect {
		return r
	}
	return h.byLeastChanges()
}

// byZeroChanges discards the side that changed nothing.
func (h *handshake) byZeroChanges() Result {
	mine, theirs := h.in.Self.DirtyBits, h.in.Peer.DirtyBits
	switch {
	case mine == 0 && theirs == 0:
		return h.in.Link.coin()
	case theirs == 0:
		return SourceBitmap
	case mine == 0:
		return TargetBitmap
	}
	return SplitBrainDisconnect
}

// byLeastChanges discards the side that changed less.
func (h *handshake) byLeastChanges() Result {
	mine, theirs := h.in.Self.DirtyBits, h.in.Peer.DirtyBits
	switch {
	case mine < theirs:
		return TargetBitmap
	case mine > theirs:
		return SourceBitmap
	}
	return h.in.Link.coin()
}

// recover1p decides between a Primary and a Secondary. Mirrors
// drbd_asb_recover_1p.
func (h *handshake) recover1p() Result {
	switch h.in.Policies.AfterSB1Pri {
	case ASBConsensus:
		r := h.recover0p()
		if r == TargetBitmap && !h.in.Self.Primary || r == SourceBitmap && h.in.Self.Primary {
			return r
		}
	case ASBViolently:
		return h.recover0p()
	case ASBDiscardSecond:
		if h.in.Self.Primary {
			return SourceBitmap
		}
		return TargetBitmap
	case ASBCallHelper:
		return h.recoverDemoting()
	}
	return SplitBrainDisconnect
}

// recover2p decides between two Primaries. Mirrors drbd_asb_recover_2p.
func (h *handshake) recover2p() Result {
	switch h.in.Policies.AfterSB2Pri {
	case ASBViolently:
		return h.recover0p()
	case ASBCallHelper:
		return h.recoverDemoting()
	}
	return SplitBrainDisconnect
}

// recoverDemoting decides by after-sb-0pri. A Primary that loses must first become Secondary. If it cannot, the
// handler pri-lost-after-sb runs and the split brain stays unsolved.
func (h *handshake) recoverDemoting() Result {
	r := h.recover0p()
	if r != TargetBitmap || !h.in.Self.Primary {
		return r
	}
	switch h.in.Demotion {
	case DemotionNotTried:
		h.stop(Demote, ReasonNone)
	case DemotionDone:
		return r
	case DemotionRefused:
		h.out.Helpers |= HelperPriLostAfterSB
	}
	return SplitBrainDisconnect
}
