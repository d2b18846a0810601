package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/history"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
)

// request has edit make a change in a copy of the states, brings that into a form that
// can be, installs it, records what changed, and does what follows from it. Who asks has
// checked that the change is allowed.
//
// Mirrors begin_state_change ... sanitize_state ... after_state_ch.
func (c *Core) request(why string, edit func(*resource.State)) {
	if c.changing {
		panic("replication: a state change within another: " + why)
	}
	c.changing = true
	c.state(&c.old)
	c.old.CopyTo(&c.new)
	edit(&c.new)
	c.new.Sanitize84(&c.old)
	c.install(&c.new)
	c.changing = false
	c.trace(why)
	c.noteStates()
	ch := change{}
	c.old.CopyTo(&ch.old)
	c.new.CopyTo(&ch.is)
	c.changes = append(c.changes, ch)
	c.followUp()
	c.unsettle()
	c.kick = true
}

// followUp does what follows from the changes, one after the other: one that
// is made by what follows from another waits for its turn, as after_state_ch
// does in the worker's queue.
func (c *Core) followUp() {
	if c.settling {
		return
	}
	c.settling = true
	for len(c.changes) > 0 {
		ch := c.changes[0]
		c.changes = c.changes[1:]
		c.after(&ch)
		c.noteStates()
	}
	c.changes = nil
	c.settling = false
}

// state writes down what the states are, and what the rules want to know.
func (c *Core) state(s *resource.State) {
	*s = resource.State{Role: c.role, Susp: c.susp, Volumes: s.Volumes[:0], WaitForData: c.waitsForData(), Resuming: c.resuming, Cluster: c.cluster.is}
	for i, n := range c.connections() {
		if n != nil {
			s.Conns[i] = resource.Connection{State: n.state, Role: n.role, Fencing: n.frozen, Known: true,
				Fences: n.net.Fencing != FPDontCare, Stonith: n.net.Fencing == FPStonith,
				TwoPrimaries: n.net.TwoPrimaries, Verifies: n.net.VerifyAlg != "", Refused: n.refused, Parting: n.agreedDown}
		}
	}
	for _, d := range c.vols {
		v := resource.Volume{Disk: d.disk, Alone: d.negotiated, PeerAlone: d.negPeer, Leaving: d.leaving, Removing: d.removing}
		if d.ids.Exposed != d.ids.Current() {
			v.Alone = state.Failed // without a peer the meta data decide, if they are of the exposed generation
		}
		for i, p := range d.pds() {
			if p != nil {
				_, heard := d.ids.Heard(int(p.conn.peer))
				v.Peers[i] = resource.PeerDevice{Repl: p.repl, Disk: p.disk, Pause: p.pause, Known: true, Dirty: p.weight() > 0,
					Leaving: p.leaving, Heard: heard, OwesSizes: p.owesSizes, Resizes: p.asked.is}
			}
		}
		s.Volumes = append(s.Volumes, v)
	}
}

// states is what all states are now, to ask what is allowed or to try a change.
func (c *Core) states() *resource.State {
	s := new(resource.State)
	c.state(s)
	return s
}

// install makes the states those of s. Nothing else moves them.
func (c *Core) install(s *resource.State) {
	c.role, c.susp = s.Role, s.Susp
	for i, n := range c.connections() {
		if n != nil {
			n.state, n.role, n.frozen = s.Conns[i].State, s.Conns[i].Role, s.Conns[i].Fencing
		}
	}
	for k, d := range c.vols {
		d.disk = s.Volumes[k].Disk
		for i, p := range d.pds() {
			if p == nil {
				continue
			}
			to := &s.Volumes[k].Peers[i]
			if d.disk == state.Attaching {
				p.met = false
			}
			if p.repl != to.Repl {
				if to.Repl < state.Established && p.established() {
					was := &c.old.Volumes[k]
					p.met = was.Disk == state.UpToDate && was.Peers[i].Disk == state.UpToDate &&
						(p.repl == state.Established || p.repl.Verifying())
				}
				p.repl, p.since = to.Repl, c.now
				p.moves++
			}
			p.disk, p.pause = to.Disk, to.Pause
			p.detaching = p.detaching && p.disk == state.Failed
		}
	}
}

