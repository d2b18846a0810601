package resource

import "github.com/urbd/urbd/replication/state"

// This file says which changes are allowed, by the states alone: those that hold, or a copy in
// which a change is tried. Who wants to know passes indices into State.Volumes and State.Conns.

// InUse tells whether applications have the volumes open, or will go on with them.
func (s *State) InUse() bool { return s.Role == state.Primary || s.Resuming }

// Established tells whether a peer is there with which a volume replicates.
func (v *Volume) Established() bool {
	for i := range v.Peers {
		if p := &v.Peers[i]; p.Known && p.Repl >= state.Established {
			return true
		}
	}
	return false
}

// PeerServes tells whether a peer has good data of a volume, and is going to keep its disk.
func (v *Volume) PeerServes() bool { return v.otherServes(-1) }

// otherServes is PeerServes for all but one connection.
func (v *Volume) otherServes(conn int) bool {
	for i := range v.Peers {
		if p := &v.Peers[i]; i != conn && p.Known && p.Repl >= state.Established && p.Disk == state.UpToDate && !p.Leaving {
			return true
		}
	}
	return false
}

// MayPromote checks whether we may become Primary. raises are the volumes whose disk becomes
// UpToDate with it: with force any, after all others were fenced Consistent ones.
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
			return state.SSInTransientState // it goes by its role who is the source of new space, as we did
		}
	}
	return state.SSSuccess
}

// MayDisconnect checks whether we can do without a peer. SS_PRIMARY_NOP: if it outdates itself.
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

// PeerMayDisconnect checks whether we can do without a peer that wants to go, and to have
// outdated its own disks, or ours.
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
		if p.Known && p.Repl >= state.Established && s.Conns[i].Role == state.Primary && p.Disk < state.UpToDate && v.Disk == state.UpToDate && !s.Cluster { // there the Primary says
			return state.SSNoUpToDateDisk
		}
	}
	if s.Role == state.Primary && !v.PeerServes() {
		return state.SSNoUpToDateDisk
	}
	return state.SSSuccess
}

// PeerMayDetach checks whether applications, ours or the peer's, can do without its disk.
func (s *State) PeerMayDetach(vol, conn int) state.RV {
	v := &s.Volumes[vol]
	if (s.Role == state.Primary || s.Conns[conn].Role == state.Primary && !s.Cluster) && (v.Disk < state.UpToDate || v.Leaving) && !v.otherServes(conn) {
		return state.SSNoUpToDateDisk
	}
	return state.SSSuccess
}

// MayOutdate checks whether an administrator may call our disk Outdated.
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

// MayInvalidate checks whether our disk may be made Inconsistent while no peer is there.
func (s *State) MayInvalidate(vol int) state.RV {
	switch {
	case s.Volumes[vol].Disk < state.Inconsistent:
		return state.SSNoLocalDisk
	case s.Role == state.Primary:
		return state.SSNoUpToDateDisk
	}
	return state.SSSuccess
}

// MayInvalidatePeer checks whether the disk of a peer that is not there may be made Inconsistent.
func (s *State) MayInvalidatePeer(vol, conn int) state.RV {
	switch {
	case s.Volumes[vol].Disk < state.Inconsistent:
		return state.SSNoLocalDisk
	case s.Role != state.Primary || s.Conns[conn].State != state.StandAlone:
		return state.SSNeedConnection
	}
	return state.SSSuccess
}

// MayFullSync checks a full resync that somebody asks for, with us as source or as target.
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

// MayVerify checks an online verify that one of both sides starts.
func (s *State) MayVerify(vol, conn int) state.RV {
	v := &s.Volumes[vol]
	p := &v.Peers[conn]
	switch {
	case p.Repl < state.Established:
		return state.SSNeedConnection
	case !s.Conns[conn].Verifies:
		return state.SSNoVerifyAlg
	case p.Repl != state.Established || p.OwesSizes || p.Resizes: // the resync of new space may be about to begin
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
