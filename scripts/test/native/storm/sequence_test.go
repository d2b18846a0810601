package storm

import (
	"sync"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
)

// sequences are strikes of several steps that aim at the moments in which a cluster decides who
// may write. Single strikes meet in this order too seldom for a storm of some minutes.
var sequences = []func(*strike){(*strike).partWithoutPrimary, (*strike).dieAfterLosingPeer, (*strike).rollTooFast}

// partWithoutPrimary parts a node from others while no node is Primary. Then all are promoted.
func (s *strike) partWithoutPrimary() {
	reopen := s.closeEverywhere()
	s.awaitNoPrimary()
	m := s.diskVictim()
	if s.r.IntN(3) == 0 {
		defer s.spoil([]*member{m}, []*member{s.otherDisk()}, dead, true)()
		m.awaitLossOfPeer()
		m = oneOf(s.r, s.members...)
	}
	m.adm("disconnect")
	defer m.reconnect(native.Resource, s.except(m))
	reopen()
	var all sync.WaitGroup
	for _, m := range s.members {
		all.Go(func() { m.adm("primary") })
	}
	all.Wait()
	time.Sleep(between(s.r, 1500, 3000))
}

// dieAfterLosingPeer ends the Primary a moment after it has gone on without a disk, which may not
// have noticed yet.
func (s *strike) dieAfterLosingPeer() {
	for _, m := range s.members {
		if m.application.Load() != nil {
			s.victim = m
		}
	}
	peer := s.otherDisk()
	s.withVictim(func(m *member) {
		heal := s.spoil([]*member{m}, []*member{peer}, dead, true)
		if s.r.IntN(2) == 0 {
			m.awaitLossOfPeer()
		} else {
			what := native.Resource + ":" + peer.name
			m.try("urbdadm", "disconnect", "--force", what)
			defer m.reconnect(what, []*member{peer})
		}
		time.Sleep(between(s.r, 20, 400))
		start := m.boot
		if s.r.IntN(2) == 0 {
			m.kill()
		} else {
			s.powerOff(s.r.Uint64(), m)
			start = m.powerOn
		}
		time.Sleep(between(s.r, 3000, 6000))
		heal()
		start()
	})
}

// rollTooFast takes one disk away, and a second one before the first is back. So the first one
// returns with old data, while the newer data are out of reach.
func (s *strike) rollTooFast() {
	first := s.diskVictim()
	second := s.otherDisk()
	s.withDaemons([]*member{first, second}, func(free []*member) {
		if len(free) < 2 {
			return
		}
		firstReturns := s.takeDiskAway(first)
		s.awaitWrites(4 * time.Second)
		time.Sleep(between(s.r, 100, 500))
		reopen := func() {}
		if s.r.IntN(3) > 0 {
			reopen = s.closeEverywhere()
			s.awaitNoPrimary()
		}
		secondReturns := s.takeDiskAway(second)
		firstReturns()
		reopen()
		time.Sleep(between(s.r, 1500, 4000))
		secondReturns()
	})
}

// takeDiskAway makes the disk of a node unavailable in one of several ways.
func (s *strike) takeDiskAway(m *member) (bringBack func()) {
	switch s.r.IntN(4) {
	case 0:
		s.powerOff(s.r.Uint64(), m)
		return m.powerOn
	case 1:
		m.stopService()
		if m.adm("down") {
			return m.up
		}
		m.owe("adjust") // It may have got half way.
		return func() {}
	}
	m.owe("attach")
	m.adm("detach")
	return func() { m.adm("attach") }
}

// otherDisk draws a node with a disk that is not the victim.
func (s *strike) otherDisk() *member {
	for {
		if m := oneOf(s.r, s.disks...); m != s.victim {
			return m
		}
	}
}

func (c *cluster) awaitNoPrimary() {
	for _, m := range c.members {
		until(2*time.Second, func() bool { return m.status().Role != "Primary" })
	}
}

func (m *member) awaitLossOfPeer() {
	until(noticeWithin, func() bool { return !m.status().Connected() })
}

// noticeWithin is how long a running daemon may take to notice that its peers are gone: ping-int
// and ping-timeout, and as much again for a busy machine.
const noticeWithin = 5 * time.Second
