package witness

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file drives the replication.Core with which the witness votes for one resource. The core is the daemon's own
// state machine, configured without a disk: it takes events, and returns effects, such as packets to send and votes to
// store. The voter is its shell, the code that feeds it and carries the effects out. Each server is one peer, and a
// session is the witness's end of the connection to it.

// A voter is the core of a resource, and the shell around it. The lock of the resource guards it.
type voter struct {
	r       *resource
	core    *replication.Core
	options replication.ResOpts
	peers   map[uint8]*peer // By node-id.
	volumes map[uint16]*volume

	storeFails bool // A store has failed, and no probe has succeeded since.

	replies map[uint64]func(replication.Reply) // By the ID of the command.
	lastID  uint64
	later   []func() // Work that follows from effects. It steps the core, which is not allowed while the effects are being read.
	timer   *time.Timer
	timerAt int64

	ctx    context.Context
	cancel context.CancelFunc
	stores sync.WaitGroup
}

// A peer is the core's connection to one server.
type peer struct {
	index     replication.ConnIndex
	session   *session // It may be waiting for the core to start the connection.
	isStarted bool     // The core has started the connection, and has not heard of its end.
	isUp      bool     // The core has heard that the session is up.
	pingAt    int64    // When a ping is to go out that the core has handed over early, or 0.
}

// pingGrid batches the pings of all idle links to multiples of this time, in ns. Each is early by less than the
// smallest ping-timeout.
const pingGrid = 100e6

var epoch = time.Now()

// now is the clock of the cores. It stands still while the machine is suspended, so a promise that the witness has
// given lasts longer then, and never shorter.
func now() int64 { return int64(time.Since(epoch)) + 1 }

func newVoter(r *resource, desc *link.Resource) *voter {
	var seed [8]byte
	_, _ = rand.Read(seed[:]) // It never fails.
	v := &voter{r: r, options: optionsOf(desc), peers: map[uint8]*peer{}, volumes: map[uint16]*volume{}, replies: map[uint64]func(replication.Reply){}}
	v.core = replication.New(replication.Config{Name: desc.Name, NodeID: desc.Witness, Seed: binary.NativeEndian.Uint64(seed[:]),
		Options: v.options, Depth: 1, KeepsVotes: true, OnlyVotes: true})
	v.ctx, v.cancel = context.WithCancel(context.Background())
	v.timer = time.AfterFunc(time.Hour, func() {
		v.resume(func() {
			v.timerAt = 0
			v.step(replication.Event{Kind: replication.EvTick})
		})
	})
	return v
}

// resume runs f under the resource's lock, from another goroutine, unless the voter has been stopped.
func (v *voter) resume(f func()) {
	_ = v.r.do(func() error { // A resource that is closed has stopped its voter.
		if v.r.voter == v {
			f()
		}
		return nil
	})
}

// stop ends the links, and returns when no vote is being written.
func (v *voter) stop() {
	v.cancel()
	v.timer.Stop()
	for _, p := range v.peers {
		if p.session != nil {
			p.session.abort()
		}
	}
	v.stores.Wait()
}

func (v *voter) step(ev replication.Event) {
	ev.Now = now()
	v.core.Step(&ev)
}

// command gives the core a command, and carries out its effects. then is nil, or is given the reply, perhaps much later.
func (v *voter) command(cmd replication.Command, then func(replication.Reply)) {
	v.lastID++
	cmd.ID = v.lastID
	if then != nil {
		v.replies[cmd.ID] = then
	}
	v.step(replication.Event{Kind: replication.EvCommand, Cmd: &cmd})
	v.settle()
}

// settle carries out the core's effects until it has none, and sets the timer.
func (v *voter) settle() {
	for v.start(v.core.Ready()); len(v.later) > 0; v.start(v.core.Ready()) {
		next := v.later[0]
		v.later = v.later[1:]
		next()
	}
	v.sendStatus()
	at := v.core.NextTimer()
	for _, p := range v.peers {
		if p.pingAt != 0 && p.pingAt <= now() {
			p.sendHeldPing()
		}
		if p.pingAt != 0 && (at == 0 || p.pingAt < at) {
			at = p.pingAt
		}
		if p.session != nil {
			p.session.flush()
		}
	}
	if at != 0 && at != v.timerAt {
		v.timerAt = at
		v.timer.Reset(time.Duration(at - now()))
	}
}

func (v *voter) start(fx *replication.Effects) {
	if len(fx.Disk)+len(fx.Meta)+len(fx.Complete) > 0 {
		panic("witness: the core has I/O for a node without a disk")
	}
	for i := range fx.Send {
		v.send(&fx.Send[i])
	}
	for _, op := range fx.Conn {
		v.operate(op)
	}
	for _, reply := range fx.Reply {
		if then := v.replies[reply.ID]; then != nil {
			delete(v.replies, reply.ID)
			v.later = append(v.later, func() { then(reply) })
		}
	}
	for _, h := range fx.Handler {
		if h.ID != 0 { // A witness has no handlers, which is a success.
			v.stepLater(replication.Event{Kind: replication.EvHandlerDone, ID: h.ID})
		}
	}
	for _, x := range fx.Votes {
		v.store(x)
	}
	for _, t := range fx.Trace {
		if t.Kind == replication.StRecord || t.Kind == replication.StVoteLost {
			v.r.log.Info().Int("volume", t.Vol).Str("why", t.Why).Msg("record")
		} else if from, to := t.Names(); from != "" {
			v.r.log.Debug().Int("volume", t.Vol).Int("connection", t.Conn).Str("from", from).Str("to", to).Str("why", t.Why).Msg("state")
		}
	}
}

