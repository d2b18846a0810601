package storm

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// strike is one fault or one command of an operator. It lasts for a while, beside others, and
// then takes itself back.
type strike struct {
	*cluster
	r             *rand.Rand
	victim, other *member
}

// strikes lists each kind as often as it is to happen.
var strikes = []func(*strike){
	(*strike).crash, (*strike).crash, (*strike).crash,
	(*strike).powerOne, (*strike).powerOne, (*strike).powerOne, (*strike).powerTwo, (*strike).powerAll,
	(*strike).freeze, (*strike).freeze, (*strike).restart, (*strike).upgrade, (*strike).upgrade,
	(*strike).isolate, (*strike).isolate, (*strike).isolate, (*strike).cutLink, (*strike).cutLink, (*strike).cutLink,
	(*strike).cutOneWay, (*strike).cutOneWay, (*strike).split, (*strike).lag, (*strike).lag,
	(*strike).detach, (*strike).detach, (*strike).detach, (*strike).failDisk, (*strike).failDisk, (*strike).hangDisk,
	(*strike).disconnect, (*strike).disconnect, (*strike).disconnect, (*strike).down, (*strike).down,
	(*strike).move, (*strike).move, (*strike).closeAll, (*strike).closeAll, (*strike).promoteAnyway, (*strike).promoteAnyway,
}

// newStrike draws the nodes of a strike. Unless a victim is given, half of the strikes hit the node
// that runs the service.
func (c *cluster) newStrike(seed uint64, victim *member) *strike {
	s := &strike{cluster: c, r: rand.New(rand.NewPCG(seed, 0))}
	s.victim = oneOf(s.r, c.members...)
	if s.r.IntN(2) == 0 {
		for _, m := range c.members {
			if m.application.Load() != nil {
				s.victim = m
			}
		}
	}
	s.victim = cmp.Or(victim, s.victim)
	s.other = oneOf(s.r, c.except(s.victim)...)
	return s
}

// last lets a fault last: shorter than it takes to notice a lost peer, or longer.
func (s *strike) last() { time.Sleep(between(s.r, 0, oneOf(s.r, 300, 3000, 6000, 6000))) }

// withDaemons calls do for those of the nodes whose daemon no other strike is working on.
func (s *strike) withDaemons(nodes []*member, do func(free []*member)) {
	var free []*member
	for _, m := range nodes {
		if m.busy.TryLock() {
			defer m.busy.Unlock()
			free = append(free, m)
		}
	}
	if len(free) > 0 {
		do(free)
	}
}

func (s *strike) withVictim(do func(*member)) {
	s.withDaemons([]*member{s.victim}, func([]*member) { do(s.victim) })
}

// crash kills a daemon. The next one starts at once, as under systemd, or later.
func (s *strike) crash() {
	s.withVictim(func(m *member) {
		m.kill()
		if s.r.IntN(2) == 0 {
			s.last()
		}
		m.boot()
	})
}

// crashAll kills all daemons at the same moment.
func (s *strike) crashAll() {
	s.withDaemons(s.members, func(victims []*member) {
		s.announce(killedDaemon, victims...)
		s.note("%v: kill -9", victims)
		for _, m := range victims {
			m.Daemon().Signal(unix.SIGKILL)
		}
		for _, m := range victims {
			m.Daemon().Wait(time.Minute)
			m.boot()
		}
	})
}

func (s *strike) powerOne() { s.power(s.victim) }
func (s *strike) powerTwo() { s.power(s.victim, s.other) }
func (s *strike) powerAll() { s.power(s.members...) }

func (s *strike) power(nodes ...*member) {
	s.withDaemons(nodes, func(victims []*member) {
		s.powerOff(s.r.Uint64(), victims...)
		var all sync.WaitGroup
		for _, m := range victims {
			dark := between(s.r, 300, 6000)
			all.Go(func() {
				time.Sleep(dark)
				m.powerOn()
			})
		}
		all.Wait()
	})
}

func (s *strike) freeze() { s.withVictim(func(m *member) { m.pause(s.last) }) }

func (s *strike) restart() {
	s.withVictim(func(m *member) {
		s.note("%s: the daemon is restarted", m.name)
		m.Restart()
	})
}

func (s *strike) upgrade() {
	s.withVictim(func(m *member) {
		s.note("%s: urbd upgrade", m.name)
		if _, err := m.TryUpgrade(); err != nil {
			s.note("%s", strings.Join(strings.Fields(err.Error()), " "))
		}
	})
}

var dead = fault.Line{Loss: 100}

// spoil degrades the links from some nodes to others, and returns a function that repairs them. That also ends what
// another strike has done to those links.
func (c *cluster) spoil(from, to []*member, line fault.Line, bothWays bool) (heal func()) {
	set := func(line fault.Line) {
		c.note("from %v to %v (and back: %v): loss %v%%, delay %v", from, to, bothWays, line.Loss, line.Delay)
		for _, a := range from {
			for _, b := range to {
				a.Wire().SetLink(b.Wire(), line)
				if bothWays {
					b.Wire().SetLink(a.Wire(), line)
				}
			}
		}
	}
	set(line)
	return func() { set(fault.Line{}) }
}

