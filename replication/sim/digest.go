package sim

import (
	"encoding/binary"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/compare"
)

// digest is a checksum of the effects that the cores asked for, in order. Two runs with the same digest count as the
// same run, so a change that must not alter behaviour has to keep the digest.
//
// It covers every effect, and the bytes of every packet. It leaves out the texts for people, the causes of changes,
// and the values of IOIDs, which mean nothing outside the core.
type digest uint64

// add mixes words into the digest. It applies FNV-1a to whole words, and folds the high bits into the low bits.
func (d *digest) add(words ...uint64) {
	for _, w := range words {
		*d = (*d ^ digest(w)) * 0x100000001b3
		*d ^= *d >> 32
	}
}

func (d *digest) bytes(b []byte) {
	d.add(uint64(len(b)))
	for ; len(b) >= 8; b = b[8:] {
		d.add(binary.LittleEndian.Uint64(b))
	}
	for _, c := range b {
		d.add(uint64(c))
	}
}

func (d *digest) name(s string) {
	d.add(uint64(len(s)))
	for i := range len(s) {
		d.add(uint64(s[i]))
	}
}

// flags packs booleans into one word.
func flags(all ...bool) (word uint64) {
	for i, isSet := range all {
		if isSet {
			word |= 1 << i
		}
	}
	return word
}

func bufWord(b replication.BufRef) uint64 {
	return uint64(b.Kind)<<48 | uint64(b.Vol)<<32 | uint64(b.Index)
}

func (d *digest) seen(r *compare.Result) {
	d.add(uint64(r.Outcome), uint64(r.Disks), uint64(r.Block), uint64(r.Buf), flags(r.IsOnlyPrimary, r.HasOtherPrimary))
	for _, c := range r.Copies {
		d.add(uint64(c.Node), flags(c.IsUnreadable, c.IsHole)|uint64(c.Check)<<8)
		d.bytes(c.Digest[:])
	}
}

// effects adds what a core has asked for. Node.send adds the bytes of each packet, because they depend on the level of
// its connection.
func (d *digest) effects(now int64, node uint8, fx *replication.Effects) {
	begin := func(kind uint64) { d.add(kind, uint64(now), uint64(node)) }
	for i := range fx.Meta {
		m := &fx.Meta[i]
		begin(1)
		d.add(uint64(m.Vol), m.Off, flags(m.Durable, m.ID != 0, m.NoFlush))
		d.bytes(m.Mem)
	}
	for i := range fx.Disk {
		io := &fx.Disk[i]
		begin(2)
		d.add(uint64(io.Vol), uint64(io.Op), uint64(io.Sector), uint64(io.Bytes), bufWord(io.Buf),
			flags(io.FUA, io.MayUnmap, io.Zero, io.MapOnly, io.Clear, io.ID != 0)|uint64(io.Reading)<<8)
		d.name(io.DigestAlg)
		if io.CrashDirty != 0 {
			d.add(io.CrashDirty)
		}
	}
	for i := range fx.Send {
		o := &fx.Send[i]
		begin(3)
		d.add(uint64(o.Conn), uint64(o.Stream), uint64(o.Packet.Code), bufWord(o.Buf), uint64(o.At), flags(o.Idle, o.ID != 0))
	}
	for _, c := range fx.Complete {
		begin(4)
		d.add(uint64(c.Vol), uint64(c.Tag), uint64(c.Errno), bufWord(c.Buf))
	}
	for i := range fx.Trace {
		t := &fx.Trace[i]
		begin(5)
		d.add(uint64(t.Kind), uint64(t.Vol), uint64(t.Conn), uint64(t.From), uint64(t.To))
	}
	for _, r := range fx.Reply {
		begin(6)
		d.add(r.ID, uint64(r.Code))
		if r.Comparison != nil {
			d.seen(r.Comparison)
		}
	}
	for _, id := range fx.Free {
		begin(7)
		d.add(uint64(id))
	}
	for _, op := range fx.Conn {
		begin(8)
		d.add(uint64(op.Op), uint64(op.Conn))
	}
	for _, h := range fx.Handler {
		begin(9)
		d.add(uint64(h.Vol), uint64(h.Conn), uint64(h.State), flags(h.ID != 0))
		d.name(h.Name)
	}
	for _, r := range fx.Resize {
		begin(10)
		d.add(uint64(r.Vol), uint64(r.Size), flags(r.TooSmall))
	}
	for _, k := range fx.AccessQuery {
		begin(11)
		d.add(uint64(k.Vol), uint64(k.Peer), flags(k.Write, k.Promotion, k.Disconnect))
	}
	for _, v := range fx.Votes {
		begin(12)
		d.add(uint64(v.Vol)<<1 + uint64(v.Of))
		d.bytes(v.Data)
	}
	for _, c := range fx.Caches {
		begin(13)
		d.add(uint64(c.Vol), flags(c.Trusted))
	}
}