// trace lists what changed.
func (c *Core) trace(why string) {
	old, is := &c.old, &c.new
	add := func(k StateKind, vol, conn int, from, to uint8) {
		if from != to {
			c.out.Trace = append(c.out.Trace, Transition{k, vol, conn, from, to, why})
		}
	}
	add(StRole, -1, -1, uint8(old.Role), uint8(is.Role))
	add(StSuspended, -1, -1, uint8(old.Susp), uint8(is.Susp))
	for i := range c.connections() {
		add(StConn, -1, i, uint8(old.Conns[i].State), uint8(is.Conns[i].State))
		add(StPeerRole, -1, i, uint8(old.Conns[i].Role), uint8(is.Conns[i].Role))
	}
	for k, d := range c.vols {
		add(StDisk, int(d.vol), -1, uint8(old.Volumes[k].Disk), uint8(is.Volumes[k].Disk))
		for i := range d.pds() {
			o, p := &old.Volumes[k].Peers[i], &is.Volumes[k].Peers[i]
			add(StRepl, int(d.vol), i, uint8(o.Repl), uint8(p.Repl))
			add(StPeerDisk, int(d.vol), i, uint8(o.Disk), uint8(p.Disk))
			add(StResyncPause, int(d.vol), i, uint8(o.Pause), uint8(p.Pause))
		}
	}
}

// noteStates records the states as administrators see them, if Config.Report asks for that. It
// looks at all of them, so it also finds those that request does not change, such as quorum.
func (c *Core) noteStates() {
	if !c.cfg.Report {
		return
	}
	r := &c.report
	r.view = append(r.view[:0], c.object())
	for _, d := range c.vols {
		r.view = append(r.view, d.object())
	}
	for _, n := range c.connections() {
		if n != nil {
			r.view = append(r.view, n.object())
			n.pds(func(p *PeerDevice) { r.view = append(r.view, p.object()) })
		}
	}
	if r.ready {
		r.history.Settle(r.view)
	} else {
		r.history.Note(r.view, r.step)
	}
}

// object returns the states of the resource as administrators see them.
func (c *Core) object() history.Object {
	susp := c.susp
	if c.noQuorum && c.cfg.Options.Quorum.Suspend && !c.failIO {
		susp |= SuspQuorum // DRBD says so of a Secondary, too
	}
	o := history.Object{Vol: history.None, Peer: history.None}
	o.Is[history.Role], o.Is[history.Susp], o.Is[history.FailIO] = uint8(c.role), uint8(susp), bit(c.failIO)
	return o
}

// object returns the states of the volume as administrators see them. Where quorum is configured,
// a new volume has none until its votes have been counted.
func (d *Device) object() history.Object {
	c := d.c
	needsQuorum := c.cfg.Options.Quorum.Nodes != 0 && (c.cluster.is || c.nconn == 0)
	o := history.Object{Vol: int32(d.vol), Peer: history.None}
	o.Is[history.Disk], o.Is[history.NoQuorum] = uint8(d.disk), bit((c.noQuorum || needsQuorum) && !d.quorate)
	return o
}

// object returns the states of the connection as administrators see them.
func (n *Connection) object() history.Object {
	conn := n.state
	if n.usable() && n.nine() && !n.link.joined {
		conn = state.Connecting // the cluster may yet say no
	}
	o := history.Object{Vol: history.None, Peer: int8(n.peer)}
	o.Is[history.Conn], o.Is[history.Role] = uint8(conn), uint8(n.role)
	return o
}

// object returns the states of the peer device as administrators see them.
func (p *PeerDevice) object() history.Object {
	c, repl, disk := p.dev.c, p.repl, p.disk
	switch {
	case p.rs.recording && repl == state.Established && disk == state.UpToDate:
		repl, disk = state.SyncSource, state.Inconsistent
	case p.detaching && disk == state.Failed:
		disk = state.Detaching
	}
	stable := p.established() && (p.conn.role == state.Primary || c.role != state.Primary && (!c.cluster.is || p.theirs().Writers == 0))
	o := history.Object{Vol: int32(p.dev.vol), Peer: int8(p.conn.peer)}
	o.Is[history.Repl], o.Is[history.Disk], o.Is[history.Pause] = uint8(repl), uint8(disk), uint8(p.pause)
	o.Is[history.Client], o.Is[history.Stable] = bit(p.client()), bit(stable)
	return o
}

// of is the part of a resource's state that is this volume's.
func (d *Device) of(s *resource.State) *resource.Volume { return &s.Volumes[slices.Index(d.c.vols, d)] }

// of is the part of a resource's state that is this peer device's.
func (p *PeerDevice) of(s *resource.State) *resource.PeerDevice {
	return &p.dev.of(s).Peers[p.conn.idx]
}

// of is the part of a resource's state that is this connection's.
func (n *Connection) of(s *resource.State) *resource.Connection { return &s.Conns[n.idx] }
