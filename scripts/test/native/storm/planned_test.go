package storm

import (
	"strings"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// upgrade has another process take over; applications stay connected.
func (s *storm) upgrade() {
	i := s.r.IntN(2)
	n := s.node(i)
	if !n.Daemon().Running() {
		return
	}
	if s.r.IntN(4) == 0 {
		s.step("%s: upgrade to what is no daemon", n.Name)
		n.Fails("urbd", "upgrade", "/bin/true")
		return
	}
	s.step("%s: upgrade", n.Name)
	if _, err := n.TryUpgrade(); err != nil {
		if !strings.Contains(err.Error(), "this node has the only good data") {
			s.t.Fatal(err)
		}
		s.step("%s: refused, its peer depends on it", n.Name)
	}
}

// crashUpgrading has a daemon die while another one takes over.
func (s *storm) crashUpgrading() {
	i, after := s.r.IntN(2), s.ms(0, 700)
	n := s.node(i)
	if !n.Daemon().Running() {
		return
	}
	s.step("%s: upgrade, and kill -9 after %v", n.Name, after)
	s.announce(killedDaemon, i)
	successor := n.CrashUpgrading(after)
	s.step("%s: another one took over: %v", n.Name, successor)
	if i == s.primary { // its clients are connected, wait, or have lost it
		s.repairFindings()
		s.stopLoad()
	}
}

// mostMB is how large lower disks grow: they are in memory.
const mostMB = 128

// grow makes both lower disks larger, and the volume below its load. A node may die of it.
func (s *storm) grow() {
	if s.size+8 > mostMB {
		return
	}
	s.repairFindings()
	s.size += 4 * (1 + s.r.IntN(2))
	for _, n := range s.c.Nodes {
		n.Disk(0).Grow(s.size, 0)
	}
	asked, victim := s.r.IntN(2), s.r.IntN(6)
	s.step("lower disks of %d MiB, resize on %s", s.size, s.node(asked).Name)
	s.plot.meet(trouble{name: "a resize", nodes: s.c.Nodes})
	resized := make(chan error, 1)
	go func() {
		_, err := s.node(asked).Try("urbdadm", "resize", native.Resource)
		resized <- err
	}()
	if victim < 2 {
		s.pause(0, 200)
		s.kill(victim)
	}
	err := <-resized
	s.step("resized: %v", err)
	if err == nil {
		return
	}
	if victim >= 2 {
		s.t.Fatalf("resize: %v", err)
	}
	s.repairFindings()
	s.node(asked).Run("urbdadm", "resize", native.Resource)
}

// twoPrimaries has applications on both nodes for a while. What would part the nodes does not
// happen: both would go on, which is split brain.
func (s *storm) twoPrimaries() {
	s.repairFindings()
	other := s.secondary()
	s.step("%s is Primary, too", s.node(other).Name)
	s.node(other).Run("urbdadm", "primary", native.Resource)
	s.l.Start(s.node(other), native.Minor(other, 0), s.r.Uint64())
	for range 1 + s.r.IntN(3) {
		s.pause(50, 500)
		does := []func(){s.slowLine, s.laggingDisk, s.detach, s.upgrade}
		does[s.r.IntN(len(does))]()
	}
	s.pause(50, 500)
	if s.r.IntN(2) == 0 {
		s.loseOne()
		return
	}
	s.repairFindings()
	s.stopLoad()
	s.step("%s is Secondary again", s.node(other).Name)
	s.node(other).Run("urbdadm", "secondary", native.Resource)
	s.startLoad()
}

// loseOne kills one of two Primaries; the other one goes on.
func (s *storm) loseOne() {
	s.repairFindings()
	dies := s.r.IntN(2)
	s.step("%s: kill -9", s.node(dies).Name)
	s.announce(killedDaemon, dies)
	s.node(dies).Kill()
	s.node(dies).Run("sh", "-c", "rm -rf /run/urbd/*")
	s.primary = 1 - dies
	s.node(s.primary).Await("loss of the peer", (*native.Status).Alone)
	s.pause(50, 500)
}

// slowLine delays packets, and loses none.
func (s *storm) slowLine() {
	i, line := s.r.IntN(2), fault.Line{Delay: s.ms(0, 20), Jitter: s.ms(1, 10)}
	s.step("line from and to %s %+v", s.node(i).Name, line)
	s.node(i).Wire().Set(line, line)
}

// laggingDisk has a disk answer late for a while.
func (s *storm) laggingDisk() {
	i, f, d := s.r.IntN(2), fault.DiskFault{Delay: s.ms(1, 20)}, s.ms(50, 1000)
	s.step("%s: disk %+v for %v", s.node(i).Name, f, d)
	s.setDisk(i, f)
	time.Sleep(d)
	s.setDisk(i, fault.DiskFault{})
}
