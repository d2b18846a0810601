package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// ages leaves A with the newest data, B without its last blocks, and C without as many more; none is connected.
func (s *stage) ages(blocks int) {
	s.cut(nC, nA, nB)
	s.use(nA, 0, blocks)
	s.cut(nB, nA)
	s.use(nA, blocks, blocks)
}

// behind leaves the last node without some blocks, and not connected.
func (s *stage) behind(blocks int) {
	last := len(s.Nodes) - 1
	for n := range last {
		s.cut(last, n)
	}
	s.use(nA, 0, blocks)
}

func TestScenario_ahead_behind(t *testing.T) {
	for _, n := range []int{2, 3} {
		play(t, n, func(s *stage) {
			s.primary(nA)
			s.link(nA, nB).Min, s.link(nA, nB).Max = 100e6, 100e6
			s.busy(nA, func() bool { return s.peer(nB, nA).Repl == state.Behind })
			s.endFaults()
			s.never("conn Connected ->")
		}, async, func(s *stage) { s.Conf.Net.OnCongestion, s.Conf.Net.CongFill = replication.OCPullAhead, 64 })
	}
}

func TestScenario_attach_concurrent(t *testing.T) {
	for _, missed := range []int{0, 3} {
		play(t, 3, func(s *stage) {
			s.do(nB, detaching)
			s.do(nC, detaching)
			s.use(nA, 0, missed)
			s.gets(nC, missed, s.attachAll)
			s.never("conn Connected ->")
		})
	}
}

func TestScenario_peer_acks(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 10)
		s.Run(Second)
		s.cut(nB, nC)
		s.write(nA, 10, 10)
		s.Run(Second)
		s.expect(s.peer(nB, nC).OutOfSync == 0, "bits for what both have")
		s.cues["n0 -> n1 P_PEER_ACK"] = func() { s.isolate(s.Nodes[nA]) }
		s.write(nA, 20, 1)
		s.await("a bit for what nobody has told of", func() bool { return s.peer(nB, nC).OutOfSync == unit.SectorsPerBit })
	})
}

func TestScenario_brief_resync_oos(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.cut(nB, nC)
		s.write(nC, 0, 1)
		s.link(nA, nC).Min, s.link(nA, nC).Max = 200e6, 200e6
		s.link(nB, nC).Heal()
		s.busy(nC, func() bool { return s.peer(nC, nB).Disk == state.UpToDate })
	}, clients(nC))
}

func TestScenario_busy_resync(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.do(nA, byForce)
		s.busy(nA, s.InSync)
	}, unused, slowly)
}

func TestScenario_busy_resync_start(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.behind(50)
		s.link(nA, nB).Min, s.link(nA, nB).Max = 100e6, 150e6
		s.primary(nA)
		s.healAll()
		s.busy(nA, s.InSync)
	}, async)
}

func TestScenario_checksum_resync(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.use(nA, 0, 20)
		for _, n := range []int{nA, nB} {
			s.damage(n, 3)
			s.vol(n).disk.stick(Second)
			clear(s.Cover)
			s.do(n, command{Kind: replication.CmdInvalidate})
			s.endFaults()
			s.expect(s.Cover["sent P_RS_DATA_REPLY"] == 1, "%d answers had data", s.Cover["sent P_RS_DATA_REPLY"])
		}
	}, func(s *stage) { s.Conf.Net.CsumsAlg = "sha1" })
}

func TestScenario_force_resync(t *testing.T) {
	for _, n := range []int{2, 3} {
		play(t, n, func(s *stage) {
			s.damage(nB, 7)
			s.gets(nB, allBlocks, func() { s.do(nA, command{Kind: replication.CmdNewCurrentUUID, Force: true}) })
			s.expect(s.Nodes[nA].vols[1].Disk() == state.Inconsistent, "the other volume has changed")
			s.do(nB, command{Kind: replication.CmdNewCurrentUUID, Vol: 1, Force: true})
		}, unused, twoVolumes)
	}
}

