package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication/state"
)

// A node removes all its peers, writes, and then has only its meta data to remember by. The peers must get just those
// writes when they are configured again, and no split brain may be reported.
func TestWritesWithoutPeersAreRemembered(t *testing.T) {
	for _, nodes := range []int{2, 3} {
		for name, forget := range map[string]func(s *stage){
			"restart": func(s *stage) {
				s.kill(nA)
				s.start(nA)
			},
			"detach": func(s *stage) {
				s.do(nA, detaching)
				s.attachAll()
				s.are(state.UpToDate, nA)
				for _, peer := range s.Nodes[nB:] {
					s.addPeer(s.Nodes[nA], peer)
				}
			},
		} {
			t.Run(fmt.Sprint(nodes, " nodes, ", name), func(t *testing.T) {
				play(t, nodes, func(s *stage) {
					for _, peer := range s.Nodes[nB:] {
						s.expect(s.delPeer(s.Nodes[nA], peer), "del-peer is refused")
					}
					s.use(nA, 0, 10)
					s.Run(30 * Second)
					s.gets(nB, 10, func() { forget(s); s.mend() })
				})
			})
		}
	}
}
