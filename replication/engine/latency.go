package engine

import (
	"context"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/latency"
	"github.com/urbd/urbd/transport/wire"
)

// This file measures how long requests and the peers' acknowledgements take.

// VolumeLatency is how long the requests of a volume took since the engine started.
type VolumeLatency struct {
	Vol                    uint16
	Reads, Writes, Flushes latency.Times // The requests of applications. Writes includes discards.
	Peers                  []PeerLatency
}

// PeerLatency is how long a peer took to acknowledge writes, from when they were sent.
// Protocol A has no such acknowledgements.
type PeerLatency struct {
	Node uint8
	Acks latency.Times
}

// Latencies returns the latencies of all volumes. As long as nobody calls it, the thread pays only for the
// counting.
func (e *Engine) Latencies(ctx context.Context) ([]VolumeLatency, error) {
	return call(ctx, e, func(reply chan<- []VolumeLatency) {
		var all []VolumeLatency
		for _, v := range e.vols {
			l := VolumeLatency{Vol: v.vol, Reads: v.times.reads, Writes: v.times.writes, Flushes: v.times.flushes}
			for _, c := range e.peers {
				if t := v.times.acks[c.idx]; t != nil && c.node == t.node {
					l.Peers = append(l.Peers, PeerLatency{c.node, t.Times})
				}
			}
			all = append(all, l)
		}
		reply <- all
	})
}

// times holds the measurements of one volume.
type times struct {
	begun                  []begun // by tag
	reads, writes, flushes latency.Times
	acks                   [replication.MaxPeers]*ackTimes // by connection
	disk                   slowness
}

// begun describes a request in flight. at is 0 if the request is not measured.
type begun struct {
	at int64
	op replication.Op
}

type ackTimes struct {
	node uint8
	latency.Times
}

// begin notes when a request came.
func (t *times) begin(r *Request, now int64) {
	for int(r.Tag) >= len(t.begun) { // The tag is used for the first time.
		t.begun = append(t.begun, begun{})
	}
	t.begun[r.Tag] = begun{now, r.Op}
}

// end counts a request that is answered.
func (t *times) end(tag uint16, now int64) {
	if int(tag) >= len(t.begun) || t.begun[tag].at == 0 {
		return
	}
	b := &t.begun[tag]
	switch b.op {
	case replication.OpRead:
		t.reads.Add(now - b.at)
	case replication.OpFlush:
		t.flushes.Add(now - b.at)
	default:
		t.writes.Add(now - b.at)
	}
	b.at = 0
}

// sent holds the times at which unacknowledged writes were sent, indexed by the low bits of their block ids.
// If a write takes the entry of another one, that other write is not measured.
type sent [256]struct {
	block uint64
	at    int64
}

// observeSent records when a write is sent.
func (c *conn) observeSent(p *wire.Packet) {
	switch p.Code {
	case wire.PData, wire.PTrim, wire.PZeroes:
		if c.sent == nil {
			c.sent = new(sent)
		}
		s := &c.sent[p.BlockID%uint64(len(c.sent))]
		s.block, s.at = p.BlockID, c.e.now
	}
}

// observeReceived measures the latency of a write's acknowledgement, and records what the peer reports about itself.
func (c *conn) observeReceived(p *wire.Packet) {
	switch p.Code {
	case wire.PRecvAck, wire.PWriteAck, wire.PRSWriteAck, wire.PWriteAckInSync:
	case wire.PProtocol, wire.PSizes, wire.PState, wire.PUUIDs, wire.PUUIDs110, wire.PAbsence:
		c.notePeerInfo(p)
		return
	default:
		return
	}
	if c.sent == nil {
		return
	}
	s := &c.sent[p.BlockID%uint64(len(c.sent))]
	if s.at == 0 || s.block != p.BlockID {
		return // The ack belongs to a resync, or to a write whose entry was taken.
	}
	for _, v := range c.e.vols {
		if v.vol == p.Volume {
			t := v.times.acks[c.idx]
			if t == nil || t.node != c.node {
				t = &ackTimes{node: c.node}
				v.times.acks[c.idx] = t
			}
			t.Add(c.e.now - s.at)
		}
	}
	if c.e.now-s.at >= slowAfter {
		c.noteSlowAnswer(s.at)
	}
	s.at = 0
}
