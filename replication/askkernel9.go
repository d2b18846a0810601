package replication

import (
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file is what we want of kernel nodes in a cluster. What they want is in kernel9.go.

// awaitsKernel tells whether a kernel is about to synchronise us.
func (d *Device) awaitsKernel() bool {
	for p := range d.members() {
		if w := p.words(); w.course == courseTake && !w.stale && w.claim > state.Outdated && (d.leaders() == 0 || p.leads() || d.directLeader() == nil) {
			return true
		}
	}
	return false
}

// askKernel has a kernel compare that has not offered what we lack.
func (p *PeerDevice) askKernel() {
	if w := p.words(); !p.conn.ours() && w.course != courseTake {
		w.course, w.stale = courseTake, false
		p.sendState()
		p.sendUUIDs(uuid.Flags(wire.UUIDFlagResync | wire.UUIDFlagDisklessPrimary))
	}
}

// forceKernels follows a forced promotion, at which they compare.
func (d *Device) forceKernels() {
	for p := range d.members() {
		if w := p.words(); !p.conn.ours() && w.claim >= state.Inconsistent {
			w.course = courseGive
			p.sendUUIDs(flagIf(w.claim > state.Inconsistent || d.c.role != state.Primary, uuid.Flags(wire.UUIDFlagResync)))
			p.sendState()
		}
	}
}

// pingKernels asks them whether they are there.
func (d *Device) pingKernels() {
	for p := range d.members() {
		if w := p.words(); !p.conn.ours() {
			w.pinged = true
			p.conn.afterPing(func() {
				w.pinged = false
				d.c.unsettle()
			})
		}
	}
}