// The command does not have to wait for the peer. It may come before, or at any moment of, their handshake.
func TestForceResyncMeetsHandshake(t *testing.T) {
	for _, n := range []int{2, 3} {
		for delay := int64(0); delay < 4e6; delay += 100e3 {
			play(t, n, func(s *stage) {
				s.damage(nB, 7)
				for other := 1; other < n; other++ {
					s.kill(other)
				}
				s.Run(Second)
				s.restartAll()
				s.until("n0 connection up", func() {
					s.after(delay, func() { s.Nodes[nA].Command(command{Kind: replication.CmdNewCurrentUUID, Force: true}) })
				})
				s.Run(Second)
				s.are(state.UpToDate, nA)
			}, unused)
		}
	}
}

// verify compares two disks, and checks how many blocks differ.
func (s *stage) verify(a, b, want int) {
	s.do(a, command{Kind: replication.CmdVerify, Peer: uint8(b), Stop: replication.VerifyFrom})
	s.await("the end of a verify", func() bool { return s.peer(a, b).Repl == state.Established && s.peer(b, a).Repl == state.Established })
	s.Run(Second)
	for _, found := range []uint64{s.peer(a, b).OutOfSync, s.peer(b, a).OutOfSync} {
		s.expect(int(found) == want*unit.SectorsPerBit, "%d sectors differ, want %d blocks", found, want)
	}
}

func TestScenario_invalidate(t *testing.T) {
	for _, n := range []int{2, 3} {
		for keep, blocks := range map[bool]int{false: allBlocks, true: 1} {
			for _, c := range []struct {
				on  int
				cmd command
			}{{nB, command{Kind: replication.CmdInvalidate}}, {nB, command{Kind: replication.CmdInvalidate, FromPeer: true, Peer: nA}},
				{nA, command{Kind: replication.CmdInvalidatePeer, Peer: nB}}} {
				play(t, n, func(s *stage) {
					s.damage(nB, 9)
					s.verify(nA, nB, 1)
					c.cmd.KeepBitmap = keep
					s.gets(nB, blocks, func() { s.do(c.on, c.cmd) })
				})
			}
		}
	}
}

func TestScenario_resync(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.ages(10)
		s.gets(nC, 20, func() { s.heal(nC, nA) })
		s.cut(nC, nA)
		s.use(nC, 30, 5)
		s.gets(nB, 25, func() { s.heal(nB, nC) }) // what C got from A it does not know B to have
		s.heal(nA, nB)
		s.are(state.UpToDate, nA)
		s.gets(nA, 0, func() { s.heal(nA, nC) })
	})
}

func TestScenario_resync_after_failover_to_dless(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 2)
		s.kill(nA)
		s.cut(nA, nC)
		s.primary(nC)
		s.write(nC, 1, 2)
		s.start(nA)
		s.are(state.Outdated, nA)
		s.heal(nA, nC)
		s.are(state.UpToDate, nA)
	}, clients(nC))
}

func TestScenario_resync_after_primary_crash(t *testing.T) {
	play(t, 3, func(s *stage) {
		for i := range 10 {
			s.primary(nA)
			s.write(nA, i, 1)
			s.submit(nA, replication.OpWrite, i)
			s.Run(s.rng.Between(0, 300e3))
			s.kill(nA)
			s.endFaults()
		}
	})
}

func TestScenario_resync_based_on_disk_states(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nC, nA, nB)
		s.do(nC, command{Kind: replication.CmdInvalidate})
		s.gets(nC, allBlocks, s.endFaults)
		s.cut(nC, nA, nB)
		s.do(nC, command{Kind: replication.CmdOutdate})
		s.gets(nC, 0, s.endFaults)
	})
}

func TestScenario_resync_between_targets(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.ages(150)
		s.heal(nA, nB, nC)
		s.syncs(nA, nC)
		s.heal(nB, nC)
		s.cut(nA, nC)
		s.are(state.UpToDate, nB, nC)
	}, slowly)
}

