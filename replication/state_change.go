package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/history"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
)

// This file makes each change of the resource's states: its role, the suspension of I/O, and the states of its
// connections, disks and replication. Core, Connection, Device and PeerDevice have these states in their fields, and
// resource.State is a copy of all of them on which a change is worked out. state_aftermath.go has the consequences of a
// change.
//
// Each change is recorded twice. The trace, which goes into the log, has the states on which the core acts. The view
// has them as DRBD would show them in status and events2, and consists of one object for the resource and for each
// volume, connection and peer device.
//
// A pair is two nodes that decide as DRBD 8.4 does. A cluster is a resource with more nodes, with quorum or with disks
// of day 0, and has further rules that run after each change.

// request makes a state change. It is named after DRBD's state requests, and has nothing to do with the I/O of type
// Request. It never refuses, because the caller has already checked that the change is allowed.
//
// The function edit changes a copy of the states. request then corrects that copy to a legal combination, installs it,
// records what has changed, and starts what follows from the change. The correction, Sanitize84, is named after its
// origin in DRBD 8.4, but applies to DRBD 9's protocol and to clusters too.
//
// Mirrors begin_state_change ... sanitize_state ... after_state_ch.
func (c *Core) request(why string, edit func(*resource.State)) {
	c.requestFor(state.CauseNone, why, edit)
}

// requestFor is like request, and also puts a cause into the trace. Programs outside the core act on the cause, whereas
// why is only for people.
func (c *Core) requestFor(cause state.Cause, why string, edit func(*resource.State)) {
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
	c.trace(cause, why)
	c.noteStates()
	ch := change{}
	c.old.CopyTo(&ch.old)
	c.new.CopyTo(&ch.is)
	c.changes = append(c.changes, ch)
	c.followUp()
	c.markRulesDue()    // A cluster's rules have to see the new states.
	c.mayProceed = true // Waiting requests are tried again.
}

// followUp runs the consequences of the changes in their order. If a consequence makes another change, the
// consequences of that change wait for their turn, as after_state_ch does in the worker's queue.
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

// state fills s with the present states, and with the other facts that package resource needs to check and correct a
// change. That package explains each field.
func (c *Core) state(s *resource.State) {
	*s = resource.State{Role: c.role, Susp: c.susp, Volumes: s.Volumes[:0], WaitForData: c.waitsForData(), Resuming: c.resuming, Cluster: c.isCluster()}
	for i, n := range c.connections() {
		if n != nil {
			s.Conns[i] = resource.Connection{State: n.state, Role: n.role, Fencing: n.frozen, Known: true,
				Fences: n.net.Fencing != FPDontCare, Stonith: n.net.Fencing == FPStonith,
				TwoPrimaries: n.net.TwoPrimaries, Verifies: n.net.VerifyAlg != "" && !n.verifyAlgDiffers(), Refused: n.refused, IsDisconnectAgreed: n.session.IsEndAgreed()}
		}
	}
	for _, d := range c.vols {
		// An attach negotiates with the peers which disk has the newer data. If all peers are lost meanwhile, our disk
		// gets the state Alone, and theirs get PeerAlone.
		v := resource.Volume{Disk: d.disk, Alone: d.negotiated, PeerAlone: d.negPeer, Leaving: d.leaving, Removing: d.removing, LeftOver: d.isLeftOver()}
		if d.gens.Exposed() != d.gens.Current() {
			v.Alone = state.Failed // The disk lacks the generation that applications see, so it is refused if the peer is lost.
		}
		for i, p := range d.peerDevices() {
			if p != nil {
				// Heard says that the peer has announced its generations. OwesSizes says that it has yet to answer our
				// resize, and Resizes that we have yet to answer its resize.
				_, heard := d.gens.Heard(int(p.conn.peer))
				v.Peers[i] = resource.PeerDevice{Repl: p.repl, Disk: p.disk, Pause: p.pause, Known: true, Dirty: p.weight() > 0,
					Leaving: p.leaving, Heard: heard, OwesSizes: p.owesSizes, Resizes: p.asked.is}
			}
		}
		s.Volumes = append(s.Volumes, v)
	}
}

// states returns a copy of the present states, for asking what is allowed or for trying a change.
func (c *Core) states() *resource.State {
	s := new(resource.State)
	c.state(s)
	return s
}

// install makes the states in s the present ones. No other function changes them.
func (c *Core) install(s *resource.State) {
	c.role, c.susp = s.Role, s.Susp
	for i, n := range c.connections() {
		if n != nil {
			n.state, n.role, n.frozen = s.Conns[i].State, s.Conns[i].Role, s.Conns[i].Fencing
		}
	}
	for k, d := range c.vols {
		d.disk = s.Volumes[k].Disk
		for i, p := range d.peerDevices() {
			if p == nil {
				continue
			}
			to := &s.Volumes[k].Peers[i]
			if d.disk == state.Attaching {
				p.equalAtDisconnect = false
			}
			if p.repl != to.Repl {
				if to.Repl < state.Established && p.established() {
					was := &c.old.Volumes[k]
					p.equalAtDisconnect = was.Disk == state.UpToDate && was.Peers[i].Disk == state.UpToDate &&
						(p.repl == state.Established || p.repl.Verifying())
				}
				p.repl, p.since = to.Repl, c.now
				p.replChanges++
			}
			p.disk, p.pause = to.Disk, to.Pause
			p.detaching = p.detaching && p.disk == state.Failed
		}
	}
}

