package engine

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/transport/wire"
)

// This file saves wake-ups of the thread for applications that write one block at a time.

// lockstep detects an application that waits for each request before it makes the next. Its write is
// answered only when the disk and all peers have done it, so the thread need not wake for each of these
// completions. If another request does arrive meanwhile, it waits 5 ms at most, and ends the lockstep.
type lockstep struct {
	alone    uint32 // How many requests in a row have found no other request in flight.
	inFlight uint32
	awaits   uint32 // How many acks the write of this turn waits for, besides its disk.
}

// lockstepAfter is how many requests in a row must come alone before we assume a lockstep.
const lockstepAfter = 64

func (l *lockstep) begin() {
	l.inFlight++
	if l.inFlight > 1 {
		l.alone = 0
	} else if l.alone < lockstepAfter {
		l.alone++
	}
}

func (l *lockstep) end() { l.inFlight-- }

// starts counts the acks to wait for if the effects are a single write of such an application.
func (l *lockstep) starts(fx *replication.Effects) {
	l.awaits = 0
	if l.alone < lockstepAfter || len(fx.Disk) != 1 || len(fx.Meta) != 0 || fx.Disk[0].Buf.Kind != replication.BufTag {
		return
	}
	for i := range fx.Send {
		if p := &fx.Send[i].Packet; p.Code == wire.PData && p.Flags&(wire.DPSendWriteAck|wire.DPSendReceiveAck) != 0 {
			l.awaits++
		}
	}
}