func TestScenario_resync_chain_close(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.ages(10)
		s.heal(nB, nA, nC)
		s.are(state.UpToDate, nB, nC)
		s.gets(nC, 0, func() { s.heal(nA, nC) })
	})
}

// One block has data, and only one answer carries any: beside a kernel, and between two of urbd that look for holes as
// the daemon does.
func TestScenario_resync_discard(t *testing.T) {
	lookingForHoles := func(s *stage) {
		s.prepare = func() { s.vol(nA).Limits.Thin, s.vol(nB).Limits.Thin = true, true }
	}
	for _, granularity := range []uint32{4096, 65536, 1 << 20} {
		for _, peers := range []setup{allLikeKernels, lookingForHoles} {
			play(t, 2, func(s *stage) {
				s.use(nA, 0, 1)
				s.do(nB, command{Kind: replication.CmdInvalidate})
				s.endFaults()
				s.expect(s.Cover["sent P_RS_DATA_REPLY"] == 1, "granules of %d bytes: %d answers had data", granularity, s.Cover["sent P_RS_DATA_REPLY"])
			}, peers, func(s *stage) { s.Conf.Disk.RSDiscardGran = granularity })
		}
	}
}

func TestScenario_resync_double_target(t *testing.T) {
	for _, granularity := range []uint32{0, 65536} {
		play(t, 3, func(s *stage) {
			s.gets(nC, allBlocks, func() { s.do(nA, byForce); s.endFaults() })
			s.expect(s.peer(nB, nC).Received+s.peer(nC, nB).Received == 0, "the targets have synchronised each other")
		}, unused, func(s *stage) { s.Conf.Disk.RSDiscardGran = granularity })
	}
}

func TestScenario_resync_downstream_upstream(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.ages(10)
		s.gets(nC, 10, func() { s.heal(nB, nC) })
		s.gets(nC, 10, func() { s.heal(nA, nB) })
	})
}

func TestScenario_resync_upstream_downstream(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.ages(10)
		s.gets(nB, 10, func() { s.heal(nA, nB) })
		s.gets(nC, 20, func() { s.heal(nB, nC) })
	})
}

// missEnd has the source of a resync miss its end.
func (s *stage) missEnd() {
	s.behind(5)
	s.link(nA, nB).Heal()
	s.until("n1 disk v0 c-1: Inconsistent -> UpToDate", s.link(nA, nB).Cut)
	s.cut(nA, nB)
}

func TestScenario_resync_finish(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.missEnd()
		s.use(nA, 10, 3)
		s.gets(nB, 3, s.endFaults)
	})
}

func TestScenario_resync_missed_end_no_bits(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.missEnd()
		clear(s.Cover)
		s.endFaults()
		s.never("WFBitMap")
	})
}

func TestScenario_resync_finish2(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.ages(100)
		s.heal(nA, nC, nB)
		s.heal(nB, nC)
		clear(s.Cover)
		s.endFaults()
		s.expect(s.Cover["disk UpToDate -> Outdated"] == 0, "a target was outdated")
	}, slowly)
}

func TestScenario_resync_from_weak(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.behind(200)
		s.heal(nB, nC)
		s.syncs(nB, nC)
		s.primary(nA)
		s.write(nA, 0, 2)
		s.Run(30 * Second)
		s.are(state.Inconsistent, nC)
		s.kill(nA)
		s.are(state.UpToDate, nB, nC)
	}, slowly)
}

func TestScenario_resync_initial(t *testing.T) {
	for _, others := range [][]int{{nB}, {nB, nC, nD, nE}} {
		play(t, 1+len(others), func(s *stage) {
			s.cut(nA, others...)
			s.do(nA, byForce)
			s.write(nA, 0, 10)
			for _, n := range others {
				s.gets(n, allBlocks, func() { s.heal(nA, n) })
			}
		}, unused)
	}
}

