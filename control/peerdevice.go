package control

import "github.com/urbd/urbd/control/genl"

func (q *request) peerVolume() PeerVolume { return PeerVolume{q.peer(), q.id.Volume} }

func (q *request) peerDeviceOpts() Result {
	c := q.pd.Conf
	if r := q.change(genl.PeerDeviceOptions, &c); !r.Succeeded() {
		return r
	}
	c.NoteMaxRate(q.m)
	return q.backend.PeerDeviceOpts(q.ctx, q.peerVolume(), c)
}

func (q *request) invalidatePeer() Result {
	var p genl.InvalPeerParms
	if r := q.get(genl.InvalPeerOptions, &p); !r.Succeeded() {
		return r
	}
	if d := q.res.Device(q.id.Volume); d == nil || d.Disk == nil {
		return Code(genl.ErrNoDisk)
	}
	return q.backend.InvalidatePeer(q.ctx, q.peerVolume(), p)
}

func (q *request) pauseSync() Result {
	if q.pd.Info.SuspUser != 0 {
		return Code(genl.ErrPauseIsSet)
	}
	return q.backend.PauseSync(q.ctx, q.peerVolume())
}

func (q *request) resumeSync() Result {
	switch i := &q.pd.Info; {
	case i.SuspUser != 0:
		return q.backend.ResumeSync(q.ctx, q.peerVolume())
	case i.SuspDependency|i.SuspMaxParallel != 0:
		return Code(genl.ErrPicAfterDep)
	case i.SuspPeer != 0:
		return Code(genl.ErrPicPeerDep)
	}
	return Code(genl.ErrPauseIsClear)
}

func (q *request) startOV() Result {
	p := genl.StartOVParms{Start: ^uint64(0), Stop: ^uint64(0)} // By default a verify runs from where the last one stopped to the end.
	if _, err := q.m.Get(&p); err != nil {
		return q.decoded(err)
	}
	if d := q.res.Device(q.id.Volume); d == nil || d.Disk == nil {
		return Code(genl.ErrNoDisk)
	}
	return q.backend.StartOV(q.ctx, q.peerVolume(), p)
}

func (q *request) timeoutType() Result {
	q.reply.Put(&genl.TimeoutParms{Type: q.pd.TimeoutType})
	return OK()
}
