package replication

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// mischief plays a peer that sends anything that the codec accepts, an administrator who gives any command, and disks
// that fail.
type mischief struct {
	*rig
	rng   *rand.Rand
	tags  uint32
	trail []string
}

func (m *mischief) n(k int) int { return m.rng.IntN(k) }

func (m *mischief) note(format string, args ...any) {
	m.trail = append(m.trail, fmt.Sprintf(format, args...))
}

func (m *mischief) sector() unit.Sector { return unit.Sector(m.n(40) * 8 * (1 + m.n(2)*300)) }

func (m *mischief) bytes() uint32 { return []uint32{512, 4096, 4096, 32768, 1 << 20}[m.n(5)] }

func (m *mischief) uuid() uint64 {
	own := m.gen()
	return []uint64{0, 4, rigUUID, rigUUID + 0x100, own.Current, own.Bitmap, own.History[0], m.rng.Uint64()}[m.n(8)]
}

func (m *mischief) word() wire.StateWord {
	w := wire.StateWord(0).WithRole(uint8(1 + m.n(2))).WithPeer(uint8(1 + m.n(2))).WithDisk(uint8(m.n(9))).WithPDsk(uint8(m.n(9)))
	w = w.WithConn([]uint8{8, 10, 10, 10, 11, 12, 13, 14, 15, 16, 17, 18, 20, 21, 22, 23}[m.n(16)])
	return w.WithFlag(wire.StateAftrISP, m.n(8) == 0).WithFlag(wire.StateUserISP, m.n(8) == 0)
}

// answer makes the peer answer one of our packets.
func (m *mischief) answer() (wire.Stream, wire.Packet) {
	if len(m.sent) == 0 {
		return wire.Control, wire.Packet{Code: wire.PPing}
	}
	o := m.sent[max(0, len(m.sent)-1-m.n(30))].Packet
	p := wire.Packet{Sector: o.Sector, BlockID: o.BlockID, Size: max(o.DataLen, o.Size), Seq: o.Seq}
	switch o.Code {
	case wire.PData, wire.PTrim, wire.PZeroes:
		p.Code = []wire.Code{wire.PWriteAck, wire.PWriteAck, wire.PRSWriteAck, wire.PRecvAck, wire.PNegAck, wire.PSuperseded}[m.n(6)]
	case wire.PBarrier:
		p = wire.Packet{Code: wire.PBarrierAck, Barrier: o.Barrier, SetSize: uint32(1 + m.n(3))}
	case wire.PDataRequest:
		p.Code = wire.PNegDReply
		if m.n(3) > 0 {
			p.Code, p.DataLen, p.Size = wire.PDataReply, o.Size, 0
			return wire.Data, p
		}
	case wire.PRSDataRequest:
		p.Code = []wire.Code{wire.PNegRSDReply, wire.PRSCancel, wire.PRSIsInSync, wire.PRSDataReply, wire.PRSDeallocated}[m.n(5)]
		switch p.Code {
		case wire.PRSDataReply:
			p.DataLen, p.Size = o.Size, 0
			return wire.Data, p
		case wire.PRSDeallocated:
			return wire.Data, p
		}
	case wire.PRSDataReply:
		p.Code = []wire.Code{wire.PRSWriteAck, wire.PRSWriteAck, wire.PNegAck}[m.n(3)]
		p.BlockID = wire.IDSyncer
	case wire.PStateChgReq:
		return wire.Control, wire.Packet{Code: wire.PStateChgReply, RetCode: int32(1 - m.n(3)*5)}
	case wire.PConnStChgReq:
		return wire.Control, wire.Packet{Code: wire.PConnStChgReply, RetCode: int32(1 - m.n(2)*7)}
	default:
		return wire.Control, wire.Packet{Code: wire.PPing}
	}
	return wire.Control, p
}

