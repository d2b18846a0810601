package storm

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// breakSomething does one thing that a pair has to bear.
func (s *storm) breakSomething() {
	s.t.Helper()
	weighted := []func(){
		s.badLine, s.badLine, s.badLine, s.cut, s.cut, s.hang,
		s.killSecondary, s.killSecondary, s.killPrimary, s.powerSecondary, s.powerPrimary, s.powerBoth,
		s.badDisk, s.slowDisk, s.detach, s.reconnect, s.invalidate, s.swapRoles, s.failOver, s.restart,
		s.upgrade, s.upgrade, s.crashUpgrading, s.grow,
	}
	if s.dual {
		weighted = append(weighted, s.twoPrimaries, s.twoPrimaries, s.twoPrimaries, s.twoPrimaries)
	}
	if s.isCorrupting {
		weighted = append(weighted, s.killPrimary, s.powerPrimary, s.grow, s.killAtOnce, s.killAtOnce, s.powerAtOnce, s.powerAtOnce, s.powerAtOnce)
	}
	weighted[s.r.IntN(len(weighted))]()
}

func (s *storm) secondary() int { return 1 - s.primary }

func (s *storm) ms(from, to int) time.Duration {
	return time.Duration(from+s.r.IntN(to-from)) * time.Millisecond
}

// badLine makes the line between the nodes bad, until something else does.
func (s *storm) badLine() {
	line := func() fault.Line {
		return []fault.Line{
			{}, {Loss: 1}, {Loss: 10}, {Duplicate: 5}, {Delay: s.ms(1, 30)}, {Jitter: s.ms(1, 10)}, {MBit: 10 + s.r.IntN(200)},
			{Loss: 3, Duplicate: 1, Delay: s.ms(0, 3), Jitter: s.ms(1, 5)},
		}[s.r.IntN(8)]
	}
	i, from, to := s.r.IntN(2), line(), line()
	s.step("line from %s %+v, to it %+v", s.node(i).Name, from, to)
	s.node(i).Wire().Set(from, to)
}

// cut loses all packets, or those of one direction.
func (s *storm) cut() {
	i, lost := s.r.IntN(2), fault.Line{Loss: 100}
	lines := [][2]fault.Line{{lost, lost}, {lost, {}}, {{}, lost}}[s.r.IntN(3)]
	d := s.ms(50, 4000)
	s.step("%s: packets from it lost %v%%, to it %v%%, for %v", s.node(i).Name, lines[0].Loss, lines[1].Loss, d)
	s.node(i).Wire().Set(lines[0], lines[1])
	time.Sleep(d)
	s.step("%s: good line", s.node(i).Name)
	s.node(i).Wire().Set(fault.Line{}, fault.Line{})
}

// hang stops a daemon for a while.
func (s *storm) hang() {
	i, d := s.r.IntN(2), s.ms(50, 6000)
	n := s.node(i)
	if !n.Daemon().Running() {
		return
	}
	s.step("%s hangs for %v", n.Name, d)
	n.Daemon().Signal(syscall.SIGSTOP)
	time.Sleep(d)
	n.Daemon().Signal(syscall.SIGCONT)
}

// kill ends a daemon as a crash does.
func (s *storm) kill(i int) (died bool) {
	s.announce(killedDaemon, i)
	return s.endDaemon(i)
}

func (s *storm) endDaemon(i int) (died bool) {
	n := s.node(i)
	if !n.Daemon().Running() {
		return false
	}
	s.step("%s: kill -9", n.Name)
	n.Kill()
	if i == s.primary {
		s.stopLoad()
	}
	return true
}

// cutPower has the node's disk lose what was not flushed, and its memory.
func (s *storm) cutPower(i int) {
	s.announce(powerCut, i)
	s.endPower(i)
}

func (s *storm) endPower(i int) {
	if !s.endDaemon(i) {
		return
	}
	n := s.node(i)
	lost, err := n.Disk(0).Fault().CutPower(s.r.Uint64())
	if err != nil {
		s.t.Fatalf("%s: %v", n.Name, err)
	}
	n.Run("sh", "-c", "rm -rf /run/urbd/*")
	s.step("%s: power failed, %d blocks lost", n.Name, lost)
	if i == s.primary {
		s.l.PowerLost()
	}
}

// restart ends a daemon as planned, and starts it again.
func (s *storm) restart() {
	i := s.r.IntN(2)
	n := s.node(i)
	if !n.Daemon().Running() {
		return
	}
	s.step("%s: restart", n.Name)
	n.Restart()
	if i == s.primary {
		s.stopLoad()
	}
}

func (s *storm) killSecondary() {
	if s.kill(s.secondary()) && s.r.IntN(2) == 0 {
		s.pause(1, 1000)
		s.boot(s.secondary())
	}
}

