package engine

import (
	"encoding/binary"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/transport/wire"
)

// This file opens the region of a write's checksums on all disks while that write waits for our activity log. A peer would
// otherwise begin only when the data arrive, and the write would wait for the peer's label too.

// TopicOpening is the first byte of the one note that engines take themselves. The volume follows in two bytes, and the
// offset in eight. It is only a hint.
const TopicOpening = 6

const openingBytes = 1 + 2 + 8

// prepare tells the peers only of a region that was closed here, because theirs are open for the same writes as ours.
func (e *Engine) prepare(w replication.ComingWrite) {
	if s := e.volume(w.Vol).sums; s == nil || !s.guard.Prepare(w.Sector.Bytes()) {
		return
	}
	note := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16([]byte{TopicOpening}, w.Vol), w.Sector.Bytes())
	for _, c := range e.peers {
		if c.link != nil && e.core.TradesNotes(c.node) {
			c.link.Send(wire.Data, &wire.Packet{Code: wire.PNote, Bytes: note}, nil, 0)
		}
	}
}

func (e *Engine) takeOpening(note []byte) {
	if len(note) < openingBytes {
		return
	}
	for _, v := range e.vols {
		if v.vol == binary.BigEndian.Uint16(note[1:]) && v.sums != nil && !v.sums.isClosed && !v.lost() {
			v.sums.guard.Prepare(binary.BigEndian.Uint64(note[3:]))
		}
	}
}
