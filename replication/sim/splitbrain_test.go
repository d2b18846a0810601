package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
)

// Both nodes were Primary while they were apart. A was Primary when they parted:
// it is the older Primary.
type splitBrain struct {
	sb0, sb1, sb2 uuid.Policy // A's; B has the mirror image
	rr            uuid.Policy
	primary       string // who is Primary when they meet again: "", "A", "B", "AB"
	writesA       int    // blocks that each changed
	writesB       int
	far           bool   // A made another generation by new-current-uuid: only histories have something in common
	always        bool   // always-asbp
	discard       string // who connects with --discard-my-data
	want          string // whose data both have in the end; "": StandAlone
	helper        bool   // pri-lost-after-sb is called
}

const (
	sbNo       = uuid.ASBDisconnect
	sbYounger  = uuid.ASBDiscardYounger
	sbOlder    = uuid.ASBDiscardOlder
	sbZero     = uuid.ASBDiscardZero
	sbLeast    = uuid.ASBDiscardLeast
	sbLocal    = uuid.ASBDiscardLocal
	sbRemote   = uuid.ASBDiscardRemote
	sbConsent  = uuid.ASBConsensus
	sbSecond   = uuid.ASBDiscardSecond
	sbHelper   = uuid.ASBCallHelper
	sbViolent  = uuid.ASBViolently
	many, some = 20, 5
)

var splitBrains = []splitBrain{
	// Nobody is Primary any more.
	{writesA: many, writesB: some},
	{sb0: sbYounger, writesA: some, writesB: many, want: "A"},
	{sb0: sbOlder, writesA: many, writesB: some, want: "B"},
	{sb0: sbZero, writesA: many, want: "A"},
	{sb0: sbZero, writesB: some, want: "B"},
	{sb0: sbZero, writesA: many, writesB: some},
	{sb0: sbLeast, writesA: many, writesB: some, want: "A"},
	{sb0: sbLeast, writesA: some, writesB: many, want: "B"},
	{sb0: sbLocal, writesA: many, writesB: some, want: "B"},
	{sb0: sbRemote, writesA: some, writesB: many, want: "A"},
	{discard: "A", writesA: many, writesB: some, want: "B"},
	{discard: "B", writesA: some, writesB: many, want: "A"},
	// A policy that finds a winner goes before --discard-my-data.
	{sb0: sbLeast, discard: "A", writesA: many, writesB: some, want: "A"},

	// Too far apart for a policy, unless it is to be asked always.
	{far: true, sb0: sbLeast, writesA: many, writesB: some},
	{far: true, always: true, sb0: sbLeast, writesA: many, writesB: some, want: "A"},
	{far: true, always: true, sb0: sbLocal, writesA: many, writesB: some, want: "B"},
	{far: true, discard: "A", writesA: many, writesB: some, want: "B"},

	// One is Primary.
	{primary: "A", sb0: sbLeast, writesA: many, writesB: some},
	{primary: "A", sb0: sbLeast, sb1: sbConsent, writesA: many, writesB: some, want: "A"},
	{primary: "A", sb0: sbLeast, sb1: sbConsent, writesA: some, writesB: many},
	{primary: "B", sb0: sbLeast, sb1: sbConsent, writesA: some, writesB: many, want: "B"},
	{primary: "A", sb1: sbSecond, writesA: some, writesB: many, want: "A"},
	{primary: "B", sb1: sbSecond, writesA: many, writesB: some, want: "B"},
	{primary: "A", sb0: sbLeast, sb1: sbHelper, writesA: many, writesB: some, want: "A"},
	{primary: "A", sb0: sbLeast, sb1: sbHelper, writesA: some, writesB: many, helper: true}, // as kernels do
	{primary: "A", sb0: sbLeast, sb1: sbViolent, writesA: many, writesB: some, want: "A"},
	{primary: "A", sb0: sbLeast, sb1: sbViolent, writesA: some, writesB: many}, // rr-conflict
	{primary: "A", sb0: sbLeast, sb1: sbViolent, rr: sbViolent, writesA: some, writesB: many, want: "B"},
	{primary: "A", discard: "B", writesA: some, writesB: many, want: "A"},

	// Both are.
	{primary: "AB", sb0: sbLeast, writesA: many, writesB: some},
	{primary: "AB", sb0: sbLeast, sb2: sbViolent, writesA: many, writesB: some}, // rr-conflict
	{primary: "AB", sb0: sbLeast, sb2: sbViolent, rr: sbViolent, writesA: many, writesB: some, want: "A"},
	{primary: "AB", sb0: sbLeast, sb2: sbHelper, writesA: many, writesB: some, helper: true},
}

func TestSplitBrains(t *testing.T) {
	for i, c := range splitBrains {
		t.Run(fmt.Sprintf("%d-%v-%v-%v-%s", i, c.sb0, c.sb1, c.sb2, c.primary), func(t *testing.T) {
			for seed := uint64(1); seed <= 3; seed++ { // who has RESOLVE_CONFLICTS differs
				p := NewPair(seed+uint64(i)*10, DefaultPair())
				run(t, p.World, func() { p.splitBrain(&c) })
			}
		})
	}
}