func (s *storm) killPrimary()    { s.kill(s.primary) }
func (s *storm) powerSecondary() { s.cutPower(s.secondary()) }
func (s *storm) powerPrimary()   { s.cutPower(s.primary) }

func (s *storm) powerBoth() {
	first := s.r.IntN(2)
	s.cutPower(first)
	s.cutPower(1 - first)
}

func (s *storm) killAtOnce()  { s.atOnce(killedDaemon, func(i int) { s.endDaemon(i) }) }
func (s *storm) powerAtOnce() { s.atOnce(powerCut, s.endPower) }

// atOnce ends both nodes of a whole pair, and neither sees the other go.
func (s *storm) atOnce(crash string, end func(int)) {
	s.repairFindings()
	s.pause(20, 200)
	s.announce(crash, 0, 1)
	for _, n := range s.c.Nodes {
		n.Daemon().Signal(syscall.SIGSTOP)
	}
	end(0)
	end(1)
}

// spareLast takes care that a Primary loses its disk only while its peer has the data. Otherwise
// the pair may lose writes that were not flushed, or need an operator. replication/sim/check.go lists those
// outcomes for the simulator. The storm can't tell them from defects, and would fail.
func (s *storm) spareLast(i int) (heal func()) {
	if i != s.primary || s.known {
		return func() {}
	}
	s.repairFindings()
	return func() {
		s.pause(50, 500)
		s.repairFindings()
	}
}

// badDisk has a disk fail.
func (s *storm) badDisk() {
	i := s.r.IntN(2)
	defer s.spareLast(i)()
	f := []fault.DiskFault{{Write: unix.EIO}, {Write: unix.ENOSPC}, {Read: unix.EIO}, {Flush: unix.EIO}, {Read: unix.EIO, Write: unix.EIO, Flush: unix.EIO}}[s.r.IntN(5)]
	s.step("%s: disk %+v", s.node(i).Name, f)
	s.bad = true
	s.announce(failingDisk, i)
	s.setDisk(i, f)
}

// slowDisk has a disk answer late, or not at all for a while.
func (s *storm) slowDisk() {
	i, f := s.r.IntN(2), fault.DiskFault{Delay: s.ms(1, 20)}
	if s.r.IntN(2) == 0 {
		f = fault.DiskFault{Hang: true}
	}
	d := s.ms(50, 3000)
	s.step("%s: disk %+v for %v", s.node(i).Name, f, d)
	s.setDisk(i, f)
	defer s.setDisk(i, fault.DiskFault{})
	begin := time.Now()
	if f.Hang {
		s.checkHealthBesideHangingDisk(s.node(i))
	}
	time.Sleep(d - time.Since(begin))
}

func (s *storm) setDisk(i int, f fault.DiskFault) {
	s.failing[i] = f.Read != 0 || f.Write != 0 || f.Flush != 0
	if err := s.node(i).Disk(0).Fault().Set(f); err != nil {
		s.t.Fatalf("%s: %v", s.node(i).Name, err)
	}
}

// try has an administrator do something that may be refused.
func (s *storm) try(i int, args ...string) {
	n := s.node(i)
	if !n.Daemon().Running() {
		return
	}
	_, err := n.Try(append([]string{"urbdadm"}, args...)...)
	s.step("%s: %v: %v", n.Name, args, err)
}

func (s *storm) detach() {
	s.bad = true
	i := s.r.IntN(2)
	defer s.spareLast(i)()
	s.try(i, "detach", native.Resource)
	s.pause(1, 500)
	s.try(i, "attach", native.Resource)
}

func (s *storm) reconnect() {
	i := s.r.IntN(2)
	s.try(i, "disconnect", native.Resource)
	s.pause(1, 500)
	s.try(i, "connect", native.Resource)
}

// invalidate is left out in rounds with corruption, where it could destroy the only good copy.
func (s *storm) invalidate() {
	if !s.isCorrupting {
		s.try(s.secondary(), "invalidate", native.Resource)
	}
}

// swapRoles is a planned hand-over. Nothing else may be broken.
func (s *storm) swapRoles() {
	s.repairFindings()
	s.stopLoad()
	s.step("%s hands over", s.node(s.primary).Name)
	s.node(s.primary).Run("urbdadm", "secondary", native.Resource)
	s.promote(s.secondary())
	s.startLoad()
}

// failOver has the Primary die for good, and the peer take over.
func (s *storm) failOver() {
	if s.protocol != "C" {
		return // the peer need not have what was acknowledged
	}
	s.repairFindings()
	old := s.primary
	s.kill(old)
	s.node(old).Run("sh", "-c", "rm -rf /run/urbd/*")
	s.node(1-old).Await("loss of the peer", (*native.Status).Alone)
	s.step("%s takes over", s.node(1-old).Name)
	s.promote(1-old, "--force") // Only the administrator knows that the old Primary is off.
	s.startLoad()
}
