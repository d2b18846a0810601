package resource

import "github.com/urbd/urbd/replication/state"

// This file corrects a changed State so that its parts fit together: a lost connection ends its resync, a resync limits
// the states of both disks, and so on. The core calls Sanitize84 for every change, at every protocol level. The name
// only says that the rules come from DRBD 8.4. A pair is a resource of two nodes that decide as in DRBD, and
// sanitizecluster.go has what differs in a cluster.

// Sanitize84 corrects the states so that they fit together. was is the state before the change. Mirrors
// sanitize_state of 8.4.
func (s *State) Sanitize84(was *State) {
	for v := range s.Volumes {
		for i := range s.Conns {
			if known := s.Volumes[v].Peers[i].Known; known && s.Cluster {
				s.sanitizeMember(&s.Volumes[v], i)
			} else if known {
				before := state.Off
				if v < len(was.Volumes) {
					before = was.Volumes[v].Peers[i].Repl
				}
				s.sanitizePeer(&s.Volumes[v], i, before)
			}
		}
		if !s.Cluster {
			s.sanitizeAlone(&s.Volumes[v])
		}
	}
	s.sanitizeSusp(was)
}

// sanitizeLost resets the states that we cannot know of a peer that is not connected.
func (s *State) sanitizeLost(v *Volume, conn int) {
	p, n := &v.Peers[conn], &s.Conns[conn]
	if n.State < state.Connected {
		p.Move(state.Off)
		p.Pause &^= PausePeer
		n.Role = state.RoleUnknown
		if p.Disk > state.DUnknown || p.Disk < state.Inconsistent {
			p.Disk = state.DUnknown
		}
	}
	if n.State == state.StandAlone && v.Disk == state.Diskless && s.Role == state.Secondary {
		p.Pause &^= PauseAfter
	}
}

// sanitizePeer corrects the states of a volume and its peer in a pair. before is the previous replication
// state.
func (s *State) sanitizePeer(v *Volume, conn int, before state.Repl) {
	p := &v.Peers[conn]
	s.sanitizeLost(v, conn)
	if p.Repl > state.Established && (v.Disk <= state.Failed || p.Disk <= state.Failed) {
		p.targetStays(v)
		p.Move(state.Established)
	}
	if p.Repl.Verifying() && (v.Disk == state.Inconsistent || p.Disk == state.Inconsistent) {
		p.Move(state.Established) // We end the verify. DRBD 8.4 would make the disk that missed a write UpToDate again.
	}
	if p.Repl >= state.Established && p.Repl < state.Ahead && !s.Conns[conn].IsDisconnectAgreed {
		// DRBD 8.4 makes an Outdated disk UpToDate even if the other node has no disk, and so cannot confirm
		// it. Without a second disk, we do that only if the two nodes were in a resync or a similar state
		// until now.
		mine, peers := v.Disk, p.Disk
		if mine == state.Consistent || mine == state.Outdated && (peers >= state.Inconsistent || before > state.Established) {
			v.Move(state.UpToDate)
		}
		if peers == state.Consistent || peers == state.Outdated && (mine >= state.Inconsistent || before > state.Established) {
			p.Disk = state.UpToDate
		}
	}
	p.pauseOrResume()
	p.clamp(v)
}

// targetStays makes the target's disk Inconsistent when a failed disk ends a resync. An Outdated or
// Consistent disk on an established connection would otherwise become UpToDate, although it lacks what the
// source wrote alone. The same holds for a disk that is Behind. DRBD 8.4 makes both UpToDate.
func (p *PeerDevice) targetStays(v *Volume) {
	if (p.Repl.IsTarget() || p.Repl == state.Behind && p.Dirty) && (v.Disk == state.Outdated || v.Disk == state.Consistent) {
		v.Move(state.Inconsistent)
	}
	if (p.Repl.IsSource() || p.Repl == state.Ahead && p.Dirty) && (p.Disk == state.Outdated || p.Disk == state.Consistent) {
		p.Disk = state.Inconsistent
	}
}

// pauseOrResume turns a resync into its paused form and back.
func (p *PeerDevice) pauseOrResume() {
	paused := p.Pause != 0
	switch {
	case paused && p.Repl == state.SyncSource:
		p.Move(state.PausedSyncS)
	case paused && p.Repl == state.SyncTarget:
		p.Move(state.PausedSyncT)
	case !paused && p.Repl == state.PausedSyncS:
		p.Move(state.SyncSource)
	case !paused && p.Repl == state.PausedSyncT:
		p.Move(state.SyncTarget)
	}
}