func TestScenario_resync_interrupt_conflict(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.behind(200)
		s.primary(nA)
		s.heal(nC, nA)
		s.syncs(nA, nC)
		s.write(nA, 0, 1)
		s.vol(nB).disk.stick(10 * Second)
		op := s.submit(nA, replication.OpWrite, 100)
		s.Run(5 * Second)
		s.cut(nA, nC)
		s.ends(op, 0)
	}, slowly)
}

func TestScenario_resync_interrupt_variants(t *testing.T) {
	for _, kind := range []setup{slowly, func(s *stage) { s.Conf.Net.CsumsAlg = "sha1" }, func(s *stage) { s.Conf.Disk.RSDiscardGran = 0 }} {
		for _, end := range []func(*stage){func(s *stage) { s.leave(nC, nA) }, func(s *stage) { s.cut(nC, nA) }, func(s *stage) { s.kill(nC) }} {
			play(t, 3, func(s *stage) {
				s.behind(150)
				s.heal(nC, nA)
				s.syncs(nA, nC)
				end(s)
				s.Run(Second)
				p := s.peer(nA, nC)
				s.expect(p.Pending+p.Unacked+p.RSLeft == 0 && p.OutOfSync > 0, "after a resync: %+v", p)
				s.endFaults()
				s.do(nA, command{Kind: replication.CmdVerify, Peer: nC, Stop: replication.VerifyFrom})
				s.Run(Second)
				end(s)
			}, slowly, kind)
		}
	}
}

func TestScenario_resync_multiple_interrupt(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nB, nC)
		s.do(nA, byForce)
		s.syncs(nA, nB)
		s.syncs(nA, nC)
		s.cut(nA, nB, nC)
		s.heal(nB, nC)
		s.are(state.Inconsistent, nB, nC)
		s.gets(nB, allBlocks-s.written(nB), s.endFaults)
	}, unused, slowly)
}

func TestScenario_resync_reconciliation(t *testing.T) {
	for _, less := range []int{nB, nC} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 1)
			s.Run(Second)
			s.link(nA, less).Cut()
			s.write(nA, 1, 3)
			s.Run(100e6)
			s.gets(less, 3, func() { s.kill(nA); s.cut(nA, less) })
			s.CheckSettled()
		}, async)
	}
}

func TestScenario_resync_source_becomes_target(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.ages(200)
		s.heal(nB, nC)
		s.syncs(nB, nC)
		s.heal(nA, nB)
		s.syncs(nA, nB)
		s.expect(s.peer(nC, nB).Repl != state.SyncTarget, "a resync from an Inconsistent disk")
		s.are(state.UpToDate, nB, nC)
	}, slowly)
}

func TestScenario_resync_target_primary(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.behind(200)
		s.cut(nA, nB)
		s.heal(nC, nA)
		s.syncs(nA, nC)
		s.primary(nC)
		s.busy(nC, func() bool { return s.vol(nC).Disk() == state.UpToDate })
		s.heal(nC, nB)
		s.are(state.UpToDate, nB)
	}, slowly)
}

func TestScenario_resync_target_promote(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.do(nA, byForce)
		s.secondary(nA)
		s.syncs(nA, nB)
		s.use(nB, 400, 3)
		for n := range s.Nodes {
			s.kill(n)
		}
	}, unused, slowly)
}

func TestScenario_resync_target_promote_interrupt(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.do(nA, byForce)
		s.secondary(nA)
		s.syncs(nA, nB)
		s.cut(nA, nB)
		s.refuses(nB, promotion)
		s.use(nC, 0, 3)
		s.heal(nA, nB)
		s.use(nB, 2, 3)
	}, unused, slowly, clients(nC))
}

func TestScenario_resync_to_older(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nC, nA, nB)
		s.cut(nA, nB)
		s.forNothing(func() { s.use(nA, 0, 3) })
		s.gets(nA, 3, func() { s.discard(nA, nB) })
		s.primary(nA)
		s.write(nA, 5, 1)
	})
}

