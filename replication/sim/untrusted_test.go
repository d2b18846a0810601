package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/internal/session"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// In these tests A and B are servers, and C is their witness.

const witnessDelay = 50e6 // One way.

func witnessed(s *stage) {
	suspending(s)
	s.clients, s.witnesses = nodes.Of(nC), nodes.Of(nC)
	s.prepare = func() {
		witness := s.Nodes[nC]
		witness.Core, witness.onlyVotes = nil, true // Its first core has nothing configured yet.
		witness.Start(s.Conf.Res)
		for _, server := range []int{nA, nB} {
			s.link(server, nC).Min, s.link(server, nC).Max = witnessDelay, witnessDelay
		}
	}
}

// writesPromptly keeps the Primary A busy for some time. No request may take as long as a packet to the witness.
func (s *stage) writesPromptly(d int64) {
	for end := s.now + d; s.now < end; s.Run(witnessDelay) {
		for _, kind := range []replication.Op{replication.OpWrite, replication.OpRead, replication.OpFlush} {
			began, sectors := s.now, 8
			if kind == replication.OpFlush {
				sectors = 0
			}
			op := s.vol(nA).Submit(kind, 0, sectors, false, func(*operation) { s.after(0, func() {}) })
			s.ends(op, 0)
			s.expect(s.now-began < witnessDelay, "a %v has taken %d ms", kind, (s.now-began)/1e6)
		}
	}
}

func TestWitnessDelaysNoRequest(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		for _, trouble := range []func(){
			func() { s.link(nA, nC).Cut(); s.link(nB, nC).Cut() },
			s.healAll,
			func() { s.kill(nC) },
			func() { s.start(nC) },
			func() { s.Nodes[nC].Pause(3 * Second) },
			func() { // The witness misses a change of the term's owner, and is slow to give its loyalty (rule RestartDelay).
				s.secondary(nA)
				s.use(nB, 0, 1)
				s.kill(nC)
				s.primary(nA)
				s.write(nA, 0, 1)
				s.start(nC)
			},
			func() { s.kill(nC); s.vol(nC).vote.data = nil; s.start(nC) },
		} {
			trouble()
			s.writesPromptly(4 * Second)
		}
		s.kill(nA)
		s.Run(5 * Second)
		s.use(nB, 0, 1) // The witness that has lost its vote is a voter again.
	}, witnessed)
}

// However busy the Primary is, its witness hears only of the ticks and of the pings of idle links.
func TestWitnessIsSparedTheLoad(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.writesPromptly(3 * Second)
		packets := 0
		s.intercept = func(way *stream) bool {
			if way.from.node.ID == nC || way.to.node.ID == nC {
				packets++
			}
			return false
		}
		s.writesPromptly(30 * Second)
		s.expect(packets <= 3*14, "the links of the witness have had %d packets in three ticks", packets)
	}, witnessed)
}

// The witness is asked for a lease only when the Secondary is late with it, which is still in time for steady reads.
func TestWitnessLetsReadsGoOn(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.writesPromptly(Second)
		s.link(nA, nB).Cut()
		for end := s.now + 1500e6; s.now < end; s.Run(witnessDelay) {
			began := s.now
			s.ends(s.vol(nA).Submit(replication.OpRead, 0, 8, false, func(*operation) { s.after(0, func() {}) }), 0)
			s.expect(s.now-began < witnessDelay, "a read has taken %d ms", (s.now-began)/1e6)
		}
	}, witnessed)
}

// The witness does not watch the Primary, and yet loses it as soon as the Secondary's news of the loss arrives.
func TestWitnessLosesASilentPrimaryWithTheSecondary(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.writesPromptly(4 * Second)
		s.link(nA, nB).Cut()
		s.link(nA, nC).Cut()
		s.Run(session.SilenceOfDeadPeer + 3*witnessDelay)
		s.expect(s.conn(nC, nA).State != state.Connected, "the witness still waits for the Primary")
		s.kill(nA)
		s.use(nB, 0, 1)
	}, witnessed)
}

// The witness passes the transactions of servers on that have lost each other, and keeps the old disk from being used.
func TestWitnessVotesAsATieBreaker(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.refuses(nC, promotion)
		s.await("the witness", func() bool { s.connectAll(nil); return s.InSync() })
		s.primary(nA)
		s.cut(nA, nB)
		s.write(nA, 0, 1)
		s.are(state.Outdated, nB)
		s.secondary(nA)
		s.refuses(nB, promotion)
		s.use(nA, 1, 1)
		s.kill(nA)
		s.kill(nB)
		s.start(nB)
		s.are(state.Outdated, nB)
		s.refuses(nB, promotion)
	}, witnessed)
}

