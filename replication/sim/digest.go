package sim

import (
	"encoding/binary"

	"github.com/urbd/urbd/replication"
)

// digest is a checksum of the effects that the cores asked for, in order. Two lives with the same digest count as the
// same life, so a change that must not alter behaviour has to keep the digest.
type digest uint64

// add mixes words into the digest. It applies FNV-1a to whole words, and folds the high bits into the low bits.
func (d *digest) add(words ...uint64) {
	for _, w := range words {
		*d = (*d ^ digest(w)) * 0x100000001b3
		*d ^= *d >> 32
	}
}

func (d *digest) effects(now int64, node uint8, fx *replication.Effects) {
	for i := range fx.Meta {
		m := &fx.Meta[i]
		d.add(1, uint64(now), uint64(node), uint64(m.Vol), m.Off, uint64(len(m.Mem)))
		for mem := m.Mem; len(mem) >= 8; mem = mem[8:] {
			d.add(binary.NativeEndian.Uint64(mem))
		}
	}
	for i := range fx.Disk {
		io := &fx.Disk[i]
		d.add(2, uint64(now), uint64(node), uint64(io.Vol), uint64(io.Op), uint64(io.Sector), uint64(io.Bytes))
	}
	for i := range fx.Send {
		p := &fx.Send[i].Packet
		d.add(3, uint64(now), uint64(node), uint64(p.Code), uint64(p.Volume), uint64(p.Sector), uint64(p.Size),
			uint64(p.Seq), uint64(p.Flags), uint64(p.Barrier), uint64(p.SetSize), p.UUID)
	}
	for i := range fx.Complete {
		c := &fx.Complete[i]
		d.add(4, uint64(now), uint64(node), uint64(c.Vol), uint64(c.Tag), uint64(c.Errno))
	}
	for i := range fx.Trace {
		t := &fx.Trace[i]
		if repeatsPeer(t) {
			continue
		}
		d.add(5, uint64(now), uint64(node), uint64(t.Kind), uint64(t.Vol+1), uint64(t.Conn+1), uint64(t.From), uint64(t.To))
	}
	for i := range fx.Reply {
		d.add(6, uint64(now), uint64(node), uint64(fx.Reply[i].Code))
	}
}