// own makes the peer send a packet of its own.
func (m *mischief) own() (wire.Stream, wire.Packet) {
	p := wire.Packet{Sector: m.sector(), BlockID: m.rng.Uint64() >> 1, Seq: m.rng.Uint32() >> 20}
	switch m.n(16) {
	case 0, 1, 2:
		p.Code, p.DataLen, p.Flags = wire.PData, m.bytes(), []uint32{0, wire.DPSendWriteAck, wire.DPSendReceiveAck, wire.DPSendWriteAck | wire.DPMaySetInSync, wire.DPFUA}[m.n(5)]
	case 3:
		p.Code, p.Size, p.Flags = []wire.Code{wire.PTrim, wire.PZeroes}[m.n(2)], m.bytes(), wire.DPSendWriteAck
	case 4:
		p = wire.Packet{Code: wire.PBarrier, Barrier: m.rng.Uint32()}
	case 5, 6, 7:
		p = wire.Packet{Code: wire.PState, State: m.word()}
	case 8:
		p = wire.Packet{Code: wire.PUUIDs, UUIDs: &wire.UUIDs{Current: m.uuid(), Bitmap: m.uuid(), History: [2]uint64{m.uuid(), m.uuid()},
			DirtyBits: uint64(m.n(3)), Flags: uint64(m.n(64))}}
	case 9:
		p.Code, p.Size = []wire.Code{wire.PDataRequest, wire.PRSDataRequest, wire.PRSThinReq}[m.n(3)], m.bytes()
	case 10:
		p = wire.Packet{Code: wire.PBitmap, Bytes: make([]byte, []int{0, rigBits / 8}[m.n(2)])}
		if len(p.Bytes) > 0 {
			p.Bytes[m.n(len(p.Bytes))] = 1 << m.n(8)
		}
	case 11:
		p = wire.Packet{Code: wire.PSyncUUID, UUID: m.uuid()}
	case 12:
		p = wire.Packet{Code: wire.PStateChgReq, Mask: []wire.StateWord{wire.StateRole, wire.StateConn, wire.StateDisk, wire.StateRole | wire.StateDisk}[m.n(4)], Value: m.word()}
	case 13:
		p = wire.Packet{Code: wire.PConnStChgReq, Mask: wire.StateConn | []wire.StateWord{0, wire.StateDisk, wire.StatePDsk}[m.n(3)], Value: wire.StateWord(0).WithConn(1)}
		if m.n(3) > 0 {
			p = wire.Packet{Code: wire.POutOfSync, Sector: m.sector(), Size: m.bytes()}
		}
	case 14:
		p.Code, p.Size = wire.POutOfSync, m.bytes()
	case 15:
		s := unit.Sector(rigSectors - m.n(3)*8192)
		p = wire.Packet{Code: wire.PSizes, Sizes: &wire.Sizes{DSize: []unit.Sector{0, s, rigSectors}[m.n(3)], USize: []unit.Sector{0, 0, s}[m.n(3)], CSize: s, MaxBioSize: 1 << 20,
			DDSFlags: uint16(m.n(4)), Limits: wire.QueueLimits{LogicalBlockSize: 512}}}
	}
	return wire.Data, p
}

func (m *mischief) command() {
	kinds := []CmdKind{CmdDetach, CmdConnect, CmdConnect, CmdDisconnect, CmdPrimary, CmdSecondary, CmdInvalidate, CmdInvalidatePeer, CmdPauseSync,
		CmdResumeSync, CmdResumeSync, CmdSuspendIO, CmdResumeIO, CmdResumeIO, CmdOutdate, CmdNewCurrentUUID, CmdResize, CmdDelPeer}
	cmd := Command{Kind: kinds[m.n(len(kinds))], Peer: rigPeer, Force: m.n(2) == 0, ClearBitmap: m.n(2) == 0}
	m.note("command %d force %v", cmd.Kind, cmd.Force)
	m.rig.command(cmd)
	if m.c.conns[0] == nil {
		m.rig.command(Command{Kind: CmdNewPeer, Peer: rigPeer, Net: &m.net})
	}
}

// ends completes some of the I/O that is held back.
func (m *mischief) ends() {
	if k := len(m.ios); k > 0 {
		i := m.n(k)
		io := m.ios[i]
		m.ios = append(m.ios[:i], m.ios[i+1:]...)
		errno := int32(0)
		if m.n(60) == 0 {
			errno = errIO
		}
		m.note("I/O %v %d ends: %d", io.Op, io.Sector, errno)
		m.endDisk(io, errno)
		m.step(Event{Kind: EvTick})
	}
	if k := len(m.metas); k > 0 {
		x := m.metas[0]
		m.metas = m.metas[1:]
		m.failMeta = m.n(100) == 0
		m.note("meta I/O ends: %v", m.failMeta)
		m.endMeta(x)
		m.step(Event{Kind: EvTick})
	}
}

func (m *mischief) checkEffects() {
	switch k := m.n(20); {
	case k < 4:
		s, p := m.answer()
		m.note("<- %v sector %d size %d %x", p.Code, p.Sector, max(p.Size, p.DataLen), p.BlockID)
		m.packet(s, p)
	case k < 9:
		s, p := m.own()
		m.note("<- %v sector %d size %d state %+v mask %x value %x", p.Code, p.Sector, max(p.Size, p.DataLen), p.State, p.Mask, p.Value)
		m.packet(s, p)
	case k < 12:
		m.ends()
	case k < 15:
		m.submit()
	case k == 15:
		m.command()
	case k == 16:
		if m.c.vols[0].disk == state.Diskless && len(m.metas) == 0 && len(m.ios) == 0 {
			m.note("attach")
			m.attach()
		}
	case k == 17:
		m.now += int64(m.n(3e9))
		m.note("time")
		m.step(Event{Kind: EvTick})
		if t := m.c.NextTimer(); t != 0 && t <= m.now {
			panic(fmt.Sprintf("the next timer is at %d, now is %d", t, m.now))
		}
	default:
		m.link()
	}
}

