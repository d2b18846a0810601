package sim

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// corrupt is the first of the two blocks that these scenarios change behind a node's back. They lie in an extent that
// the Primary has in its activity log.
const corrupt = 40

// verifiedLayout is a kind of resource in which a verify finds something.
type verifiedLayout struct {
	name         string
	nodes, disks int
	setups       []setup
}

func atLevel101(s *stage) {
	s.prepare = func() {
		s.link(nA, nB).Version, s.link(nA, nB).Features = 101, wire.Features84
	}
}

func asyncWithChecksums(s *stage) {
	async(s)
	s.Conf.Net.CsumsAlg = "sha1"
	s.prepare = func() { s.link(nA, nB).Async = true }
}

var verifiedLayouts = []verifiedLayout{
	{"pair", 2, 2, nil},
	{"pair at level 101 with v08", 2, 2, []setup{atLevel101, func(s *stage) { s.Conf.MD = md.V08 }}},
	{"pair with protocol A and checksums", 2, 2, []setup{asyncWithChecksums}},
	{"two disks and a tie-breaker", 3, 2, []setup{majority, clients(nC)}},
	{"three disks", 3, 3, []setup{func(s *stage) { s.Conf.Meta.External = true }}},
	{"three disks with a record", 3, 3, []setup{majority}},
}

// finding is a stage on which A is Primary, and a verify between A and B has found two blocks.
type finding struct {
	*stage
	disks    int
	versions [][]uint64 // What each disk had in those blocks then.
}

// playFinding plays a story in each layout. From seed to seed, the damaged disk is A's and B's in turn. The story
// must leave the two blocks equal.
func playFinding(t *testing.T, story func(*finding)) {
	for _, l := range verifiedLayouts {
		t.Run(l.name, func(t *testing.T) {
			damaged := nB
			play(t, l.nodes, func(s *stage) {
				damaged = nA + nB - damaged
				s.primary(nA)
				s.write(nA, corrupt-2, 6)
				s.Run(Second) // Under protocol A the writes are still in the cache of B, whose flush would undo the damage.
				s.vol(damaged).plant(corrupt*unit.SectorsPerBit + 7)
				s.vol(damaged).plant((corrupt+1)*unit.SectorsPerBit + 7)
				s.verify(nA, nB, 2)
				f := &finding{stage: s, disks: l.disks}
				for n := range l.disks {
					f.versions = append(f.versions, f.version(n))
				}
				story(f)
			}, l.setups...)
		})
	}
}

func (f *finding) version(n int) []uint64 {
	return slices.Clone(f.vol(n).disk.now.data[corrupt*unit.SectorsPerBit:][:2*unit.SectorsPerBit])
}

// settles waits until all nodes are connected, and no resync owes anything.
func (f *finding) settles() {
	f.Run(Second)
	f.connectAll(nil)
	f.findsEqualBlocks = true // InSync then overlooks findings.
	f.await("the end of all resyncs", func() bool { return f.Quiet() && f.InSync() && f.rolesAgree() })
	f.findsEqualBlocks = false
	f.Run(Second)
}

// shows checks how many blocks A and B report as out of sync with each other.
func (f *finding) shows(blocks uint64) {
	for _, p := range []replication.PeerDeviceStatus{f.peer(nA, nB), f.peer(nB, nA)} {
		want := blocks * unit.SectorsPerBit
		f.expect(p.OutOfSync == want && p.Found == want, "%d sectors are out of sync and %d found, want %d", p.OutOfSync, p.Found, want)
	}
}

// stands checks that every disk has its version, and that the finding is shown.
func (f *finding) stands() {
	f.settles()
	for n, was := range f.versions {
		f.expect(slices.Equal(f.version(n), was), "node %d has %x, and had %x", n, f.version(n), was)
	}
	f.shows(2)
	f.expect(!f.peer(nA, nB).FoundIsExposed && !f.peer(nB, nA).FoundIsExposed, "the status says that a crash may copy the blocks")
}

// overwrite has a Primary write both blocks, which ends the finding.
func (f *finding) overwrite() {
	writer := max(slices.IndexFunc(f.Nodes, func(n *Node) bool { return n.Core.Primary() }), 0)
	f.primary(writer)
	f.write(writer, corrupt, 2)
	f.settles()
	f.shows(0)
}

// stop takes a node down in order.
func (f *finding) stop(n int) {
	f.secondary(n)
	for peer := range f.Nodes {
		if peer != n {
			f.Try(f.Nodes[n], command{Kind: replication.CmdDisconnect, Peer: uint8(peer)})
		}
	}
	if n < f.disks {
		f.do(n, command{Kind: replication.CmdDetach})
	}
	f.Nodes[n].Kill(true)
	f.Run(Second)
}

func (f *finding) crash(n int, power bool) {
	f.Nodes[n].Kill(power)
	f.Run(30 * Second)
}

