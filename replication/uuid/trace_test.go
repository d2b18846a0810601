package uuid_test

import (
	"bufio"
	"encoding/json"
	"os"
	"strconv"
	"testing"

	. "github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/replication/uuid/uuidtest"

	"github.com/urbd/urbd/replication/state"
)

// traceLine is one line of a recorded session of two kernel nodes: what was
// done in a step, or a node's superblock after it.
type traceLine struct {
	Step, Action, Node string
	Current, Bitmap    hexID
	History            [2]hexID
}

type hexID uint64

func (h *hexID) UnmarshalText(b []byte) error {
	v, err := strconv.ParseUint(string(b), 16, 64)
	*h = hexID(v)
	return err
}

func (l traceLine) gen() Gen {
	return Gen{uint64(l.Current), uint64(l.Bitmap), [2]uint64{uint64(l.History[0]), uint64(l.History[1])}}
}

func loadTrace(t *testing.T, path string) map[string]map[string]Gen {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	steps := map[string]map[string]Gen{}
	for sc := bufio.NewScanner(f); sc.Scan(); {
		var l traceLine
		if err := json.Unmarshal(sc.Bytes(), &l); err != nil {
			t.Fatalf("%s: %v", sc.Bytes(), err)
		}
		if l.Node == "" {
			steps[l.Step] = map[string]Gen{}
			continue
		}
		steps[l.Step][l.Node] = l.gen()
	}
	return steps
}

// TestTrace84 does with two Pairs what the session did with two kernel nodes:
// the same UUIDs have to come out. Random ones are taken from the recording.
// Bit 0 of the current UUID reaches the kernel's superblock late and is left
// out.
func TestTrace84(t *testing.T) {
	trace := loadTrace(t, "../../testdata/uuid/uuid-trace-8.4.11.jsonl")
	var a, b uuidtest.Pair
	check := func(step string) {
		t.Helper()
		checkGen(t, step+" a", a.Self, trace[step]["a"])
		checkGen(t, step+" b", b.Self, trace[step]["b"])
	}

	// 00: fresh, connected, clear-bitmap on a, a promoted
	a.Attach(Gen{Current: JustCreated}, false)
	b.Attach(Gen{Current: JustCreated}, false)
	connect(t, &a, &b, Stay, 10)
	a.AdminNewCurrent(trace["00"]["a"].Current, false)
	b.Hear(0, Announced{Gen: a.Self, Flags: FlagSkipInitialSync})
	if heard, _ := b.Heard(0); !v101.SkipsSync(b.Self, heard.Flags) {
		t.Fatalf("00: b does not skip the initial sync: %v", b.Self)
	}
	b.AcceptSkipSync(false)
	a.SkipSync()
	a.MarkRole(true)
	check("00")

	// 01: a loses b
	before := uuidtest.View{Primary: true, Disk: state.UpToDate, PeerDisk: state.UpToDate}
	lost := uuidtest.View{Primary: true, Disk: state.UpToDate, PeerDisk: state.DUnknown}
	disconnect := func(step string) {
		t.Helper()
		if !uuidtest.WantsNewCurrent(before, lost, a.Self.Bitmap) {
			t.Fatalf("%s: a keeps its generation", step)
		}
		a.NewCurrent(trace[step]["a"].Current, true)
		a.Forget(0)
		b.Forget(0)
	}
	disconnect("01")
	check("01")
	check("02")
	check("03")
	if uuidtest.WantsNewCurrent(before, lost, a.Self.Bitmap) {
		t.Error("03: a generation of our own is open, another would lose its start")
	}

	// 04: reconnected, resync finished
	connect(t, &a, &b, BecomeSource, 70)
	sync := a.StartSource(0, 0xdead)
	b.StartTarget(0, sync, false)
	checkGen(t, "04 a, resync started", a.Self, Gen{0xB3D0E53781123747, 0xD5296C2DFE9E491D, [2]uint64{0xD5286C2DFE9E491D, 0}})
	checkGen(t, "04 b, resync started", b.Self, Gen{0xD5296C2DFE9E491C, 0, [2]uint64{}})
	b.FinishTarget(0, false)
	a.FinishSource(0)
	check("04")
	if h, _ := b.Heard(0); h.Gen != b.Self || b.Exposed != b.Self.Current {
		t.Errorf("04: b remembers %v of a and exposes %016X; want its own %v", h.Gen, b.Exposed, b.Self)
	}

	// 05: a disconnects and is demoted
	disconnect("05")
	a.MarkRole(false)
	check("05")
}

// checkGen compares bit for bit, but for bit 0 of the current UUID.
func checkGen(t *testing.T, what string, got, want Gen) {
	t.Helper()
	got.Current |= PrimaryBit
	want.Current |= PrimaryBit
	if got != want {
		t.Errorf("%s: %v; want %v", what, got, want)
	}
}

// connect exchanges the UUIDs and runs the handshake on both.
func connect(t *testing.T, a, b *uuidtest.Pair, want Action, rule int) {
	t.Helper()
	a.Hear(0, Announced{Gen: b.Self})
	b.Hear(0, Announced{Gen: a.Self})
	up := Side{Disk: state.UpToDate}
	ina := Input{Self: up, Peer: up, Link: v101}
	inb := Input{Self: up, Peer: up, Link: v101coin}
	outa, outb := a.Handshake(0, &ina), b.Handshake(0, &inb)
	if outa.Action != want || outa.Verdict.Rule != rule || outb.Result != outa.Result.Mirror() {
		t.Fatalf("handshake: %+v, peer %+v; want %v by rule %d", outa, outb, want, rule)
	}
}