// trace lists each state that has changed in Effects.Trace.
func (c *Core) trace(cause state.Cause, why string) {
	old, is := &c.old, &c.new
	add := func(k StateKind, vol, conn int, from, to uint8) {
		if from != to {
			c.out.Trace = append(c.out.Trace, Transition{k, vol, conn, from, to, cause, why})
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
		for i := range d.peerDevices() {
			o, p := &old.Volumes[k].Peers[i], &is.Volumes[k].Peers[i]
			add(StRepl, int(d.vol), i, uint8(o.Repl), uint8(p.Repl))
			add(StPeerDisk, int(d.vol), i, uint8(o.Disk), uint8(p.Disk))
			add(StResyncPause, int(d.vol), i, uint8(o.Pause), uint8(p.Pause))
		}
	}
}

// noteStates records the states as administrators see them, if Config.Report asks for that. It reads all of them, so it
// also finds changes that request does not make, such as those of quorum.
//
// The history notes which event has caused each change. The core's caller passes events to Step one by one, and then
// calls Ready once to collect the effects. A change during Step belongs to that step's event (Note). A change during
// Ready has no single cause, and is attributed to the last event that changed something (Settle).
func (c *Core) noteStates() {
	if !c.cfg.Report {
		return
	}
	if r := &c.report; r.ready {
		r.history.Settle(c.view())
	} else {
		r.history.Note(c.view(), r.step)
	}
}

// view returns all states as administrators see them. The result is valid until the next call.
func (c *Core) view() history.View {
	r := &c.report
	r.view = append(r.view[:0], c.object())
	for _, d := range c.vols {
		r.view = append(r.view, d.object())
	}
	for _, n := range c.connections() {
		if n != nil {
			r.view = append(r.view, n.object())
			n.eachPeerDevice(func(p *PeerDevice) { r.view = append(r.view, p.object()) })
		}
	}
	return r.view
}

// object returns the states of the resource as administrators see them.
func (c *Core) object() history.Object {
	susp := c.susp
	if c.noQuorum && c.cfg.Options.Quorum.Suspend && !c.failIO {
		susp |= SuspQuorum // DRBD shows this on a Secondary too.
	}
	o := history.Object{Vol: history.None, Peer: history.None}
	o.Is[history.Role], o.Is[history.Susp], o.Is[history.FailIO] = uint8(c.role), uint8(susp), bit(c.failIO)
	return o
}

// object returns the states of the volume as administrators see them. Where quorum is configured,
// a new volume has none until its votes have been counted.
func (d *Device) object() history.Object {
	c := d.c
	needsQuorum := c.cfg.Options.Quorum.Nodes != 0 && (c.isCluster() || c.nconn == 0)
	o := history.Object{Vol: int32(d.vol), Peer: history.None}
	o.Is[history.Disk], o.Is[history.NoQuorum] = uint8(d.disk), bit((c.noQuorum || needsQuorum) && !d.quorate)
	return o
}

// object returns the states of the connection as administrators see them.
func (n *Connection) object() history.Object {
	o := history.Object{Vol: history.None, Peer: int8(n.peer)}
	o.Is[history.Conn], o.Is[history.Role] = uint8(n.shownState()), uint8(n.role)
	return o
}

// shownState returns the state that DRBD would show for the connection. It may differ from n.state, on which the core
// acts and which the log shows.
func (n *Connection) shownState() state.Conn {
	isClosed := n.state == state.BrokenPipe || n.state == state.NetworkFailure
	switch {
	case n.isJoining():
		return state.Connecting // The cluster may still refuse the connection.
	case !isClosed || !n.usesTransactions(): // Only DRBD 9's protocol connects by a two-phase commit.
		return n.state
	case !n.link.joined:
		return state.Connecting // The handshake had not ended, so administrators have not seen a connection that could be lost.
	}
	return state.NetworkFailure // DRBD 9 notices the end of the control stream before that of the data stream.
}

// object returns the states of the peer device as administrators see them. They differ from the core's states in four
// cases. A resync that waits for another one is shown as paused. A resync whose source is this node is shown as running
// until the meta data say that it has ended. In a pair, a peer that detaches its disk reports Failed, which is shown as
// Detaching. And an absent peer that has heard of our promotion through other nodes is shown as Outdated.
func (p *PeerDevice) object() history.Object {
	c, repl, disk := p.dev.c, p.replOrWaitingResync(), p.disk
	switch {
	case p.rs.IsStoringEnd(true) && repl == state.Established && disk == state.UpToDate:
		repl, disk = state.SyncSource, state.Inconsistent
	case p.detaching && disk == state.Failed:
		disk = state.Detaching
	case p.outdatedFarAway():
		disk = state.Outdated
	}
	// As in DRBD, a peer is stable if no other node writes to it: it is Primary itself, or no Primary reaches it.
	stable := p.established() && (p.conn.role == state.Primary || c.role != state.Primary && (!c.isCluster() || p.peerReport().Writers == 0))
	o := history.Object{Vol: int32(p.dev.vol), Peer: int8(p.conn.peer)}
	o.Is[history.Repl], o.Is[history.Disk], o.Is[history.Pause] = uint8(repl), uint8(disk), uint8(p.pause)
	o.Is[history.Client], o.Is[history.Stable] = bit(p.client()), bit(stable)
	return o
}

// of returns this volume's part of s.
func (d *Device) of(s *resource.State) *resource.Volume { return &s.Volumes[slices.Index(d.c.vols, d)] }

// of returns this peer device's part of s.
func (p *PeerDevice) of(s *resource.State) *resource.PeerDevice {
	return &p.dev.of(s).Peers[p.conn.idx]
}

// of returns this connection's part of s.
func (n *Connection) of(s *resource.State) *resource.Connection { return &s.Conns[n.idx] }
