package replication

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

const (
	rigUUID    = 0x1111111111111110
	rigBits    = 16384 // bits of the volume, 64 MiB
	rigPeer    = 1
	rigSectors = rigBits * unit.SectorsPerBit
)

// rig is one core with a shell that the test controls. The test plays the peer, and may hold back the completions of
// I/O.
type rig struct {
	t        *testing.T
	c        *Core
	now      int64
	net      NetConf
	disk     DiskConf
	volatile bool
	flushAll bool // a flush waits for the peers
	super    func(*md.Superblock)

	holdDisk   func(DiskIO) bool // nil: none
	holdMeta   bool
	holdSent   bool
	holdBefore bool // handlers before a resync
	failMeta   bool
	mute       bool     // pings are not answered
	sum        []byte   // the digest of everything that is read
	zero       bool     // all that is read is zero
	ios        []DiskIO // kept back
	metas      []MetaIO
	unsent     []IOID
	todo       []Event

	sent          []Outbound
	handlers      []Handler
	done          []Completion
	accessQueries []AccessQuery
	replies       map[uint64]state.RV
	answers       map[uint64]int
	bufs          map[BufID]string // what was handed to the core, and for what
	nextBuf       BufID
	nextID        uint64
	vol           int       // to attach
	peers         int       // how many, if not one
	on            ConnIndex // the peer that speaks
	kinds         map[uint64]CmdKind

	metaApart bool           // The meta data of the next attach are on a device of their own.
	bm        *bitmap.Bitmap // The bitmap of the last attach.
	logged    uint32         // The number of the last transaction that was written.
}

const pageSize = 4096

// storedFlags returns the flags of the superblock on disk.
func (r *rig) storedFlags() md.Flags {
	flags, _, _ := r.d().store.LastStored()
	return flags
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, net: DefaultNetConf(), disk: DefaultDiskConf(), replies: map[uint64]state.RV{}, answers: map[uint64]int{}, kinds: map[uint64]CmdKind{}, bufs: map[BufID]string{}, now: 1e9}
	r.disk.ALExtents = 7
	return r
}

// start makes the core with a volume, its disk and the peer.
func (r *rig) start(opts ResOpts) {
	r.c = New(Config{Name: "r0", NodeID: 0, Seed: 7, Options: opts, Depth: 32, LocalFlush: !r.flushAll})
	r.command(Command{Kind: CmdNewVolume})
	for i := range max(r.peers, 1) {
		r.command(Command{Kind: CmdNewPeer, Peer: uint8(rigPeer + i), Net: &r.net})
	}
}

func (r *rig) attach() uint64 {
	slots := max(r.peers, 1)
	shape := md.DefaultShape(md.Internal, rigSectors*512+1<<20, uint32(slots))
	sb, err := md.New(md.V09, shape)
	if err != nil {
		r.t.Fatal(err)
	}
	l, _ := shape.Layout()
	sb.CurrentUUID, sb.EffectiveSize = rigUUID, rigSectors
	sb.Flags |= md.Consistent | md.WasUpToDate
	for i := range slots {
		sb.Peers[rigPeer+i].BitmapIndex = int32(i)
	}
	if r.super != nil {
		r.super(&sb)
	}
	if r.metaApart {
		l.Superblock, l.AL = 0, pageSize
	}
	r.bm = bitmap.New(rigBits, slots, nil)
	return r.command(Command{Kind: CmdAttach, Vol: r.vol, Attach: &Attach{Super: sb, Layout: l, Bitmap: r.bm,
		Limits: QueueLimits{LogicalBlock: 512, MaxBIO: 1 << 20, Discard: true, VolatileCache: r.volatile}, Conf: r.disk,
		Pages: make([]byte, MetaPages*pageSize), MaxSize: rigSectors}})
}

func (r *rig) command(cmd Command) uint64 {
	r.nextID++
	cmd.ID = r.nextID
	r.kinds[cmd.ID] = cmd.Kind
	r.step(Event{Kind: EvCommand, Cmd: &cmd})
	return cmd.ID
}

