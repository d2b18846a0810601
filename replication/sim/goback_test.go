package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// These tests are about a Primary without a disk that has taken the record's Next from a peer's disk, and loses that
// disk before a write is answered. The disks of the record's Gen are still current, so it must use them (rule
// AnnounceData).

// exposed returns the generation that the applications of a node see.
func (s *stage) exposed(n int) uint64 {
	_, shown, _ := s.Nodes[n].Core.Shown(0)
	return shown.UUID
}

// beginGenerationOnOneDisk has the client nD begin a generation that only nB stores, and then lose all disks. nA is
// down before, and nC hangs until its power fails. It returns the write that waits for the generation.
func (s *stage) beginGenerationOnOneDisk() *operation {
	s.primary(nD)
	s.write(nD, 0, 1)
	s.Run(Second)
	s.vol(nC).disk.stick(600 * Second)
	s.kill(nA)
	s.await("the loss of a disk", func() bool { return s.peer(nD, nA).Disk != state.UpToDate })
	write := s.submit(nD, replication.OpWrite, 0)
	s.until("n1 uuid", func() {})
	s.Run(100e6)
	s.Nodes[nC].Kill(true)
	s.vol(nC).disk.endFaults()
	s.cut(nD, nB)
	s.Run(30 * Second)
	return write
}

// meetDiskForAMoment has nD take the generation of nB's disk. nB is gone before it can answer.
func (s *stage) meetDiskForAMoment() {
	before := s.exposed(nD)
	s.link(nD, nB).Heal()
	s.until("n3 peer-disk v0 c1: DUnknown -> Consistent", s.link(nD, nB).Cut)
	s.expect(!uuid.Same(s.exposed(nD), before), "the Primary has not taken the disk's generation")
	s.kill(nB)
}

func TestPrimaryLosesTheOnlyDiskOfTheNextGeneration(t *testing.T) {
	for name, meanwhile := range map[string]func(*stage){
		"its daemon goes on":     func(*stage) {},
		"its daemon is replaced": func(s *stage) { s.replaceEngine(s.Nodes[nD]) },
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 4, func(s *stage) {
				write := s.beginGenerationOnOneDisk()
				s.meetDiskForAMoment()
				meanwhile(s)
				s.start(nA)
				s.start(nC)
				s.Wait(120*Second, "an answer", func() bool { s.resumeAll(); return write.Done })
				s.ends(write, 0)
				s.write(nD, 1, 1)
			}, clients(nD), suspending)
		})
	}
}

// The Primary's daemon dies before it has noted the next generation, and an operator outdates the disks. A third disk
// stays away, so only the word of the waiting Primary can make one of them UpToDate again (rule OwnDiskState).
func TestResumingPrimaryUsesAnOutdatedDiskOfTheNextGeneration(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nD)
		s.write(nD, 0, 1)
		s.kill(nA)
		s.Run(Second)
		write := s.submit(nD, replication.OpWrite, 0)
		s.until("n1 uuid", func() { s.after(0, s.Nodes[nD].KillEngine) })
		s.Run(5 * Second)
		s.cut(nB, nC)
		s.do(nB, command{Kind: replication.CmdOutdate})
		s.do(nC, command{Kind: replication.CmdOutdate})
		s.heal(nB, nC)
		s.start(nD)
		s.Nodes[nD].Reissue()
		s.Run(5 * Second)
		s.primary(nD)
		s.ends(write, 0)
	}, clients(nD), suspending)
}

// The Primary's disk fails to store the next generation. The target of its resync has just inherited that generation,
// and fails to store it too. Neither node may become a current voter of it.
func TestRunInWhichNoDiskStoresTheNextGeneration(t *testing.T) {
	if l := RunCluster(Options{Seed: 99104377, Skewed: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}