func (m *mischief) submit() {
	tag := uint16(0)
	for tag < 32 && m.tags>>tag&1 != 0 {
		tag++
	}
	if tag == 32 || !m.c.Primary() {
		return
	}
	m.tags |= 1 << tag
	op := []Op{OpRead, OpWrite, OpWrite, OpWrite, OpFlush, OpDiscard, OpWriteZeroes}[m.n(7)]
	from, bytes := m.sector(), m.bytes()
	if op == OpFlush {
		from, bytes = 0, 0
	}
	m.note("%v %d %d tag %d", op, from, bytes, tag)
	m.request(op, tag, from, bytes)
}

// link connects or breaks the connection.
func (m *mischief) link() {
	n := m.c.conns[0]
	switch {
	case n.state == state.Connecting && n.running:
		m.note("up")
		m.up(wire.UUIDs{Current: m.uuid(), Bitmap: m.uuid()}, rigSectors, wire.Packet{Code: wire.PState, State: m.word()})
	case !n.session.HasEnded() && m.n(12) == 0:
		m.note("down")
		m.step(Event{Kind: EvConnDown, Down: Down(m.n(4)), Why: "broke"})
	}
}

// settle answers what was completed.
func (m *mischief) settle() {
	for _, x := range m.done {
		if m.tags>>x.Tag&1 == 0 {
			panic(fmt.Sprintf("tag %d was answered twice", x.Tag))
		}
		m.tags &^= 1 << x.Tag
	}
	m.done = m.done[:0]
	for id, k := range m.answers {
		if k != 1 {
			panic(fmt.Sprintf("command %d was answered %d times", id, k))
		}
	}
}

// dump prints the state of a core that is stuck.
func (m *mischief) dump() string {
	c, s := m.c, m.c.DumpState()
	s += fmt.Sprintf("role %v susp %d demoting %v frozen %d disk %v\n", c.role, c.susp, c.demoting, m.d().frozen, m.d().disk)
	c.tl.walk(func(r *Request) bool {
		s += fmt.Sprintf("%v %d tag %d local %x net %x epoch %d done %v hold %v frozen %v\n", r.op, r.sector, r.tag, r.local, r.net[0], r.epoch, r.done, r.hold, r.frozen)
		return true
	})
	return s
}

// Whatever the peer sends, the core does not panic, answers each request once, and becomes idle.
func TestMischief(t *testing.T) {
	for seed := range uint64(200) {
		if !t.Run(fmt.Sprint(seed), func(t *testing.T) { runMischief(t, seed) }) {
			return
		}
	}
}

func runMischief(t *testing.T, seed uint64) {
	m := &mischief{rig: newRig(t), rng: rand.New(rand.NewPCG(seed, 1))}
	defer func() {
		if r := recover(); r != nil {
			for _, line := range m.trail[max(0, len(m.trail)-25):] {
				t.Log(line)
			}
			t.Fatalf("%v\n%s", r, debug.Stack())
		}
	}()
	m.volatile = m.n(2) == 0
	m.net.Protocol = Protocol(1 + m.n(3))
	m.disk.OnIOError = OnIOError(m.n(3))
	m.holdDisk = func(DiskIO) bool { return m.n(3) > 0 }
	m.start(ResOpts{OnNoData: OnNoData(m.n(2))})
	m.attach()
	m.rig.command(Command{Kind: CmdConnect, Peer: rigPeer})
	m.up(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	if m.n(3) > 0 {
		m.promote()
	}
	for range 1500 {
		m.holdMeta = m.n(2) == 0 || len(m.metas) > 0
		m.checkEffects()
		m.settle()
	}
	m.end()
}

// end completes everything without the peer, and checks that nothing has leaked.
func (m *mischief) end() {
	m.note("end")
	m.failMeta = false
	m.rig.command(Command{Kind: CmdResOpts, Res: &ResOpts{}})
	m.rig.command(Command{Kind: CmdDisconnect, Peer: rigPeer, Force: true})
	m.release()
	m.rig.command(Command{Kind: CmdResumeIO})
	m.settle()
	if m.tags != 0 {
		panic(fmt.Sprintf("tags %x were never answered\n%s", m.tags, m.dump()))
	}
	if err := m.c.CheckIdle(); err != nil {
		panic(fmt.Sprintf("%v\n%s", err, m.dump()))
	}
	if len(m.bufs) != 0 {
		panic(fmt.Sprintf("buffers that never came back: %v", m.bufs))
	}
	for id := uint64(1); id <= m.nextID; id++ {
		if m.answers[id] != 1 {
			panic(fmt.Sprintf("command %d, of kind %d, was answered %d times\n%s", id, m.kinds[id], m.answers[id], m.dump()))
		}
	}
}