// step gives an event to the core and carries out its effects.
func (r *rig) step(ev Event) {
	r.todo = append(r.todo, ev)
	for len(r.todo) > 0 {
		ev := r.todo[0]
		r.todo = r.todo[1:]
		ev.Now = r.now
		r.c.Step(&ev)
		r.carryOut(r.c.Ready())
	}
}

func (r *rig) carryOut(fx *Effects) {
	for _, m := range fx.Meta {
		if l := r.c.device(m.Vol).store.Layout(); m.Off >= l.AL && m.Off < l.AL+l.ALBytes {
			r.logged = binary.BigEndian.Uint32(m.Mem[4:])
		}
		if r.holdMeta {
			r.metas = append(r.metas, m)
			continue
		}
		r.endMeta(m)
	}
	for _, io := range fx.Disk {
		if r.holdDisk != nil && r.holdDisk(io) {
			r.ios = append(r.ios, io)
			continue
		}
		r.endDisk(io, 0)
	}
	for _, o := range fx.Send {
		r.sent = append(r.sent, o)
		if o.Packet.Code == wire.PPing && !r.mute {
			r.todo = append(r.todo, Event{Kind: EvPacket, Conn: o.Conn, Stream: wire.Control, Packet: &wire.Packet{Code: wire.PPingAck}})
		}
		if o.ID != 0 && r.holdSent {
			r.unsent = append(r.unsent, o.ID)
		} else if o.ID != 0 {
			r.todo = append(r.todo, Event{Kind: EvSent, Conn: o.Conn, ID: o.ID})
		}
	}
	r.done = append(r.done, fx.Complete...)
	r.accessQueries = append(r.accessQueries, fx.AccessQuery...)
	r.handlers = append(r.handlers, fx.Handler...)
	for _, h := range fx.Handler {
		if strings.HasPrefix(h.Name, "before-resync") && !r.holdBefore {
			r.todo = append(r.todo, Event{Kind: EvHandlerDone, ID: h.ID})
		}
	}
	for _, id := range fx.Free {
		if r.bufs[id] == "" {
			r.t.Fatalf("buffer %d was freed twice", id)
		}
		delete(r.bufs, id)
	}
	for _, x := range fx.Reply {
		r.replies[x.ID] = x.Code
		r.answers[x.ID]++
	}
	for _, op := range fx.Conn {
		if op.Op != ConnStart {
			r.todo = append(r.todo, Event{Kind: EvConnDown, Conn: op.Conn, Down: DownDropped, Why: op.Why})
		}
	}
}

func (r *rig) endMeta(m MetaIO) {
	ev := Event{Kind: EvMetaDone, ID: m.ID}
	if r.failMeta {
		ev.Errno = errIO
	}
	r.todo = append(r.todo, ev)
}

func (r *rig) endDisk(io DiskIO, errno int32) {
	ev := Event{Kind: EvDiskDone, ID: io.ID, Errno: errno}
	if io.DigestAlg != "" {
		ev.Digest = r.sum
	}
	ev.Zero = io.Zero && r.zero
	if io.Buf.Kind == BufAlloc {
		ev.Buf = r.buf(fmt.Sprintf("I/O %x errno %d", io.ID, errno))
	}
	r.todo = append(r.todo, ev)
}

// failDisk has the first I/O that was held fail, and the rest succeed.
func (r *rig) failDisk() {
	r.endDisk(r.ios[0], errIO)
	r.ios = r.ios[1:]
	r.release()
}

func (r *rig) buf(what string) BufID {
	r.nextBuf++
	r.bufs[r.nextBuf] = what
	return r.nextBuf
}