func (v *voter) stepLater(ev replication.Event) { v.later = append(v.later, func() { v.step(ev) }) }

func (v *voter) peerAt(index replication.ConnIndex) *peer {
	for _, p := range v.peers {
		if p.index == index {
			return p
		}
	}
	panic("witness: an effect for a connection that is not there")
}

func (v *voter) sessionOf(node uint8) *session {
	if p := v.peers[node]; p != nil {
		return p.session
	}
	return nil
}

func (v *voter) send(o *replication.Outbound) {
	p := v.peerAt(o.Conn)
	if !p.isUp {
		return // The core hears of the end next.
	}
	if o.Stream == wire.Control && p.pingAt != 0 {
		p.sendHeldPing()
	}
	if o.At != 0 {
		p.pingAt = max(1, o.At-o.At%pingGrid)
		return
	}
	p.session.send(o.Stream, &o.Packet)
	if o.ID != 0 {
		v.stepLater(replication.Event{Kind: replication.EvSent, Conn: o.Conn, ID: o.ID})
	}
}

func (p *peer) sendHeldPing() {
	p.pingAt = 0
	p.session.send(wire.Control, &wire.Packet{Code: wire.PPing})
}

// operate starts or ends a connection, as the core wants.
func (v *voter) operate(op replication.ConnOp) {
	p := v.peerAt(op.Conn)
	switch {
	case op.Op == replication.ConnStart:
		p.isStarted = true
		v.later = append(v.later, func() { v.bringUp(p) })
	case p.isStarted:
		if p.isUp {
			v.hangUp(p, op.Why)
		}
		p.isStarted = false
		v.stepLater(replication.Event{Kind: replication.EvConnDown, Conn: p.index, Down: replication.DownDropped})
	}
}

// connect takes a server's new session. A session that the server had is dead, or the server would not have dialed.
func (v *voter) connect(c *session) {
	p := v.peers[c.id.Node]
	if old := p.session; old != nil {
		v.lose(old, errors.New("the server has connected anew"))
		old.abort()
	}
	// The options are set only now. Later changes come in DRBD's packets.
	v.command(replication.Command{Kind: replication.CmdNetOpts, Peer: c.id.Node, Net: netOf(c.desc)}, nil)
	v.command(replication.Command{Kind: replication.CmdConnect, Peer: c.id.Node}, nil)
	p.session = c
	v.r.publish()
	v.bringUp(p)
}

// bringUp tells the core of a session, if there is one and the core wants it.
func (v *voter) bringUp(p *peer) {
	c := p.session
	if c == nil || !p.isStarted || p.isUp {
		return
	}
	p.isUp = true
	c.welcome()
	v.r.log.Info().Uint8("peer_node_id", c.id.Node).Stringer("from", sourceOf(c.tcp)).Msg("a server is connected")
	v.step(replication.Event{Kind: replication.EvConnUp, Conn: p.index, Version: level.Version, Features: level.Features, Release: c.release, Resolve: true})
}

func (v *voter) hangUp(p *peer, why string) {
	v.r.log.Info().Uint8("peer_node_id", p.session.id.Node).Str("why", why).Msg("a server is gone")
	p.session.end()
	p.session, p.isUp, p.pingAt = nil, false, 0
	v.r.publish()
}

// lose ends a session that has failed, unless it has been ended already.
func (v *voter) lose(c *session, cause error) {
	p := v.peers[c.id.Node]
	if p == nil || p.session != c {
		return
	}
	wasUp := p.isUp
	v.hangUp(p, cause.Error())
	if !wasUp {
		return
	}
	p.isStarted = false
	ev := replication.Event{Kind: replication.EvConnDown, Conn: p.index, Down: replication.DownNetwork, Cause: state.CauseNetwork, Why: cause.Error()}
	if errors.Is(cause, io.EOF) {
		ev.Down, ev.Cause = replication.DownEOF, state.CausePeerCloses
	}
	v.step(ev)
	v.settle()
}

// receive gives the core the packets that a frame completes, and returns their number, but at least 1.
func (v *voter) receive(c *session, frame link.Channel, body []byte) (packets int, err error) {
	p := v.peers[c.id.Node]
	if !p.isUp {
		return 1, errors.New("it has sent packets before it was welcome")
	}
	err = c.parse(frame, body, func(s wire.Stream, packet *wire.Packet) error {
		packets++
		if !v.core.CanReceive(p.index) {
			return errors.New("it has sent more requests than a node without a disk can get")
		}
		v.step(replication.Event{Kind: replication.EvPacket, Conn: p.index, Stream: s, Packet: packet})
		return nil
	})
	return max(packets, 1), err
}
