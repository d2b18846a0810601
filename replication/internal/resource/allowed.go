package resource

import "github.com/urbd/urbd/replication/state"

// This file decides from the states alone whether a change such as a promotion, a detach or a verify is allowed, and
// returns DRBD's SS_ code. The May functions check our own commands, and the PeerMay functions a peer's requests. The
// State may be the present one, or a copy in which a change is tried. The arguments vol and conn are indices into
// State.Volumes and State.Conns.

// InUse reports whether the node is Primary, or is about to resume as the Primary whose engine died.
func (s *State) InUse() bool { return s.Role == state.Primary || s.Resuming }

// Established reports whether the volume replicates with at least one peer.
func (v *Volume) Established() bool {
	for i := range v.Peers {
		if p := &v.Peers[i]; p.Known && p.Repl >= state.Established {
			return true
		}
	}
	return false
}

// PeerServes reports whether a connected peer has UpToDate data and is not about to detach its disk.
func (v *Volume) PeerServes() bool { return v.otherServes(-1) }

// otherServes is like PeerServes, but ignores the connection conn.
func (v *Volume) otherServes(conn int) bool {
	for i := range v.Peers {
		if p := &v.Peers[i]; i != conn && p.Known && p.Repl >= state.Established && p.Disk == state.UpToDate && !p.Leaving {
			return true
		}
	}
	return false
}

// MayPromote checks whether we may become Primary. raises lists the volumes whose disks become UpToDate with
// the promotion. With force that can be any usable disk. With fenced, which says that all other nodes have
// been fenced, it can be a Consistent disk.
func (s *State) MayPromote(force, fenced bool) (raises []int, rv state.RV) {
	for i := range s.Conns {
		n := &s.Conns[i]
		if n.Known && (s.Resuming && !force && n.Refused || n.Role == state.Primary && !n.TwoPrimaries) {
			return nil, state.SSTwoPrimaries
		}
	}
	for k := range s.Volumes {
		v := &s.Volumes[k]
		switch {
		case v.Removing:
			return nil, state.SSInTransientState
		case v.Disk == state.UpToDate || v.PeerServes():
		case force && v.Disk >= state.Inconsistent, fenced && v.Disk == state.Consistent:
			raises = append(raises, k)
		default:
			return nil, state.SSNoUpToDateDisk
		}
	}
	return raises, state.SSSuccess
}

// PeerMayPromote checks whether a peer may become Primary.
func (s *State) PeerMayPromote(conn int) state.RV {
	n := &s.Conns[conn]
	if s.InUse() && !n.TwoPrimaries {
		return state.SSTwoPrimaries
	}
	for k := range s.Volumes {
		if s.Volumes[k].Peers[conn].OwesSizes && n.Role != state.Primary {
			// The peer chooses the source of new space by its role, and must come to the same choice as we
			// did.
			return state.SSInTransientState
		}
	}
	return state.SSSuccess
}

// MayDisconnect checks whether we can do without a peer. SS_PRIMARY_NOP means that we can only if the peer
// outdates itself.
func (s *State) MayDisconnect(conn int) state.RV {
	rv := state.SSSuccess
	for k := range s.Volumes {
		v := &s.Volumes[k]
		p := &v.Peers[conn]
		switch {
		case !p.Known || s.Role != state.Primary:
		case v.Disk < state.UpToDate && p.Disk == state.UpToDate && !v.otherServes(conn):
			rv = state.SSNoUpToDateDisk
		case s.Conns[conn].Fences && rv.OK():
			rv = state.SSPrimaryNOP
		}
	}
	return rv
}

// PeerMayDisconnect checks whether we can do without a peer that wants to disconnect. The peer may propose to
// outdate its own disks, or ours.
func (s *State) PeerMayDisconnect(conn int, outdatesItself, outdatesUs bool) state.RV {
	rv := state.SSSuccess
	for k := range s.Volumes {
		v := &s.Volumes[k]
		p := &v.Peers[conn]
		switch {
		case !p.Known || s.Role != state.Primary:
		case outdatesUs:
			rv = state.SSPrimaryNOP
		case v.Disk < state.UpToDate && p.Disk == state.UpToDate && !v.otherServes(conn):
			rv = state.SSNoUpToDateDisk
		case s.Conns[conn].Fences && !outdatesItself && p.Disk > state.Outdated:
			rv = state.SSPrimaryNOP
		}
	}
	return rv
}

