package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// A volume that is created during a connection introduces itself as a kernel's would. A kernel that had the volume
// first answers with its state alone, and is asked for its sizes. A kernel that creates it later gets our introduction
// again.
func TestNewVolumeMeetsKernel(t *testing.T) {
	of1 := func(k wire.Packet) wire.Packet {
		k.Volume = 1
		return k
	}
	sizes := of1(wire.Packet{Code: wire.PSizes, Sizes: &wire.Sizes{MaxBioSize: 1 << 20}})
	for _, first := range []bool{false, true} {
		r := newRig(t)
		r.pair()
		r.sent = nil
		r.command(Command{Kind: CmdNewVolume, Vol: 1})
		for i, code := range []wire.Code{wire.PSyncParam89, wire.PSizes, wire.PState} {
			if i >= len(r.sent) || r.sent[i].Packet.Code != code || r.sent[i].Packet.Volume != 1 {
				t.Fatalf("packet %d of %d is no %v of volume 1", i, len(r.sent), code)
			}
		}
		if conn := r.last(wire.PState).State.Conn(); conn != uint8(state.Off) {
			t.Fatalf("introduced with connection state %d", conn)
		}
		said := state.Established
		if !first {
			said = state.Off
			r.data(sizes)
		}
		r.sent = nil
		r.data(of1(peerState(state.Secondary, state.Diskless, uint8(said))))
		k := r.last(wire.PSizes)
		if first {
			r.data(sizes)
			r.ticks()
		}
		if p := r.c.vols[1].peers[0]; p.repl != state.Established || k == nil || k.Volume != 1 || r.last(wire.PState) == nil {
			t.Errorf("kernel first %v: %v, sizes %+v", first, p.repl, k)
		}
	}
}

// A volume is removed when the peer has agreed, or cannot be asked any more. Packets before the peer's last P_STATE,
// which a kernel never sends, do not reach the next volume of that number.
func TestVolumeLeaves(t *testing.T) {
	goodbye := peerState(state.Secondary, state.UpToDate, uint8(state.Off))
	goodbye.Volume = 1
	agrees := func(r *rig) {
		r.control(wire.Packet{Code: wire.PStateChgReply, Volume: 1, RetCode: int32(state.SSSuccess)})
	}
	for name, end := range map[string]func(*rig){
		"urbd":      func(r *rig) { agrees(r); r.data(goodbye) },
		"overtakes": func(r *rig) { r.data(goodbye); agrees(r) },
		"kernel":    agrees,
		"nobody":    func(r *rig) { r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"}) },
	} {
		r := newRig(t)
		r.pair()
		r.command(Command{Kind: CmdNewVolume, Vol: 1})
		r.data(wire.Packet{Code: wire.PSizes, Volume: 1, Sizes: &wire.Sizes{MaxBioSize: 1 << 20}})
		v := peerState(state.Secondary, state.Diskless, uint8(state.Established))
		v.Volume = 1
		r.data(v)
		id := r.command(Command{Kind: CmdDelVolume, Vol: 1})
		ask := r.last(wire.PStateChgReq)
		if r.answers[id] != 0 || ask == nil || ask.Volume != 1 || ask.Mask != wire.StateConn || ask.Value.Conn() != uint8(state.Off) {
			t.Fatalf("%d answers, asked %+v", r.answers[id], ask)
		}
		r.command(Command{Kind: CmdPrimary})
		if r.c.role == state.Primary || r.last(wire.PStateChgReq) != ask {
			t.Fatalf("%s: promoted with a volume that goes", name)
		}
		end(r)
		left := 1
		if name == "kernel" {
			left++
		}
		if r.replies[id] != state.SSSuccess || len(r.c.vols) != left {
			t.Errorf("%s: %v, %d volumes", name, r.replies[id], len(r.c.vols))
		}
		old := r.c.device(1)
		waits := []uint64{r.command(Command{Kind: CmdNewVolume, Vol: 1}), r.command(Command{Kind: CmdPrimary})}
		if name == "kernel" {
			r.data(wire.Packet{Code: wire.PData, Volume: 1, Sector: 8, DataLen: 4096, BlockID: 77, Flags: wire.DPSendWriteAck}) // sent before it agreed
			if r.answers[waits[0]]+r.answers[waits[1]] != 0 || r.c.device(1) != old || r.c.conns[0].state != state.Connected {
				t.Errorf("%s: answers %v, the old volume %v, %v", name, r.answers, r.c.device(1) == old, r.c.conns[0].state)
			}
			r.now += lastStateTimeout
			r.step(Event{Kind: EvTick})
		}
		if d := r.c.device(1); r.replies[waits[0]] != state.SSSuccess || d == nil || d == old {
			t.Errorf("%s: a new volume: %v, %+v", name, r.replies[waits[0]], d)
		}
	}
}

// A write that was in flight when its volume was removed is refused, and counts in its epoch. It does not go to a new
// volume of that number which has not met the peer's.
func TestWriteToGoneVolume(t *testing.T) {
	for _, again := range []bool{false, true} {
		r := newRig(t)
		r.pair()
		if again {
			r.command(Command{Kind: CmdNewVolume, Vol: 1})
			r.vol = 1
			r.attach()
		}
		r.data(wire.Packet{Code: wire.PData, Volume: 1, Sector: 8, DataLen: 4096, BlockID: 77, Seq: 1, Flags: wire.DPSendWriteAck})
		r.data(wire.Packet{Code: wire.PBarrier, Barrier: 5})
		if k, b := r.last(wire.PNegAck), r.last(wire.PBarrierAck); k == nil || k.Volume != 1 || k.BlockID != 77 || k.Size != 4096 || b == nil || b.SetSize != 1 {
			t.Errorf("made again %v: %+v, %+v", again, k, b)
		}
	}
}