func TestScenario_resync_w_dless_pri(t *testing.T) {
	for _, order := range [][]int{{nA, nC}, {nC, nA}, nil} {
		for _, blocks := range []int{0, 1, 100} {
			play(t, 3, func(s *stage) {
				s.primary(nC)
				s.cut(nB, nA, nC)
				s.write(nC, 0, blocks)
				s.gets(nB, blocks, func() { s.heal(nB, order...); s.endFaults() })
			}, clients(nC))
		}
	}
}

func TestScenario_resync_write_during_pause(t *testing.T) {
	for _, n := range []int{2, 3} {
		play(t, n, func(s *stage) {
			s.do(nA, byForce)
			s.syncs(nA, nB)
			s.do(nB, command{Kind: replication.CmdPauseSync, Peer: nA})
			s.write(nA, 0, 100)
			s.are(state.Inconsistent, nB)
			s.do(nB, command{Kind: replication.CmdResumeSync, Peer: nA})
			s.endFaults()
			s.verify(nA, nB, 0)
		}, unused, slowly)
	}
}

func TestScenario_revert_older_data(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.forNothing(func() { s.behind(4) })
		s.gets(nA, 4, func() { s.discard(nA, nB) })
	})
}

func TestScenario_split_brain(t *testing.T) {
	for _, others := range [][]int{{nB}, {nB, nC}} {
		play(t, 1+len(others), func(s *stage) {
			for range 10 {
				s.cut(nA, others...)
				s.forNothing(func() { s.use(nA, 0, 2) })
				s.use(nB, 1, 2)
				s.splits(nA, nB)
				s.gets(nA, 3, func() { s.discard(nA, nB) })
				s.endFaults()
			}
		})
	}
}

func TestScenario_switch_sync_source(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.behind(200)
		s.heal(nC, nA, nB)
		s.syncs(nA, nC)
		s.kill(nA)
		s.syncs(nB, nC)
		s.are(state.UpToDate, nC)
	}, slowly)
}

func TestScenario_unstable_retry(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.cut(nC, nA, nB, nD)
		s.primary(nD)
		s.write(nD, 0, 10)
		s.heal(nC, nA, nB)
		s.are(state.Outdated, nC)
		s.gets(nC, 10, func() { s.heal(nC, nD) })
	}, clients(nD))
}

func TestScenario_verify(t *testing.T) {
	for _, n := range []int{2, 3} {
		play(t, n, func(s *stage) {
			s.primary(nA)
			for _, b := range []int{0, 77, 78, allBlocks - 1} {
				s.damage(nB, b)
			}
			s.cues["Out of sync: start=4088, size=8"] = func() {}
			s.verify(nA, nB, 4)
			s.gets(nB, 4, func() { s.do(nB, command{Kind: replication.CmdInvalidate, KeepBitmap: true}) })
			s.verify(nA, nB, 0)
		})
	}
}

func TestScenario_verify_target_becomes_inconsistent(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.do(nA, command{Kind: replication.CmdVerify, Peer: nB, Stop: replication.VerifyFrom})
		s.Run(Second)
		s.do(nC, command{Kind: replication.CmdInvalidatePeer, Peer: nB})
		s.Run(Second)
		s.expect(!s.peer(nA, nB).Repl.Verifying(), "the verify goes on")
	}, slowly)
}

func TestScenario_write_during_resync(t *testing.T) {
	for _, slow := range []int{nA, nB} {
		play(t, 3, func(s *stage) {
			s.primary(nC)
			s.link(nC, slow).Min, s.link(nC, slow).Max = 30e6, 60e6
			s.do(nB, command{Kind: replication.CmdInvalidate})
			s.busy(nC, s.InSync)
		}, clients(nC))
	}
}

// Writes that have reached one of two Secondaries are no differences.
func TestVerifyWhileAThirdWrites(t *testing.T) {
	for _, slow := range []int{nB, nC} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.link(nA, slow).Min, s.link(nA, slow).Max = 100e6, 200e6
			s.do(nB, command{Kind: replication.CmdVerify, Peer: nC, Stop: replication.VerifyFrom})
			s.busy(nA, func() bool { return s.peer(nB, nC).Repl == state.Established })
			s.never("out-of-sync")
		}, slowly)
	}
}

