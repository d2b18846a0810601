package engine

import (
	"encoding/binary"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/transport/wire"
)

// This file hides the latency of opening a checksum region. Before the first write to a region of 256 MiB, a disk with
// stored checksums has to record on disk that the region is open, which means that its checksums may be stale. The
// Primary does that while the write waits for the activity log, and sends its peers a note so that they do it too. A
// peer would otherwise open the region only when the data arrive, and the write would have to wait for that.

// TopicOpening is the first byte of the only note that engines handle themselves. The volume follows in two bytes, and
// the offset in eight. The note is only an optimisation, and may be lost.
const TopicOpening = 6

const openingBytes = 1 + 2 + 8

// prepare opens the region of a coming write. It notifies the peers only if the region was closed here, because the
// same writes open the regions on all disks.
func (e *Engine) prepare(w replication.ComingWrite) {
	if s := e.volume(w.Vol).checksums; s == nil || !s.guard.Prepare(w.Sector.Bytes()) {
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
		if v.vol == binary.BigEndian.Uint16(note[1:]) && v.checksums != nil && !v.checksums.isClosed && !v.lost() {
			v.checksums.guard.Prepare(binary.BigEndian.Uint64(note[3:]))
		}
	}
}