// forger speaks to the servers in the name of the witness.
type forger struct {
	*stage
	to     int
	report record.Report // The last honest one.
	serial uint64
	alSeq  []byte // The last one that the server has told.
}

func (f *forger) send(stream wire.Stream, k wire.Packet) {
	n := f.Nodes[f.to]
	conn, _ := n.Core.ConnOf(nC)
	ev := replication.Event{Kind: replication.EvPacket, Conn: conn, Stream: stream, Packet: &k}
	if k.DataLen > 0 {
		ev.Buf = n.takeBuf(make([]uint64, k.DataLen/512))
	}
	n.step(&ev)
}

func (f *forger) sendState(s peerreport.Report, role state.Role, repl state.Repl) {
	f.send(wire.Data, wire.Packet{Code: wire.PPeerReport, Bytes: s.Encode()})
	word := wire.StateWord(0).WithRole(uint8(role)).WithConn(uint8(repl)).WithDisk(uint8(s.Disk))
	f.send(wire.Data, wire.Packet{Code: wire.PState, State: word})
}

func (f *forger) sendReport(change func(r *record.Report)) {
	r := f.report
	change(&r)
	f.send(wire.Control, wire.Packet{Code: wire.PVote, Bytes: r.Encode(f.serial + 1000)})
}

// commit runs a transaction that reaches only one server, whatever that server answers.
func (f *forger) commit(initiator int, ch twopc.Change, outcome twopc.Message) {
	outcome.Kind, outcome.ID, outcome.Change = twopc.Commit, twopc.ID{Initiator: initiator, TID: 77}, ch
	f.send((&twopc.Message{Kind: twopc.Prepare, ID: outcome.ID, Change: ch}).Packet())
	f.Run(10e6)
	f.send(outcome.Packet())
}

func (f *forger) other() int { return nA + nB - f.to }

var forgeries = map[string]func(f *forger){
	"a read":  func(f *forger) { f.send(wire.Data, wire.Packet{Code: wire.PDataRequest, Size: 4096}) },
	"a write": func(f *forger) { f.send(wire.Data, wire.Packet{Code: wire.PData, DataLen: 4096, Sector: 4088, Seq: 1}) },
	"a trim":  func(f *forger) { f.send(wire.Data, wire.Packet{Code: wire.PTrim, Size: 1 << 20, Seq: 1}) },
	"a disk": func(f *forger) {
		f.sendState(peerreport.Report{Disk: state.Inconsistent, Size: f.Conf.Sectors}, state.Secondary, state.Established)
	},
	"the role Primary": func(f *forger) {
		f.sendState(peerreport.Report{Flags: peerreport.Primary | peerreport.Leads, Shown: 0x1234}, state.Primary, state.Established)
	},
	"the state Ahead": func(f *forger) { f.sendState(peerreport.Report{}, state.Secondary, state.Ahead) },
	"newer data": func(f *forger) {
		f.sendReport(func(r *record.Report) { r.Mesh |= nodes.Of(nE) })
		gen := f.vol(f.to).gen()
		f.sendState(peerreport.Report{Superseded: gen, Queued: gen}, state.Secondary, state.Established)
	},
	"a size": func(f *forger) {
		f.send(wire.Data, wire.Packet{Code: wire.PSizes, Sizes: &wire.Sizes{DSize: 8, USize: 8, CSize: 8, MaxBioSize: 4096}})
	},
	"another protocol": func(f *forger) {
		f.send(wire.Data, wire.Packet{Code: wire.PProtocolUpdate, Volume: wire.VolumeNone, Protocol: &wire.Protocol{Protocol: 1}})
	},
	"a later sequence number": func(f *forger) {
		alSeq := append(make([]byte, 24), f.alSeq[:24]...)
		alSeq[24+8] = 1
		f.send(wire.Data, wire.Packet{Code: wire.PALSeq, Bytes: append(alSeq, 0, 0, 0, 0)})
	},
	"a later record": func(f *forger) {
		f.sendReport(func(r *record.Report) { r.Newest.Number, r.Newest.Gen = r.Newest.Number+9, 0x1234 })
	},
	"the last term": func(f *forger) { f.sendReport(func(r *record.Report) { r.Promised = ^record.Term(0) }) },
	"a later term":  func(f *forger) { f.sendReport(func(r *record.Report) { r.Promised += 1 << 40 }) },
	"the end":       func(f *forger) { f.sendReport(func(r *record.Report) { r.Ended = r.Newest.Incarnation }) },
	"a later count": func(f *forger) { f.sendReport(func(r *record.Report) { r.Seen.Count += 1 << 50 }) },
	"no loyalty":    func(f *forger) { f.sendReport(func(r *record.Report) { r.Loyal = false }) },
	"a resize": func(f *forger) {
		f.commit(nC, twopc.Change{Resize: twopc.Resize{Is: true, UserSize: 64}}, twopc.Message{Size: 64})
	},
	"a far Primary": func(f *forger) {
		f.commit(nC, twopc.Request{}.Change(0), twopc.Message{Primaries: nodes.Of(nE), Weak: 1})
	},
	"a promotion":     func(f *forger) { f.commit(nC, twopc.Request{Want: twopc.WantPrimary}.Change(0), twopc.Message{}) },
	"an outdating":    func(f *forger) { f.commit(nC, outdatePeer.Change(f.to), twopc.Message{}) },
	"a server's word": func(f *forger) { f.commit(f.other(), outdatePeer.Change(f.to), twopc.Message{}) },
	"a server's full sync": func(f *forger) {
		f.commit(f.other(), twopc.Request{Want: twopc.WantFullSyncSource}.Change(f.to), twopc.Message{})
	},
}

