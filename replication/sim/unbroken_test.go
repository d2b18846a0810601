package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
)

// mishaps are single things that happen to the server nB, which the Primary can do without.
var mishaps = map[string]func(s *stage, primary int){
	"killed":             func(s *stage, _ int) { s.kill(nB) },
	"without power":      func(s *stage, _ int) { s.Nodes[nB].Kill(true) },
	"restarted":          func(s *stage, _ int) { s.kill(nB); s.start(nB) },
	"upgraded":           func(s *stage, _ int) { s.do(nB, command{Kind: replication.CmdHandOver}); s.kill(nB); s.start(nB) },
	"detached":           func(s *stage, _ int) { s.do(nB, detaching) },
	"attached again":     func(s *stage, _ int) { s.do(nB, detaching); s.vol(nB).Attach(s.Conf.Disk) },
	"invalidated":        func(s *stage, _ int) { s.Nodes[nB].Command(command{Kind: replication.CmdInvalidate, Peer: nA}) },
	"cut from a server":  func(s *stage, _ int) { s.cut(nB, nA) },
	"cut from a Primary": func(s *stage, p int) { s.cut(nB, p) },
	"reset":              func(s *stage, p int) { s.link(nB, p).Reset() },
	"leaves":             func(s *stage, p int) { s.leave(nB, p) },
	"paused":             func(s *stage, _ int) { s.Nodes[nB].Pause(3 * Second) },
}

// The applications of a client write without a pause, and no mishap costs a request.
func TestClientUnderUnbrokenLoad(t *testing.T) {
	for name, mishap := range mishaps {
		for kind, second := range map[string]int{"alone": -1, "beside a client": nD, "beside a server": nA} {
			t.Run(name+", "+kind, func(t *testing.T) {
				play(t, 4, func(s *stage) {
					s.primary(nC)
					if second >= 0 {
						s.primary(second)
						s.rewrites(second, 200, 12*Second)
					}
					s.rewrites(nC, 100, 12*Second)
					s.Run(s.rng.Between(1e6, 5e6))
					mishap(s, nC)
					s.Run(13 * Second)
					s.write(nC, 0, 2)
					if second >= 0 {
						s.secondary(second)
					}
				}, clients(nC, nD), twoPrimaries)
			})
		}
	}
}

// A migration ends as planned while its target writes without a pause.
func TestMigrationEndsUnderLoad(t *testing.T) {
	for name, end := range map[string]command{"demoted": demotion, "by force": deposing} {
		t.Run(name, func(t *testing.T) {
			eachMigration(t, func(s *stage, from, to int) {
				s.rewrites(to, 100, Second)
				s.write(from, 200, 1)
				s.do(from, end)
				s.Run(2 * Second)
				s.write(to, 4, 2)
			})
		})
	}
}

// The engine of one of two Primaries is replaced while the other writes without a pause.
func TestUpgradeInMigration(t *testing.T) {
	eachMigration(t, func(s *stage, from, to int) {
		s.rewrites(to, 100, 3*Second)
		s.Run(s.rng.Between(1e6, 5e6))
		s.Nodes[from].Command(command{Kind: replication.CmdHandOver})
		s.Run(3e6)
		s.replaceEngine(s.Nodes[from])
		s.Run(Second / 2)
		s.await("it is Primary again", func() bool { s.resumeAll(); return !s.resuming[s.Nodes[from]] })
		s.Run(4 * Second)
		s.write(to, 4, 2)
		s.write(from, 6, 2)
		s.secondary(from)
	})
}
