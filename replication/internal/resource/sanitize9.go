package resource

import "github.com/urbd/urbd/replication/state"

// sanitizeMember is sanitizePeer in a cluster. What happens with one peer never raises a disk
// there: another may have more.
func (s *State) sanitizeMember(v *Volume, conn int) {
	p := &v.Peers[conn]
	s.sanitizeLost(v, conn)
	if p.Repl > state.Established && min(v.Disk, p.Disk) <= state.Failed || p.Repl.Verifying() && min(v.Disk, p.Disk) < state.UpToDate {
		p.Move(state.Established)
	}
	p.pauseOrResume()
	if p.Repl <= state.Established {
		return
	}
	r := diskRanges[p.Repl-state.Off]
	if p.Repl == state.WFBitMapT {
		r.max = state.Consistent // it is Outdated if its generation is
	}
	v.Move(min(v.Disk, r.max))
	p.Disk = min(p.Disk, r.peerMax)
}