func (p *Pair) splitBrain(c *splitBrain) {
	p.configureSplit(p.A, c)
	p.configureSplit(p.B, c)
	p.AttachAll(p.A)
	p.AttachAll(p.B)
	p.Connect(p.A)
	p.Connect(p.B)
	p.Wait(10*Second, "connected", func() bool {
		return p.A.vols[0].Repl() == state.Established && p.B.vols[0].Repl() == state.Established
	})
	p.Do(p.A, replication.CmdPrimary, true)
	p.Wait(60*Second, "initial sync", p.InSync)
	p.Run(Second)
	p.Link.Cut()
	p.Wait(60*Second, "loss of the peer", func() bool {
		return p.A.vols[0].Repl() == state.Off && p.B.vols[0].Repl() == state.Off
	})
	p.Do(p.B, replication.CmdPrimary, false)
	p.change(p.A, c.writesA)
	p.change(p.B, c.writesB)
	data := map[string][]uint64{}
	for name, n := range map[string]*Node{"A": p.A, "B": p.B} {
		data[name] = append([]uint64(nil), n.vols[0].disk.now.data...)
	}
	for _, n := range []*Node{p.A, p.B} {
		if !has(c.primary, p.name(n)) {
			p.Do(n, replication.CmdSecondary, false)
		}
		if c.far && n == p.A {
			p.Do(n, replication.CmdDisconnect, true)
			p.Do(n, replication.CmdNewCurrentUUID, false)
			if !has(c.discard, "A") {
				p.Connect(n)
			}
		}
		if has(c.discard, p.name(n)) {
			if n.Core.Status().Conns[0].State != state.StandAlone {
				p.Do(n, replication.CmdDisconnect, true)
			}
			n.Command(replication.Command{Kind: replication.CmdConnect, Peer: p.Other(n).ID, Net: discardMyData()})
		}
	}
	p.Link.Heal()
	if c.want == "" {
		p.Wait(60*Second, "StandAlone", func() bool {
			a, b := p.A.Core.Status().Conns[0].State, p.B.Core.Status().Conns[0].State
			return a == state.StandAlone || b == state.StandAlone
		})
		p.Run(5 * Second)
		p.wantData(p.A, data["A"])
		p.wantData(p.B, data["B"])
		if p.Cover["handler split-brain"] == 0 && p.Cover["handler initial-split-brain"] == 0 {
			p.failf("no split-brain handler ran")
		}
		if c.helper != (p.Cover["handler pri-lost-after-sb"] > 0) {
			p.failf("pri-lost-after-sb ran %d times", p.Cover["handler pri-lost-after-sb"])
		}
		return
	}
	p.Wait(60*Second, "in sync", p.InSync)
	p.Run(Second)
	p.wantData(p.A, data[c.want])
	p.wantData(p.B, data[c.want])
}

func has(set, name string) bool {
	for _, r := range set {
		if string(r) == name {
			return true
		}
	}
	return false
}

func (p *Pair) name(n *Node) string {
	if n == p.A {
		return "A"
	}
	return "B"
}

// configureSplit gives A the policies of c and B their mirror image.
func (p *Pair) configureSplit(n *Node, c *splitBrain) {
	p.policies = true
	net := &p.Conf.Net
	sb := []uuid.Policy{c.sb0, c.sb1, c.sb2}
	for i := range sb {
		if n == p.B {
			sb[i] = sb[i].Mirror()
		}
	}
	net.AfterSB0P, net.AfterSB1P, net.AfterSB2P = uint32(sb[0]), uint32(sb[1]), uint32(sb[2])
	net.RRConflict, net.AlwaysASBP = uint32(c.rr), c.always
	net.TwoPrimaries = c.primary == "AB"
	p.Configure(n)
}

// change writes blocks on a node, 4 KiB each.
func (p *Pair) change(n *Node, blocks int) {
	first := p.rng.Intn(1000)
	for i := range blocks {
		for n.vols[0].Submit(replication.OpWrite, unit.Sector(first+i)*8, 8, false, nil) == nil {
			p.Run(1e6)
		}
	}
	p.Wait(60*Second, "requests are answered", p.Quiet)
	p.Run(Second)
}

func (p *Pair) wantData(n *Node, want []uint64) {
	for s, v := range n.vols[0].disk.now.data {
		if v != want[s] {
			p.failf("node %d has other data at sector %d than the winner\n%s", n.ID, s, p.Dump())
		}
	}
}

// A Primary that has shown a resync as ended may crash at once: the fail-over is no split brain.
func TestCrashAtTheEndOfAResync(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.cut(nA, nB)
		s.write(nA, 0, 8)
		s.cues["Inconsistent -> UpToDate"] = func() { s.vol(nA).disk.stick(3 * Second) }
		s.link(nA, nB).Heal()
		s.await("the end", func() bool { return s.peer(nA, nB).Disk == state.UpToDate })
		s.kill(nA)
		s.Run(15 * Second)
		s.use(nB, 0, 1)
	})
}
