package replication

import (
	"math/rand/v2"
	"testing"

	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/syncrate"
	"github.com/urbd/urbd/replication/internal/transfer"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// count returns how many packets of a kind went out.
func (r *rig) count(code wire.Code) (n int) {
	for i := range r.sent {
		if r.sent[i].Packet.Code == code {
			n++
		}
	}
	return n
}

// busySource returns a Primary source that has got n resync requests of 128 KiB, the first of them after an
// application's write was answered.
func busySource(t *testing.T, n int) *rig { return busySourceAt(t, n, false) }

// busySourceAt is busySource, whose configuration names a rate if tuned is true.
func busySourceAt(t *testing.T, n int, tuned bool) *rig {
	r := newRig(t)
	r.source(4 * 32)
	if tuned {
		r.tune()
	}
	r.promote()
	r.appWrite(rigSectors - 8)
	for i := range n {
		r.data(wire.Packet{Code: wire.PRSDataRequest, Sector: unit.Sector(i%4) * 256, Size: 128 << 10, BlockID: wire.IDSyncer})
	}
	return r
}

// tune gives the resync that has just begun a rate, which brings DRBD's controller back.
func (r *rig) tune() {
	r.p().conf.ResyncRate++
	r.d().pace.watchUntil = 0
}

// appWrite is a write of 4 KiB that is answered at once.
func (r *rig) appWrite(sector unit.Sector) {
	r.request(OpWrite, 1, sector, 4096)
	k := r.last(wire.PData)
	r.control(wire.Packet{Code: wire.PWriteAck, Sector: k.Sector, Size: 4096, BlockID: k.BlockID})
}

// Active applications limit the resync to the credit that their requests earn.
func TestPaceApplications(t *testing.T) {
	r := busySourceAt(t, 40, true)
	before := r.count(wire.PRSDataReply)
	if before > 4 {
		t.Fatalf("%d replies at once, before anybody else got a turn", before)
	}
	const writes = 400
	for i := range unit.Sector(writes) {
		r.now += 1e6
		r.appWrite(rigSectors - 8 - i%64*8)
	}
	got := (r.count(wire.PRSDataReply) - before) * 256
	if want := writes * (paceBase + 4); got > want+paceMaxCredit || got < want/2 {
		t.Errorf("%d sectors of resync beside %d writes, want about %d", got, writes, want)
	}
}

// Without applications a resync is not throttled. A throttled resync speeds up when they stop.
func TestPaceIdle(t *testing.T) {
	r := busySource(t, 40)
	if r.count(wire.PRSDataReply) == 40 {
		t.Fatal("nothing was kept back")
	}
	for range 2 {
		r.now += syncrate.Tick
		r.step(Event{Kind: EvTick})
	}
	if n := r.count(wire.PRSDataReply); n != 40 {
		t.Errorf("%d replies of 40 after the applications fell silent", n)
	}
}

// Applications that hang don't stop the resync, which gets c-min-rate at least.
func TestPaceMinRate(t *testing.T) {
	r := busySource(t, 40)
	r.request(OpWrite, 2, rigSectors-16, 4096) // is never acknowledged
	before := r.count(wire.PRSDataReply)
	for range 102 {
		r.now += syncrate.Tick
		r.step(Event{Kind: EvTick})
	}
	sectors := (r.count(wire.PRSDataReply) - before) * 256
	if want := 10 * 250 * 2; sectors < want-256 || sectors > want+512 {
		t.Errorf("%d sectors in 10 s, want %d", sectors, want)
	}
}

// Held requests are freed when the connection or the resync ends.
func TestPaceEnds(t *testing.T) {
	r := busySource(t, 40)
	r.step(Event{Kind: EvConnDown, Down: DownNetwork})
	if r.d().pace.held != 0 || r.n().orphans != 0 {
		t.Errorf("%d held, %d orphans after the connection", r.d().pace.held, r.n().orphans)
	}
	r = busySource(t, 40)
	r.c.request("test", func(s *resource.State) { r.p().of(s).Move(state.Established) })
	r.step(Event{Kind: EvTick})
	if r.d().pace.held != 0 {
		t.Errorf("%d held after the resync", r.d().pace.held)
	}
}

// If a link delivers all that is requested, the rate doubles, up to c-max-rate.
func TestResyncFaster(t *testing.T) {
	r := newRig(t)
	r.target(rigBits)
	r.tune()
	p := r.p()
	p.traffic = transfer.Traffic{} // What was asked for before the rate was named does not count.
	asked := []uint64{}
	for range 12 {
		r.now += syncrate.Tick
		p.rs.Arrived(unit.Sector(p.traffic.Asked())) // All of it came and was written.
		p.traffic = transfer.Traffic{}
		r.step(Event{Kind: EvTick})
		asked = append(asked, p.traffic.Asked())
	}
	most := uint64(r.p().conf.CMaxRate) * 2 / 10
	for i, n := range asked[1:] {
		if n < asked[i]*3/2 && asked[i] < most/2 && n < uint64(r.n().net.MaxBuffers)*8 {
			t.Errorf("asked for %v sectors per tick", asked)
			break
		}
		if n > most+256 {
			t.Errorf("asked for %d sectors in a tick, at most %d are allowed", n, most)
		}
	}
}

// thinker is an application that pauses between its writes. A resync shares its link, which takes a while for each
// block, and its writes queue behind those blocks.
type thinker struct {
	*rig
	each    int64   // ns that the link takes for a block
	acks    []int64 // when the target acknowledges the blocks under way
	replies int     // that were seen
	writes  int
	answer  int64 // when the write is answered, 0: none is under way
}

// pass lets the time go to t.
func (x *thinker) pass(t int64) {
	for x.now = t; len(x.acks) > 0 && x.acks[0] <= t; {
		x.acks = x.acks[1:]
		x.control(wire.Packet{Code: wire.PRSWriteAck, Sector: 0, Size: 128 << 10, BlockID: wire.IDSyncer})
		x.data(wire.Packet{Code: wire.PRSDataRequest, Sector: 0, Size: 128 << 10, BlockID: wire.IDSyncer})
	}
	if at := x.c.NextTimer(); at != 0 && at <= t {
		x.step(Event{Kind: EvTick})
	}
	for n := x.count(wire.PRSDataReply); x.replies < n; x.replies++ {
		x.acks = append(x.acks, x.linkFree()+x.each)
	}
}

func (x *thinker) linkFree() int64 {
	if n := len(x.acks); n > 0 {
		return x.acks[n-1]
	}
	return x.now
}

// The resync uses the short pauses of an application, which keeps half of its speed.
func TestPacePauses(t *testing.T) {
	t.Run("automatic", func(t *testing.T) { testPacePauses(t, false) })
	t.Run("tuned", func(t *testing.T) { testPacePauses(t, true) })
}

func testPacePauses(t *testing.T, tuned bool) {
	const think, alone, link, step int64 = 10e6, 200e3, 1e6, 50e3
	x := &thinker{rig: busySourceAt(t, 64, tuned), each: link}
	start, next := x.now, x.now
	const length int64 = 4e9
	for now := start; now < start+length; now += step {
		x.pass(now)
		switch {
		case x.answer != 0 && now >= x.answer:
			x.answer, next = 0, now+think
			k := x.last(wire.PData)
			x.control(wire.Packet{Code: wire.PWriteAck, Sector: k.Sector, Size: 4096, BlockID: k.BlockID})
			x.writes++
		case x.answer == 0 && now >= next:
			x.answer = x.linkFree() + alone
			x.request(OpWrite, 1, rigSectors-8-unit.Sector(x.writes%64)*8, 4096)
		}
	}
	if most := int(length / (think + alone)); x.writes < most/2 {
		t.Errorf("%d writes, %d are possible without a resync", x.writes, most)
	}
	if most := int(length / link); x.replies < most/2 {
		t.Errorf("%d blocks of resync, the link can carry %d", x.replies, most)
	}
}

// A target whose disk stands still asks for no more than max-buffers hold.
func TestResyncWaitsForDisk(t *testing.T) {
	r := newRig(t)
	r.target(rigBits)
	r.holdDisk = func(io DiskIO) bool { return io.Op == OpWrite }
	asked, answered := 0, 0
	for range 40 {
		r.now += syncrate.Tick
		r.step(Event{Kind: EvTick})
		for n := len(r.sent); answered < n; answered++ {
			if k := r.sent[answered].Packet; k.Code == wire.PRSDataRequest {
				asked += int(k.Size)
				r.data(wire.Packet{Code: wire.PRSDataReply, Sector: k.Sector, BlockID: wire.IDSyncer, DataLen: k.Size})
			}
		}
	}
	if most := int(r.n().net.MaxBuffers)*unit.BlockSize + rsRequest; asked == 0 || asked > most {
		t.Errorf("%d bytes wait for the disk, at most %d have room", asked, most)
	}
}

// An application makes 40 requests a second, at irregular times. The link carries a block in each 2 ms, which is ten
// times as long as a request takes alone, or a fifth of what it takes on a slow disk.
func TestPaceBesideLightWork(t *testing.T) {
	const link, step, length int64 = 2e6, 200e3, 10e9
	for _, alone := range []int64{200e3, 10e6} {
		x := &thinker{rig: busySource(t, 64), each: link}
		dice := rand.New(rand.NewPCG(1, 2))
		start, next, undisturbed := x.now, x.now, int64(0)
		for now := start; now < start+length; now += step {
			x.pass(now)
			switch {
			case x.answer != 0 && now >= x.answer:
				think := int64(dice.ExpFloat64() * float64(25e6-alone))
				x.answer, next, undisturbed = 0, now+think, undisturbed+alone+think
				k := x.last(wire.PData)
				x.control(wire.Packet{Code: wire.PWriteAck, Sector: k.Sector, Size: 4096, BlockID: k.BlockID})
				x.writes++
			case x.answer == 0 && now >= next:
				x.answer = x.linkFree() + alone
				x.request(OpWrite, 1, rigSectors-8-unit.Sector(x.writes%64)*8, 4096)
			}
		}
		speed, rate := 100*undisturbed/length, 100*int64(x.replies)*link/length
		t.Logf("requests of %d ns keep %d %% of their speed, and the resync %d %% of its rate", alone, speed, rate)
		if speed < 50 || rate < 50 {
			t.Error("one of them has less than half")
		}
	}
}
