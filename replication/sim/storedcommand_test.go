package sim

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// These tests are of commands whose purpose is a change of the meta data. They succeed only when it is stored.

func TestCommandFailsIfItsChangeIsNotStored(t *testing.T) {
	apart := func(s *stage) { s.leave(nA, nB, nC) }
	primaryApart := func(s *stage) { s.primary(nA); apart(s) }
	for name, c := range map[string]struct {
		before func(*stage) // If it is nil, the disks are connected and were never used.
		cmd    command
	}{
		"outdate":                         {apart, outdating},
		"new-current-uuid":                {apart, command{Kind: replication.CmdNewCurrentUUID}},
		"new-current-uuid --clear-bitmap": {apart, command{Kind: replication.CmdNewCurrentUUID, ClearBitmap: true}},
		"invalidate-remote":               {primaryApart, command{Kind: replication.CmdInvalidatePeer, Peer: nB}},
		"the first sync is skipped":       {nil, command{Kind: replication.CmdNewCurrentUUID, ClearBitmap: true}},
		"the first sync is forced":        {nil, command{Kind: replication.CmdNewCurrentUUID, Force: true}},
	} {
		t.Run(name, func(t *testing.T) {
			s := &stage{Cluster: NewCluster(1, 3, DefaultPair()), unused: c.before == nil}
			run(t, s.World, func() {
				s.open()
				if c.before != nil {
					c.before(s)
				}
				s.Run(10 * Second)
				s.vol(nA).meta.MetaErrors = 1
				r := s.Try(s.Nodes[nA], c.cmd)
				s.expect(r.Done && !r.OK() && strings.Contains(r.Text, "meta data"), "the answer is %d %q", r.Code, r.Text)
				s.are(state.Diskless, nA)
			})
		})
	}
}

// A fence handler may run outdate while an earlier command is still being stored. The disk must not be promoted if its
// node loses power just after the handler has got its answer.
func TestOutdateWaitsForAnEarlierChange(t *testing.T) {
	for name, c := range map[string]struct {
		earlier command
		answer  state.RV
		disk    state.Disk
	}{
		"outdate":    {outdating, state.SSNothingToDo, state.Outdated},
		"invalidate": {command{Kind: replication.CmdInvalidate}, state.SSLowerThanOutdated, state.Inconsistent},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, 2, func(s *stage) {
				s.cut(nA, nB)
				b := s.Nodes[nB]
				s.vol(nB).meta.stick(10 * Second)
				b.Command(c.earlier)
				r := b.Command(outdating)
				s.Run(5 * Second)
				s.expect(!r.Done, "outdate was answered before the meta data were stored")
				s.Wait(30*Second, "the answer", func() bool { return r.Done })
				s.expect(r.Code == c.answer, "the answer is %d %q", r.Code, r.Text)
				b.Kill(true)
				s.start(nB)
				s.are(c.disk, nB)
				s.refuses(nB, promotion)
			})
		})
	}
}

// On a node that is Primary already, primary --force only gives a new volume its first data.
func TestForceOnAPrimaryFailsIfItIsNotStored(t *testing.T) {
	p := featurePair(1, nil)
	run(t, p.World, func() {
		p.bringUp()
		for _, n := range p.Nodes {
			n.AddVolume(1, p.Conf.Sectors, p.Conf.MD, p.Conf.Slots)
			p.addSecond(n)
			p.end(n.vols[1].Attach(p.diskConf(n.vols[1])))
		}
		p.Run(10 * Second)
		p.A.vols[1].meta.MetaErrors = 1
		r := p.A.Command(byForce)
		p.Wait(10*Second, "the answer", func() bool { return r.Done })
		if r.Code != state.SSIsDiskless {
			p.failf("the answer is %d %q", r.Code, r.Text)
		}
	})
}