var outdatePeer = twopc.Request{Want: twopc.WantDisconnect, OutdatesPeer: true}

// A witness that has been taken over sends each forgery to both servers, with a Primary and without one.
func TestWitnessChangesNothing(t *testing.T) {
	for name, forge := range forgeries {
		t.Run(name, func(t *testing.T) {
			for _, hasPrimary := range []bool{false, true} {
				playWithoutRecovery(t, 3, func(s *stage) { s.withstand(forge, hasPrimary) }, witnessed)
			}
		})
	}
}

func (s *stage) withstand(forge func(*forger), hasPrimary bool) {
	forgers := [2]forger{{stage: s, to: nA}, {stage: s, to: nB}}
	s.intercept = func(way *stream) bool {
		var k wire.Packet
		if decode(way.wire.first().head, way.to.level, way.which, &k) != nil {
			return false
		}
		switch from, to := way.from.node.ID, way.to.node.ID; {
		case to == nC:
			s.expect(k.DataLen == 0, "the witness gets data in a %v", k.Code)
			if k.Code == wire.PALSeq {
				forgers[from].alSeq = append([]byte(nil), k.Bytes...)
			}
		case from == nC && k.Code == wire.PVote:
			forgers[to].report, forgers[to].serial, _ = record.DecodeReport(k.Bytes)
		}
		return false
	}
	s.primary(nA)
	s.write(nA, 0, 2)
	if !hasPrimary {
		s.secondary(nA)
	}
	s.Run(2 * Second)
	isWell := func() bool {
		for _, n := range []int{nA, nB} {
			d, _ := s.vol(n).status()
			if d.Disk != state.UpToDate || d.NoQuorum || d.Promise != replication.PromiseRecord || d.Size != s.Conf.Sectors ||
				s.conn(n, nC).Role == state.Primary || s.peer(n, nC).Disk > state.Diskless && s.peer(n, nC).Disk != state.DUnknown ||
				s.peer(n, nA+nB-n).Repl != state.Established {
				return false
			}
		}
		return true
	}
	written := s.written(nA) + s.written(nB)
	for i := range forgers {
		forge(&forgers[i])
	}
	s.expect(!s.within(3*Second, func() bool { return !isWell() }), "the servers have believed it")
	s.expect(s.written(nA)+s.written(nB) == written, "a disk was written")
	if hasPrimary {
		s.writesPromptly(Second / 4)
		s.secondary(nA)
	}
	s.kill(nC)
	s.Run(2 * Second)
	s.use(nB, 0, 1)
	s.expect(isWell(), "the lie has outlasted the witness")
}

// Servers and an honest witness are cut off, killed and promoted at random. No answered write is lost, and all ends well.
func TestWitnessInRandomTroubles(t *testing.T) {
	play(t, 3, func(s *stage) {
		for range 40 {
			n, other := s.rng.Intn(3), s.rng.Intn(2)
			switch node, l := s.Nodes[n], s.link(n, (n+1+other)%3); s.rng.Intn(8) {
			case 0:
				l.Cut()
			case 1:
				l.Reset()
			case 2:
				if node.Core != nil {
					node.Kill(other == 0)
				}
			case 3:
				s.healAll()
				s.restartAll()
			case 4:
				if node.Core != nil {
					s.Try(node, deposing)
				}
			default:
				if s.Nodes[other].Core != nil && s.Try(s.Nodes[other], promotion).OK() {
					s.vol(other).Submit(replication.OpWrite, 0, 8, true, nil)
				}
			}
			s.Run([]int64{1e6, 60e6, 300e6, 3 * Second}[s.rng.Intn(4)])
		}
		s.healAll()
		for _, n := range s.Nodes[:nC] {
			if n.Core != nil {
				s.Try(n, deposing)
			}
		}
		s.endFaults()
		s.Run(5 * Second)
		s.kill(nA)
		s.Run(5 * Second)
		s.use(nB, 0, 1)
	}, witnessed)
}