// Nor are those that a Secondary has missed, which is yet to notice that the Primary went on without it.
func TestVerifyWithOneThatIsLeftBehind(t *testing.T) {
	for _, behind := range []int{nB, nC} {
		play(t, 3, func(s *stage) {
			s.primary(nA)
			s.write(nA, 0, 1)
			s.do(nB, command{Kind: replication.CmdVerify, Peer: nC, Stop: replication.VerifyFrom})
			s.link(nA, behind).Cut()
			s.do(nA, command{Kind: replication.CmdDisconnect, Peer: uint8(behind), Force: true})
			s.write(nA, 20, 100)
			s.await("the end of the verify", func() bool { return !s.peer(nB, nC).Repl.Verifying() })
			s.never("out-of-sync")
		}, slowly)
	}
}

// Nor are those that are marked already, because a Primary without quorum has said that the peer lacks them.
func TestVerifyWithOneThatHasMissedAWrite(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.Run(Second)
		s.do(nB, command{Kind: replication.CmdVerify, Peer: nC, Stop: replication.VerifyFrom})
		s.vol(nB).vote.broken = true // A loses its quorum, and begins no generation.
		s.link(nA, nC).Cut()
		s.submit(nA, replication.OpWrite, 60)
		s.Run(10e6)
		s.do(nA, command{Kind: replication.CmdDisconnect, Peer: nC, Force: true})
		s.await("the end of the verify", func() bool { return !s.peer(nB, nC).Repl.Verifying() })
		s.never("out-of-sync")
		s.vol(nB).vote.broken = false
	}, slowly, suspending)
}

// Nor is a write that comes between the two reads of a block, if its Primary has been demoted by the second read.
func TestVerifyOutlastsThePrimary(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.link(nB, nC).Min, s.link(nB, nC).Max = 200e6, 200e6
		s.do(nB, command{Kind: replication.CmdVerify, Peer: nC, Stop: replication.VerifyFrom})
		s.until("n2 -> n1 P_OV_REPLY v0 sector 0 ", func() {
			s.submit(nA, replication.OpWrite, 0).then = func(*operation) { s.Nodes[nA].Command(demotion) }
		})
		s.await("the end of the verify", func() bool { return !s.peer(nB, nC).Repl.Verifying() })
		s.never("out-of-sync")
	}, slowly)
}

// A node verifies with all its peers at once.
func TestVerifyWithTwoPeers(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.damage(nC, 5)
		s.link(nA, nB).Min, s.link(nA, nB).Max = 5e6, 5e6
		s.vol(nB).disk.stick(100e6)
		s.vol(nC).disk.stick(200e6)
		s.Nodes[nA].Command(command{Kind: replication.CmdVerify, Peer: nB, Stop: replication.VerifyFrom})
		s.verify(nA, nC, 1)
		s.never("conn Connected ->")
		s.do(nC, command{Kind: replication.CmdInvalidate, KeepBitmap: true})
	})
}

// A Secondary cannot know that a third node has repaired what its verify found. It keeps the marks until it verifies again.
func TestVerifyAfterARepairByAThirdNode(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.damage(nB, 7)
		s.verify(nC, nB, 1)
		s.gets(nB, allBlocks, func() { s.do(nA, command{Kind: replication.CmdInvalidatePeer, Peer: nB}) })
		s.expect(s.peer(nC, nB).OutOfSync > 0, "the mark of the verify has gone")
		s.verify(nC, nB, 0)
	})
}

// A second invalidate names another source, and sets the bits that the running resync has cleared already.
func TestInvalidateDuringAResyncFromAnotherSource(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 2)
		s.do(nB, command{Kind: replication.CmdInvalidate, FromPeer: true, Peer: nA})
		s.syncs(nA, nB)
		s.Run(2 * Second)
		s.do(nB, command{Kind: replication.CmdInvalidate, FromPeer: true, Peer: nC})
		s.are(state.UpToDate, nB)
	}, slowly)
}