// release completes the I/O that was held back, and holds back no more.
func (r *rig) release() {
	r.holdDisk, r.holdMeta, r.holdSent = nil, false, false
	for _, io := range r.ios {
		r.endDisk(io, 0)
	}
	for _, m := range r.metas {
		r.endMeta(m)
	}
	for _, id := range r.unsent {
		r.todo = append(r.todo, Event{Kind: EvSent, ID: id})
	}
	r.ios, r.metas, r.unsent = nil, nil, nil
	r.step(Event{Kind: EvTick})
}

func (r *rig) data(p wire.Packet)    { r.packet(wire.Data, p) }
func (r *rig) control(p wire.Packet) { r.packet(wire.Control, p) }

func (r *rig) packet(s wire.Stream, p wire.Packet) {
	ev := Event{Kind: EvPacket, Conn: r.on, Stream: s, Packet: &p}
	if p.DataLen > 0 {
		ev.Buf = r.buf(p.Code.String())
	}
	r.step(ev)
}

// peerState is what the peer says in P_STATE, disks in our numbers.
func peerState(role state.Role, disk state.Disk, conn uint8) wire.Packet {
	return wire.Packet{Code: wire.PState, State: wire.StateWord(0).WithRole(uint8(role)).WithDisk(disk.To84()).WithConn(conn).
		WithPeer(uint8(state.Secondary)).WithPDsk(state.UpToDate.To84())}
}

// connect brings the connection up as far as the peer's P_STATE. disk is 0
// sectors for a peer without one.
func (r *rig) connect(u wire.UUIDs, size unit.Sector, st wire.Packet) {
	r.command(Command{Kind: CmdConnect, Peer: rigPeer + uint8(r.on)})
	r.up(u, size, st)
}

func (r *rig) up(u wire.UUIDs, size unit.Sector, st wire.Packet) {
	version := uint32(101)
	if r.peers > 1 {
		version = 110 // the first that has more than one
	}
	r.step(Event{Kind: EvConnUp, Conn: r.on, Version: version, Features: wire.Features84})
	two := uint32(0)
	if r.net.TwoPrimaries {
		two = 1
	}
	r.data(wire.Packet{Code: wire.PProtocol, Protocol: &wire.Protocol{Protocol: uint32(r.net.Protocol), TwoPrimaries: two,
		AfterSB0P: mirrored(r.net.AfterSB0P), AfterSB1P: mirrored(r.net.AfterSB1P), AfterSB2P: mirrored(r.net.AfterSB2P)}})
	r.data(wire.Packet{Code: wire.PSyncParam89, SyncParam: &wire.SyncParam{ResyncRate: 250, VerifyAlg: r.net.VerifyAlg, CSumsAlg: r.net.CsumsAlg}})
	r.data(wire.Packet{Code: wire.PSizes, Sizes: &wire.Sizes{DSize: size, CSize: rigSectors, MaxBioSize: 1 << 20,
		Limits: wire.QueueLimits{LogicalBlockSize: 512, PhysicalBlockSize: 512}}})
	if u != (wire.UUIDs{}) {
		r.data(wire.Packet{Code: wire.PUUIDs, UUIDs: &u})
	}
	r.data(st)
}

// gen is our generations toward the peer.
func (r *rig) gen() uuid.Gen { return r.d().gens.Toward(rigPeer) }

func (r *rig) d() *Device     { return r.c.vols[0] }
func (r *rig) p() *PeerDevice { return r.d().peers[0] }
func (r *rig) n() *Connection { return r.c.conns[0] }

// pair makes us Primary, with an established connection to a peer that has the same data.
func (r *rig) pair() {
	r.start(ResOpts{})
	r.attach()
	r.connect(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	if r.p().repl != state.Established || r.d().disk != state.UpToDate || r.p().disk != state.UpToDate {
		r.t.Fatalf("not in sync: %v %v %v", r.p().repl, r.d().disk, r.p().disk)
	}
}

func (r *rig) promote() {
	id := r.command(Command{Kind: CmdPrimary})
	r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(state.SSSuccess)})
	if r.replies[id] != state.SSSuccess {
		r.t.Fatalf("primary: %v", r.replies[id])
	}
}