// MayDetach checks whether applications, ours or a peer's, can do without our disk.
func (s *State) MayDetach(vol int) state.RV {
	v := &s.Volumes[vol]
	for i := range v.Peers {
		p := &v.Peers[i]
		// In a cluster the Primary decides that itself.
		if p.Known && p.Repl >= state.Established && s.Conns[i].Role == state.Primary && p.Disk < state.UpToDate && v.Disk == state.UpToDate && !s.Cluster {
			return state.SSNoUpToDateDisk
		}
	}
	if s.InUse() && !v.PeerServes() && !v.LeftOver {
		return state.SSNoUpToDateDisk
	}
	return state.SSSuccess
}

// PeerMayDetach checks whether our applications, or the peer's, can do without the peer's disk.
func (s *State) PeerMayDetach(vol, conn int) state.RV {
	v := &s.Volumes[vol]
	if (s.Role == state.Primary || s.Conns[conn].Role == state.Primary && !s.Cluster) && (v.Disk < state.UpToDate || v.Leaving) && !v.otherServes(conn) && !v.LeftOver {
		return state.SSNoUpToDateDisk
	}
	return state.SSSuccess
}

// MayOutdate checks whether an administrator may mark our disk as Outdated.
func (s *State) MayOutdate(vol int) state.RV {
	switch v := &s.Volumes[vol]; {
	case v.Disk < state.Outdated:
		return state.SSLowerThanOutdated
	case v.Disk == state.Outdated:
		return state.SSNothingToDo
	case s.Role == state.Primary:
		return state.SSPrimaryNOP
	case v.Established():
		return state.SSConnectedOutdates
	}
	return state.SSSuccess
}

// MayInvalidate checks whether our disk may be made Inconsistent while no peer is connected.
func (s *State) MayInvalidate(vol int) state.RV {
	switch {
	case s.Volumes[vol].Disk < state.Inconsistent:
		return state.SSNoLocalDisk
	case s.InUse():
		return state.SSNoUpToDateDisk
	}
	return state.SSSuccess
}

// MayInvalidatePeer checks whether the disk of a disconnected peer may be made Inconsistent.
func (s *State) MayInvalidatePeer(vol, conn int) state.RV {
	switch {
	case s.Volumes[vol].Disk < state.Inconsistent:
		return state.SSNoLocalDisk
	case s.Role != state.Primary || s.Conns[conn].State != state.StandAlone:
		return state.SSNeedConnection
	}
	return state.SSSuccess
}

// MayFullSync checks whether a full resync may begin, with us as the source or as the target.
func (s *State) MayFullSync(vol, conn int, source bool) state.RV {
	v := &s.Volumes[vol]
	p := &v.Peers[conn]
	switch {
	case p.Repl < state.Established || !p.Heard:
		return state.SSNeedConnection
	case p.Repl != state.Established:
		return state.SSResyncRunning
	case v.Disk < state.Inconsistent:
		return state.SSNoLocalDisk
	case p.Disk < state.Inconsistent:
		return state.SSNoRemoteDisk
	case source && (v.Disk < state.UpToDate || v.Leaving) || !source && p.Disk < state.UpToDate:
		return state.SSNoUpToDateDisk
	}
	return state.SSSuccess
}

// MayVerify checks whether an online verify may begin, whichever node starts it.
func (s *State) MayVerify(vol, conn int) state.RV {
	v := &s.Volumes[vol]
	p := &v.Peers[conn]
	switch {
	case p.Repl < state.Established:
		return state.SSNeedConnection
	case !s.Conns[conn].Verifies:
		return state.SSNoVerifyAlg
	case p.Repl != state.Established || p.OwesSizes || p.Resizes:
		// During a resize, the resync of new space may be about to begin.
		return state.SSResyncRunning
	case v.Disk < state.Inconsistent:
		return state.SSNoLocalDisk
	case p.Disk < state.Inconsistent:
		return state.SSNoRemoteDisk
	case v.Disk != state.UpToDate || p.Disk != state.UpToDate || v.Leaving || p.Leaving:
		return state.SSNoUpToDateDisk
	}
	return state.SSSuccess
}