func (s *strike) cut(from, to []*member, bothWays bool) {
	defer s.spoil(from, to, dead, bothWays)()
	time.Sleep(time.Second)
	s.last()
}

func (s *strike) isolate() { s.cut([]*member{s.victim}, s.except(s.victim), true) }
func (s *strike) cutLink() { s.cut([]*member{s.victim}, []*member{s.other}, true) }
func (s *strike) split()   { s.cut([]*member{s.victim, s.other}, s.except(s.victim, s.other), true) }

func (s *strike) cutOneWay() {
	from, to := []*member{s.victim}, oneOf(s.r, []*member{s.other}, s.except(s.victim))
	if s.r.IntN(2) == 0 {
		from, to = to, from
	}
	s.cut(from, to, false)
}

// lag makes short moments of the protocol long, so that other strikes fall into them.
func (s *strike) lag() {
	to := oneOf(s.r, []*member{s.other}, s.except(s.victim))
	defer s.spoil([]*member{s.victim}, to, fault.Line{Delay: between(s.r, 5, 100)}, true)()
	time.Sleep(between(s.r, 2000, 6000))
}

// diskVictim is the victim, or another node if the victim has no disk.
func (s *strike) diskVictim() *member {
	if other := oneOf(s.r, s.disks...); !s.victim.hasDisk() {
		s.victim = other
	}
	return s.victim
}

func (s *strike) detach() {
	m := s.diskVictim()
	m.owe("attach")
	m.adm("detach")
	s.last()
	m.adm("attach")
}

func (s *strike) failDisk() {
	m := s.diskVictim()
	m.owe("attach")
	s.announce(failingDisk, m)
	m.setDisk(oneOf(s.r, fault.DiskFault{Write: unix.EIO}, fault.DiskFault{Read: unix.EIO}, fault.DiskFault{Flush: unix.EIO},
		fault.DiskFault{Read: unix.EIO, Write: unix.EIO, Flush: unix.EIO}))
	s.last()
	m.setDisk(fault.DiskFault{})
	m.adm("attach")
}

func (s *strike) hangDisk() {
	s.diskVictim()
	s.withVictim(func(m *member) {
		m.setDisk(oneOf(s.r, fault.DiskFault{Hang: true}, fault.DiskFault{Delay: 30 * time.Millisecond}))
		s.last()
		m.setDisk(fault.DiskFault{})
	})
}

// disconnect parts a node from one peer or from all, mostly in order.
func (s *strike) disconnect() {
	m, peers, what := s.victim, s.except(s.victim), native.Resource
	if s.r.IntN(2) == 0 {
		peers, what = []*member{s.other}, native.Resource+":"+s.other.name
	}
	m.try(slices.Concat([]string{"urbdadm", "disconnect"}, oneOf(s.r, nil, nil, []string{"--force"}), []string{what})...)
	s.last()
	m.reconnect(what, peers)
}

// reconnect takes a disconnect back. what names the connections to peers for urbdadm.
func (m *member) reconnect(what string, peers []*member) {
	if !m.try("urbdadm", "connect", what) {
		for _, peer := range peers {
			m.owe("connect " + peer.name)
		}
	}
}

// down races with the node's promoter, which may start the service again.
func (s *strike) down() {
	s.withVictim(func(m *member) {
		m.stopService()
		if !m.adm("down") {
			m.owe("adjust") // It may have got half way.
			return
		}
		s.last()
		m.up()
	})
}

// move has the service go to the victim.
func (s *strike) move() {
	s.note("the service is to move to %s", s.victim.name)
	s.preferred.Store(s.victim)
	for _, m := range s.except(s.victim) {
		m.stopService()
	}
}

// closeAll leaves the cluster without a Primary for a while.
func (s *strike) closeAll() {
	defer s.closeEverywhere()()
	s.last()
}

// closeEverywhere stops all services, and keeps the promoters from starting one until reopen.
func (c *cluster) closeEverywhere() (reopen func()) {
	c.note("no service is to run")
	c.closed.Add(1)
	for _, m := range c.members {
		m.stopService()
	}
	return func() {
		c.note("a service may run again")
		c.closed.Add(-1)
	}
}

// promoteAnyway is an operator who does not look at may_promote. If the node agrees, its promoter
// starts the service.
func (s *strike) promoteAnyway() { s.victim.adm("primary") }

// destroyCopy invalidates or replaces a disk. An operator does that only while all is well.
func (s *strike) destroyCopy() {
	m := s.diskVictim()
	if s.r.IntN(2) == 0 {
		m.adm("invalidate")
		return
	}
	s.powerOff(s.r.Uint64(), m)
	s.note("%s gets a new disk", m.name)
	m.restore(image{})
	m.createMetaData(false)
	m.powerOn()
}

// loseVote reboots a node, which then finds its votes missing or torn. The promise allows that for a minority of the
// voters, so it happens only while all is well.
func (s *strike) loseVote() {
	m, damage := s.victim, oneOf(s.r, "rm", "truncate --size 20")
	s.powerOff(s.r.Uint64(), m)
	s.note("%s loses its votes by %s", m.name, damage)
	m.Run("sh", "-c", damage+" /var/lib/urbd/votes/"+native.Resource+"/*")
	s.count(votesLost)
	m.powerOn()
}