// diskRange is the range of states that both disks may have in one replication state of 8.4.
type diskRange struct{ min, max, peerMin, peerMax state.Disk }

var diskRanges = [...]diskRange{
	state.Established - state.Off:   {state.Diskless, state.UpToDate, state.Diskless, state.UpToDate},
	state.StartingSyncS - state.Off: {state.UpToDate, state.UpToDate, state.Inconsistent, state.Consistent},
	state.StartingSyncT - state.Off: {state.Inconsistent, state.Outdated, state.UpToDate, state.UpToDate},
	state.WFBitMapS - state.Off:     {state.UpToDate, state.UpToDate, state.Inconsistent, state.Consistent},
	state.WFBitMapT - state.Off:     {state.Inconsistent, state.Outdated, state.UpToDate, state.UpToDate},
	state.WFSyncUUID - state.Off:    {state.Inconsistent, state.Outdated, state.UpToDate, state.UpToDate},
	state.SyncSource - state.Off:    {state.UpToDate, state.UpToDate, state.Inconsistent, state.Inconsistent},
	state.SyncTarget - state.Off:    {state.Inconsistent, state.Inconsistent, state.UpToDate, state.UpToDate},
	state.VerifyS - state.Off:       {state.UpToDate, state.UpToDate, state.UpToDate, state.UpToDate},
	state.VerifyT - state.Off:       {state.UpToDate, state.UpToDate, state.UpToDate, state.UpToDate},
	state.PausedSyncS - state.Off:   {state.UpToDate, state.UpToDate, state.Inconsistent, state.Consistent},
	state.PausedSyncT - state.Off:   {state.Inconsistent, state.Outdated, state.UpToDate, state.UpToDate},
	state.Ahead - state.Off:         {state.UpToDate, state.UpToDate, state.Inconsistent, state.Consistent},
	state.Behind - state.Off:        {state.Inconsistent, state.Outdated, state.UpToDate, state.UpToDate},
}

// clamp moves both disk states into the range that the replication state allows.
func (p *PeerDevice) clamp(v *Volume) {
	if p.Repl < state.Established {
		return
	}
	r := diskRanges[p.Repl-state.Off]
	v.Move(max(min(v.Disk, r.max), r.min))
	p.Disk = min(max(p.Disk, r.peerMin), r.peerMax)
}

// sanitizeAlone ends the state Negotiating if no peer is connected to negotiate with.
func (s *State) sanitizeAlone(v *Volume) {
	if v.Disk != state.Negotiating {
		return
	}
	for i := range v.Peers {
		if v.Peers[i].Known && s.Conns[i].State == state.Connected {
			return
		}
	}
	v.Move(v.Alone)
	if v.Alone == state.Failed {
		return // The disk becomes Diskless once its meta-data I/O has ended.
	}
	for i := range v.Peers {
		if v.Peers[i].Known {
			v.Peers[i].Disk = v.PeerAlone
		}
	}
}

// sanitizeSusp suspends I/O that must wait for a fence handler or for data.
func (s *State) sanitizeSusp(was *State) {
	s.sumUpFencing()
	if s.Role != state.Primary {
		return
	}
	for v := range s.Volumes {
		for i := range s.Conns {
			if s.Conns[i].Stonith && s.LostContact(v, i) && !(was.Role == state.Primary && was.LostContact(v, i)) {
				s.Conns[i].Fencing = true
				s.Susp |= SuspFencing
			}
		}
		if s.WaitForData && !s.Volumes[v].LeftOver && !s.ReachesData(v) && !(was.Role == state.Primary && v < len(was.Volumes) && !was.HasData(v)) {
			s.Susp |= SuspNoData
		}
	}
}

// sumUpFencing keeps SuspFencing and the connections' Fencing flags in step. The suspension ends when I/O
// waits for no peer any more, and all flags are cleared when the suspension ends.
func (s *State) sumUpFencing() {
	waits := false
	for i := range s.Conns {
		s.Conns[i].Fencing = s.Conns[i].Fencing && s.Susp&SuspFencing != 0
		waits = waits || s.Conns[i].Fencing
	}
	if !waits {
		s.Susp &^= SuspFencing
	}
}