func TestFindingOutlasts(t *testing.T) {
	reconnect := func(on, peer int) func(*finding) {
		return func(f *finding) {
			f.do(on, command{Kind: replication.CmdDisconnect, Peer: uint8(peer), Stays: true})
			f.write(nA, corrupt+2, 1)
			f.do(on, command{Kind: replication.CmdConnect, Peer: uint8(peer)})
		}
	}
	faults := map[string]func(*finding){
		"a broken link": func(f *finding) {
			f.cut(nA, nB)
			f.write(nA, corrupt+2, 1)
			f.heal(nA, nB)
		},
		"a broken link between Secondaries": func(f *finding) {
			f.secondary(nA)
			f.cut(nA, nB)
			f.heal(nA, nB)
		},
		"a disconnect of Secondaries": func(f *finding) {
			f.secondary(nA)
			f.Run(Second)
			f.do(nB, command{Kind: replication.CmdDisconnect, Peer: nA, Stays: true})
		},
		"a disconnect on the Primary":   reconnect(nA, nB),
		"a disconnect on the Secondary": reconnect(nB, nA),
		"a detach": func(f *finding) {
			f.do(nB, command{Kind: replication.CmdDetach})
			f.write(nA, corrupt-1, 1)
			f.attachAll()
		},
		"a rolling reboot": func(f *finding) {
			for n := len(f.Nodes) - 1; n > nA; n-- {
				f.stop(n)
				f.write(nA, corrupt-1, 1)
				f.start(n)
				f.stands()
			}
			f.stop(nA)
			f.use(nB, corrupt+2, 1)
			f.start(nA)
		},
		"a new engine": func(f *finding) {
			f.replaceEngine(f.Nodes[nA])
			f.await("the Primary's return", func() bool { f.resumeAll(); return !f.resuming[f.Nodes[nA]] })
		},
		"crashes with fail-overs": func(f *finding) {
			for i := range 2 * f.disks {
				f.crash(i%f.disks, i < f.disks)
				next := (i + 1) % f.disks
				f.primary(next)
				f.write(next, corrupt-1, 1)
				f.start(i % f.disks)
				f.stands()
			}
		},
		"a power cut of all nodes": func(f *finding) {
			for _, n := range f.Nodes {
				n.Kill(true)
			}
			f.Run(Second)
			f.restartAll()
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			playFinding(t, func(f *finding) {
				fault(f)
				f.stands()
				f.overwrite()
			})
		})
	}
}

func TestWriteWhileThePeerIsAwayEndsAFinding(t *testing.T) {
	playFinding(t, func(f *finding) {
		f.crash(nB, true)
		f.write(nA, corrupt, 1)
		f.start(nB)
		f.settles()
		f.shows(1)
		a, b := f.version(nA), f.version(nB)
		f.expect(slices.Equal(a[:8], b[:8]) && slices.Equal(b[8:], f.versions[nB][8:]), "A has %x, and B has %x", a, b)
		f.overwrite()
	})
}

// The rest of the block may still differ. A resync cannot copy less than a block.
func TestWriteToAPartOfAFoundBlock(t *testing.T) {
	playFinding(t, func(f *finding) {
		writeSectors := func(first unit.Sector, n int) {
			f.ends(f.vol(nA).Submit(replication.OpWrite, corrupt*unit.SectorsPerBit+first, n, true, nil), 0)
		}
		writeSectors(0, 3)
		f.settles()
		f.shows(2)
		writeSectors(3, 5)
		f.settles()
		f.shows(1)
		f.crash(nB, true)
		writeSectors(8, 1)
		f.start(nB)
		f.settles()
		f.shows(0)
		f.expect(slices.Equal(f.version(nA), f.version(nB)), "A has %x, and B has %x", f.version(nA), f.version(nB))
		f.overwrite()
	})
}

// The write reaches A's disk alone, and only A's activity log tells of it. If A's superblock still said that the block
// is kept, the resync would leave it out.
func TestCrashDuringAWriteToAFoundBlock(t *testing.T) {
	playFinding(t, func(f *finding) {
		f.eachLink(f.Nodes[nA], (*link).Cut)
		f.vol(nA).Submit(replication.OpWrite, corrupt*unit.SectorsPerBit, 2*unit.SectorsPerBit, true, nil)
		f.probe = func() {
			if f.Nodes[nA].Core != nil && !slices.Equal(f.version(nA), f.versions[nA]) {
				f.Nodes[nA].Kill(false)
			}
		}
		f.await("the write on A's disk", func() bool { return f.Nodes[nA].Core == nil })
		f.probe = nil
		f.Run(30 * Second)
		f.healAll()
		f.start(nA)
		f.settles()
		hasEqualPeer := slices.Equal(f.version(nA), f.version(nB)) || slices.Equal(f.version(nA), f.version(f.disks-1))
		f.expect(hasEqualPeer, "only A has %x", f.version(nA))
		f.overwrite()
	})
}

