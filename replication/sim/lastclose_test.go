package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// A node leaves a Primary that an open has promoted. Its disk becomes Outdated only if that Primary is still in use, or
// if the Primary's shell does not say so in time.
func TestLeavingAPrimaryThatAnOpenHasPromoted(t *testing.T) {
	checked := command{Kind: replication.CmdCloseChecked, Peer: nB}
	cases := map[string]struct {
		shell  []command
		disk   state.Disk
		within int64
	}{
		"the last user has gone":    {[]command{demotion, checked}, state.UpToDate, 4 * Second},
		"the volume is in use":      {[]command{checked}, state.Outdated, 4 * Second},
		"the shell does not answer": {nil, state.Outdated, 9 * Second},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			for _, quorum := range []setup{func(*stage) {}, majority} {
				play(t, 3, func(s *stage) {
					s.do(nA, command{Kind: replication.CmdPrimary, Auto: true})
					s.write(nA, 0, 1)
					begin := s.now
					leaving := s.Nodes[nB].Command(command{Kind: replication.CmdDisconnect, Peer: nA})
					s.Run(500e6)
					s.expect(!leaving.Done, "the disconnect has not waited for the shell")
					for _, cmd := range c.shell {
						s.do(nA, cmd)
					}
					s.await("the disconnect", leaving.OK)
					s.expect(s.now-begin < c.within, "the disconnect took %d ms", (s.now-begin)/1e6)
					s.expect(s.vol(nB).Disk() == c.disk, "the disk that has left is %v", s.vol(nB).Disk())
					s.are(c.disk, nB)
				}, quorum)
			}
		})
	}
}
