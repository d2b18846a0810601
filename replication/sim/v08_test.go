package sim

import (
	"fmt"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// A pair that has come from DRBD 8.4 keeps its v08 meta data, and may be given quorum and a tie-breaker.

func v08(s *stage) { s.Conf.MD, s.Conf.Slots = md.V08, 1 }

// The only entry of v08 belongs to the other disk, whichever node-id the client has.
func TestClientLeavesTheEntryOfV08ToTheDisk(t *testing.T) {
	for _, client := range []int{nB, nC} {
		other := nB + nC - client
		t.Run(fmt.Sprint("client ", client), func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.cut(other, nA, client)
				s.use(nA, 0, 10)
				s.gets(other, 10, func() { s.restartsAtRest(nA) })
			}, v08, majority, clients(client))
		})
	}
}

// A client holds the entry of v08 while it is the only peer. The entry has to count the writes of that time too.
func TestClientKeepsTheEntryOfV08UpToDate(t *testing.T) {
	for _, writer := range []int{nA, nC} {
		play(t, 3, func(s *stage) {
			s.cut(nB, nC)
			s.removesPeers(nA)
			s.admit(nC, nA)
			s.heal(nA, nC)
			s.use(writer, 0, 10)
			s.gets(nB, 10, func() { s.admit(nB, nA); s.endFaults() })
		}, v08, clients(nC))
	}
}

// B has stored a generation, but A has not heard so. The history of v08 has room for only two of the later ones.
func TestV08RemembersTheGenerationOfTheAbsentDisk(t *testing.T) {
	play(t, 3, func(s *stage) {
		had := s.vol(nB).storedGen()
		s.Nodes[nA].Command(promotion)
		s.Wait(Second, "B has stored a generation", func() bool { return !uuid.Same(s.vol(nB).storedGen(), had) })
		s.kill(nB)
		s.Run(30 * Second)
		s.secondary(nA)
		for block := range 12 {
			s.use(nA, block, 1)
			if block == 5 {
				s.attachesAgain(nA)
			}
		}
		s.restartsAtRest(nA)
	}, v08, majority, clients(nC))
}

func TestV08DoesNotOutgrowTheAbsentDisk(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.cut(nB, nA, nC)
		s.Try(s.Nodes[nA], command{Kind: replication.CmdResize, Size: 2 * allSectors})
		s.Run(Second)
		s.hasSizeOn(nA, allSectors)
	}, v08, majority, roomy, clients(nC))
}

// v08 meta data do not remember a removed peer. The record still shows that another disk has newer data.
func TestV08IsNotPromotedWithoutTheRemovedDisk(t *testing.T) {
	playRemovalOfTheCurrentDisk(t, func(*stage) {})
}

func TestV08KnowsTheOtherDiskAfterItsConversion(t *testing.T) {
	playRemovalOfTheCurrentDisk(t, func(s *stage) {
		f, err := mdfile.Open(s.vol(nA).place)
		s.expect(err == nil, "opening the meta data: %v", err)
		f.Super = f.Super.ToV09(nB)
		s.expect(f.StoreConverted() == nil, "the conversion has failed")
	})
}

func playRemovalOfTheCurrentDisk(t *testing.T, whileDetached func(*stage)) {
	play(t, 3, func(s *stage) {
		s.do(nA, detaching) // A stays a voter, which it would not if it were cut off.
		s.use(nB, 0, 10)
		s.cut(nB, nA, nC)
		whileDetached(s)
		s.attachAll()
		for _, n := range []int{nA, nC} {
			s.expect(s.delPeer(s.Nodes[n], s.Nodes[nB]), "del-peer is refused")
		}
		s.Run(30 * Second)
		s.refuses(nA, promotion)
		s.are(state.Outdated, nA)
		s.admit(nB, nA, nC)
	}, v08, majority, clients(nC))
}

// Two disks that shared the one slot of v08 would clear each other's bits.
func TestV08RefusesAThirdDisk(t *testing.T) {
	play(t, 3, func(s *stage) {
		declaresClient := func(client bool) {
			conf := s.Conf.PeerDev
			conf.Client = client
			s.do(nA, command{Kind: replication.CmdPeerDeviceOpts, Peer: nC, PeerDev: &conf})
		}
		s.do(nA, detaching)
		declaresClient(false)
		attach := s.vol(nA).Attach(s.Conf.Disk)
		s.Wait(10*Second, "the attach is answered", func() bool { return attach.Done })
		s.expect(!attach.OK() && strings.Contains(attach.Text, "Not enough free bitmap slots"), "the attach ended with %d %q", attach.Code, attach.Text)
		declaresClient(true)
		s.attachAll()
		s.are(state.UpToDate, nA)
	}, v08, majority, clients(nC))
}

func TestV08Runs(t *testing.T) {
	for seed := uint64(1); seed <= 20; seed++ {
		if l := RunCluster(Options{Seed: seed, Skewed: true, V08: true}); l.Fail != nil {
			t.Errorf("go run ./scripts/sim -cluster -skewed -v08 -seed %d: %v", seed, l.Fail)
		}
	}
}