// Each way to choose still works after a reboot, and gives B the version of A.
func TestChoosingAVersion(t *testing.T) {
	choices := map[string]func(*finding){
		"invalidate":                  func(f *finding) { f.do(nB, command{Kind: replication.CmdInvalidate}) },
		"invalidate by bitmap":        func(f *finding) { f.do(nB, command{Kind: replication.CmdInvalidate, KeepBitmap: true}) },
		"invalidate-remote by bitmap": func(f *finding) { f.do(nA, command{Kind: replication.CmdInvalidatePeer, Peer: nB, KeepBitmap: true}) },
		"new-current-uuid": func(f *finding) {
			for peer := 1; peer < len(f.Nodes); peer++ {
				f.do(nA, command{Kind: replication.CmdDisconnect, Peer: uint8(peer), Force: true})
			}
			f.do(nA, command{Kind: replication.CmdNewCurrentUUID})
			if f.Conf.Res.Quorum.Nodes != 0 { // Under a record, a generation begins only with quorum and for a write.
				f.heal(nA, nC)
				f.heal(nB, nC)
				f.Run(5 * Second)
				f.Try(f.Nodes[nA], promotion)
				f.write(nA, 0, 1)
			}
		},
	}
	for name, choose := range choices {
		t.Run(name, func(t *testing.T) {
			playFinding(t, func(f *finding) {
				f.stop(nB)
				f.start(nB)
				f.stands()
				choose(f)
				f.settles()
				f.expect(slices.Equal(f.version(nB), f.versions[nA]), "B has %x, and A had %x", f.version(nB), f.versions[nA])
				f.shows(0)
				f.overwrite()
			})
		})
	}
}

// A choice is used up when the disks are in sync again. It does not apply to what a later verify finds.
func TestChoiceIsUsedOnce(t *testing.T) {
	playFinding(t, func(f *finding) {
		f.do(nA, command{Kind: replication.CmdInvalidatePeer, Peer: nB, KeepBitmap: true})
		f.settles()
		f.vol(nB).plant(corrupt * unit.SectorsPerBit)
		f.verify(nA, nB, 1)
		f.cut(nA, nB)
		f.write(nA, 0, 1)
		f.heal(nA, nB)
		f.settles()
		f.shows(1)
		f.overwrite()
	})
}

// The superblock has room for some dozens of ranges. More of them are stored as wider ones, and none is forgotten.
func TestMoreFindingsThanTheSuperblockHolds(t *testing.T) {
	play(t, 2, func(s *stage) {
		const scattered = allBlocks / 2
		f := &finding{stage: s, disks: 2}
		s.primary(nA)
		for i := range scattered {
			s.vol(nB).plant(unit.Sector(2 * i * unit.SectorsPerBit))
		}
		s.verify(nA, nB, scattered)
		s.expect(s.peer(nA, nB).FoundIsExposed, "the status does not say that a crash may copy some blocks")
		s.gets(nB, 0, func() {
			f.stop(nB)
			s.start(nB)
			f.settles()
		})
		s.expect(s.peer(nB, nA).Found > scattered*unit.SectorsPerBit, "B shows %d sectors", s.peer(nB, nA).Found)
		s.verify(nA, nB, scattered)
		s.gets(nB, scattered, func() { s.do(nB, command{Kind: replication.CmdInvalidate, KeepBitmap: true}) })
	})
}

// The image keeps the blocks from one verify, and the other disks keep them from a later one. The write in between
// needed no transaction of the activity log.
func TestImageWithAnOlderFinding(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, corrupt, 1)
		s.vol(nB).plant(corrupt * unit.SectorsPerBit)
		s.verify(nA, nB, 1)
		image := s.Nodes[nB].takeImages()
		s.write(nA, corrupt, 1)
		s.vol(nB).plant(corrupt * unit.SectorsPerBit)
		s.verify(nA, nB, 1)
		s.kill(nB)
		s.Nodes[nB].restore(image)
		s.start(nB)
	})
}

// A disk that was away during the verify does not know the blocks. An orderly return copies none of them.
func TestFindingBesideAnAbsentDisk(t *testing.T) {
	play(t, 3, func(s *stage) {
		f := &finding{stage: s, disks: 3}
		s.primary(nA)
		f.stop(nC)
		s.vol(nA).plant(corrupt * unit.SectorsPerBit)
		s.verify(nA, nB, 1)
		s.write(nA, 0, 1)
		s.start(nC)
		f.settles()
		s.expect(slices.Equal(f.version(nC), f.version(nB)), "C has %x", f.version(nC))
		s.expect(s.peer(nA, nB).FoundIsExposed, "the status does not say that a crash may copy the block")
		f.overwrite()
	}, majority)
}
