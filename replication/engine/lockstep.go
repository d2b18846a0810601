package engine

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/transport/wire"
)

// lockstep finds applications that wait for each request before they make the next. Their write is
// answered when the disk and all peers have done it: the thread need not wake for each of those.
// A request that comes meanwhile all the same waits for 5 ms at most, and ends the lockstep.
type lockstep struct {
	alone  uint32 // requests in a row that found no other in our hands
	owned  uint32
	awaits uint32 // acks that the write of this turn waits for, beside its disk
}

// lockstepAfter is how many requests show it.
const lockstepAfter = 64

func (l *lockstep) begin() {
	if l.owned++; l.owned > 1 {
		l.alone = 0
	} else if l.alone < lockstepAfter {
		l.alone++
	}
}

func (l *lockstep) end() { l.owned-- }

// starts looks whether effects are such a write, and nothing else.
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