func (r *rig) request(op Op, tag uint16, sector unit.Sector, bytes uint32) {
	r.step(Event{Kind: EvRequest, Tag: tag, Op: op, Sector: sector, Bytes: bytes})
}

// last returns the youngest packet of a kind.
func (r *rig) last(code wire.Code) *wire.Packet {
	for i := len(r.sent) - 1; i >= 0; i-- {
		if r.sent[i].Packet.Code == code {
			return &r.sent[i].Packet
		}
	}
	return nil
}

func (r *rig) completed(tag uint16) bool {
	for _, c := range r.done {
		if c.Tag == tag {
			return true
		}
	}
	return false
}

// find returns the i-th packet of a kind.
func (r *rig) find(code wire.Code, i int) *wire.Packet {
	for k := range r.sent {
		if r.sent[k].Packet.Code == code {
			if i == 0 {
				return &r.sent[k].Packet
			}
			i--
		}
	}
	return nil
}

// target makes us SyncTarget with the first bits dirty.
func (r *rig) target(bits unit.Bit) {
	r.toTarget(bits)
	if r.p().repl != state.SyncTarget {
		r.t.Fatalf("no target: %v, %v %q", r.p().repl, r.n().state, r.n().wantWhy)
	}
}

// toTarget does what the peer has to do for that.
func (r *rig) toTarget(bits unit.Bit) {
	r.start(ResOpts{})
	r.attach()
	r.step(Event{Kind: EvTick})
	r.bm.Set(0, 0, bits)
	r.connect(wire.UUIDs{Current: rigUUID + 0x100, Bitmap: rigUUID}, rigSectors, peerState(state.Primary, state.UpToDate, 8))
	if r.p().repl != state.WFBitMapT {
		r.t.Fatalf("no target: %v, %v %q", r.p().repl, r.n().state, r.n().wantWhy)
	}
	r.bitmap()
	r.data(wire.Packet{Code: wire.PSyncUUID, UUID: 0x2222222222222220})
}

// source makes us SyncSource, Secondary, with the first bits dirty.
func (r *rig) source(bits unit.Bit) {
	r.toSource(bits)
	if r.p().repl != state.SyncSource {
		r.t.Fatalf("no source: %v, %v %q", r.p().repl, r.n().state, r.n().wantWhy)
	}
}

// toSource does what the peer has to do for that.
func (r *rig) toSource(bits unit.Bit) {
	r.start(ResOpts{})
	r.super = func(sb *md.Superblock) { sb.CurrentUUID = rigUUID + 0x100; sb.Peers[rigPeer].BitmapUUID = rigUUID }
	r.attach()
	r.bm.Set(0, 0, bits)
	r.connect(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	if r.p().repl != state.WFBitMapS {
		r.t.Fatalf("no source: %v, %v %q", r.p().repl, r.n().state, r.n().wantWhy)
	}
	r.bitmap()
}

// bitmap sends a bitmap without a dirty bit.
func (r *rig) bitmap() {
	r.data(wire.Packet{Code: wire.PBitmap, Bytes: make([]byte, rigBits/8)})
	if p := r.p(); p.repl == state.WFBitMapT || p.repl == state.WFBitMapS {
		r.data(wire.Packet{Code: wire.PBitmap})
	}
}

// promoteAll is promote where the peer is asked for each volume.
func (r *rig) promoteAll() {
	id := r.command(Command{Kind: CmdPrimary})
	for range r.c.vols {
		r.control(wire.Packet{Code: wire.PStateChgReply, RetCode: int32(state.SSSuccess)})
	}
	if r.replies[id] != state.SSSuccess {
		r.t.Fatalf("primary: %v", r.replies[id])
	}
}

// mirrored is a policy as the peer has it.
func mirrored(policy uint32) uint32 { return uint32(uuid.Policy(policy).Mirror()) }
