package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// In these tests a Primary loses its disk when no other disk has the record's Next yet. No write was answered in that
// generation (rule ConfirmedWrites), so the disk is no split brain when it comes back (rule KeepConnecting).

// losesDiskInNext has A store a new generation of which no peer hears, and then lose its disk and its connections.
// It returns the write that waits for the generation.
func (s *stage) losesDiskInNext(peers []int) *operation {
	s.primary(nA)
	s.write(nA, 0, 2)
	s.cut(nA, nB)
	s.link(nA, nB).Heal()
	write := s.submit(nA, replication.OpWrite, 0) // It needs a new generation, because a disk was away.
	s.until("n0 uuid", func() {
		for _, peer := range peers {
			s.link(nA, peer).Cut()
		}
	})
	s.Run(Second / 10)
	s.do(nA, command{Kind: replication.CmdDetach, Force: true})
	s.cut(nA, peers...)
	s.Run(Second)
	return write
}

func TestPrimaryAttachesTheOnlyDiskOfTheNextGeneration(t *testing.T) {
	layouts := []struct {
		name           string
		peers, clients []int
	}{
		{"two disks", []int{nB}, nil},
		{"three disks", []int{nB, nC}, nil},
		{"a tie-breaker", []int{nB, nC}, []int{nC}},
	}
	steps := map[string]func(*stage){
		"restart": func(s *stage) { s.replaceEngine(s.Nodes[nA]) },
		"connect": func(s *stage) { s.healAll() },
		"attach":  func(s *stage) { s.vol(nA).Attach(s.Conf.Disk) },
	}
	orders := [][]string{
		{"connect", "attach"}, {"attach", "connect"},
		{"restart", "connect", "attach"}, {"restart", "attach", "connect"},
		{"connect", "restart", "attach"}, {"attach", "restart", "connect"},
	}
	for _, layout := range layouts {
		for copies, needs := range map[string]setup{"any copy": func(*stage) {}, "all copies": needsAllCopies} {
			for _, order := range orders {
				t.Run(fmt.Sprint(layout.name, "/", copies, "/", order), func(t *testing.T) {
					play(t, 1+len(layout.peers), func(s *stage) {
						write := s.losesDiskInNext(layout.peers)
						for _, step := range order {
							steps[step](s)
							s.Run(15 * Second)
						}
						s.Wait(120*Second, "an answer", func() bool { s.resumeAll(); return write.Done })
						s.ends(write, 0)
						s.are(state.UpToDate, nA, nB)
					}, suspending, needs, clients(layout.clients...))
				})
			}
		}
	}
}

func needsAllCopies(s *stage) { s.Conf.Res.Quorum.Redundancy = replication.QuorumAll }

func TestRunWithADetachInTheNextGeneration(t *testing.T) {
	if l := RunCluster(Options{Seed: 75248459, Skewed: true, Stalls: true, Lossy: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}
