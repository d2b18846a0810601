package resource

import "github.com/urbd/urbd/replication/state"

// Sanitize84 brings states into the ranges that go together, as a change from was.
// Mirrors sanitize_state of 8.4.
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

// sanitizeLost forgets what is not known of a peer that is not there.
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

func (s *State) sanitizePeer(v *Volume, conn int, before state.Repl) {
	p := &v.Peers[conn]
	s.sanitizeLost(v, conn)
	if p.Repl > state.Established && (v.Disk <= state.Failed || p.Disk <= state.Failed) {
		p.targetStays(v)
		p.Move(state.Established)
	}
	if p.Repl.Verifying() && (v.Disk == state.Inconsistent || p.Disk == state.Inconsistent) {
		p.Move(state.Established) // DRBD 8.4 makes the disk that missed a write UpToDate again
	}
	if p.Repl >= state.Established && p.Repl < state.Ahead && !s.Conns[conn].Parting {
		// DRBD 8.4 takes an Outdated disk for good also if the other node has none, and so can't
		// know. Here that has to follow from what they did together until now.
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

// targetStays keeps the target of a resync that a failed disk ended from being
// taken for UpToDate, as Outdated and Consistent are when a connection is made:
// it lacks what the source wrote alone. So does one that is Behind. DRBD 8.4 raises both.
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

// diskRange is what the two disks may be in a replication state of 8.4.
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

// clamp moves both disks into the range of the replication state.
func (p *PeerDevice) clamp(v *Volume) {
	if p.Repl < state.Established {
		return
	}
	r := diskRanges[p.Repl-state.Off]
	v.Move(max(min(v.Disk, r.max), r.min))
	p.Disk = min(max(p.Disk, r.peerMin), r.peerMax)
}

// sanitizeAlone ends a Negotiating that nobody will negotiate with.
func (s *State) sanitizeAlone(v *Volume) {
	if v.Disk != state.Negotiating {
		return
	}
	for i := range v.Peers {
		if v.Peers[i].Known && s.Conns[i].State == state.Connected {
			return
		}
	}
	if v.Move(v.Alone); v.Alone == state.Failed {
		return // and Diskless when its meta data are at rest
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
		if s.WaitForData && !s.ReachesData(v) && !(was.Role == state.Primary && v < len(was.Volumes) && !was.HasData(v)) {
			s.Susp |= SuspNoData
		}
	}
}

// sumUpFencing ends the suspension with the last peer that I/O waited for, and the waiting
// for all peers with the suspension.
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
