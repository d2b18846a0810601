package replication

import "github.com/urbd/urbd/transport/wire"

// This file is the epochs of our writes. Those that we receive are in peerepoch.go.

// startEpoch closes the current epoch if it has writes, and has the peers report
// it soon. Mirrors start_new_tl_epoch.
func (c *Core) startEpoch() {
	c.epoch.urgent = true
	c.nextEpoch()
}

// nextEpoch closes the current epoch if it has writes: nobody waits for its end.
func (c *Core) nextEpoch() {
	if c.epoch.writes == 0 {
		return
	}
	c.epoch.writes, c.epoch.until = 0, 0
	c.epoch.number++
}

// countInEpoch gives a write its epoch.
func (c *Core) countInEpoch(r *Request) {
	r.epoch = c.epoch.number
	c.tag9(r)
	c.owe9(r)
	if c.epoch.writes++; c.epoch.writes == 1 && !c.epochPerAnswer() {
		c.epoch.began, c.epoch.until, c.epoch.unfolded = c.now, c.now+epochLife, 0
	}
	limit := uint32(requestsKept / 2)
	for _, n := range c.connections() {
		if n != nil {
			limit = min(limit, max(n.net.MaxEpochSize, 1))
		}
	}
	if c.epoch.writes >= limit {
		c.startEpoch()
	}
}

// enter makes number the epoch of what is sent next: the one before is closed
// by a barrier if it had writes (re_init_if_first_write, maybe_send_barrier).
func (n *Connection) enter(number uint32, write bool) {
	e := &n.out
	if !e.seenWrite {
		if !write {
			return
		}
		*e = sendEpoch{seenWrite: true, number: number}
	} else if e.number != number {
		n.barrier()
		e.number = number
	}
	if write {
		e.writes++
	}
}

// barrier closes the epoch that was being sent.
func (n *Connection) barrier() {
	n.out.until = 0
	if n.out.writes == 0 {
		return
	}
	n.out.writes = 0
	p := n.send(wire.Data)
	p.Packet = wire.Packet{Code: wire.PBarrier, Barrier: swap32(n.out.number)}
}

// swap32 is the byte order in which the kernel's little-endian machines write
// the number of a barrier, which is opaque to the peer.
func swap32(v uint32) uint32 {
	return v>>24 | v>>8&0xff00 | v<<8&0xff0000 | v<<24
}
