package storm

import (
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// This file checks guarantee FaultIsolation. One node gets a fault that stays, and the healthy majority has to write
// meanwhile, also after it has lost its Primary.

// stallBesideSick is how long the healthy nodes may go without a write. It leaves room for a busy machine and for the promoters, and
// is half of DRBD's time-out for a request. The simulator checks the exact limit.
const stallBesideSick = 21 * time.Second

const (
	writesBesideSick    = "sick nodes beside which the service has written"
	failOversBesideSick = "fail-overs beside a sick node"
)

// A sickness is a fault of a strike's victim that lasts until it is cured.
type sickness struct {
	name       string
	begin      func(*strike) (cure func())
	stillVotes bool // The fault is in the victim's disk, so its vote goes on counting.
}

var sicknesses = []sickness{
	{"its disk hangs", (*strike).keepDiskHanging, true},
	{"its disk hangs", (*strike).keepDiskHanging, true},
	{"its disk is slow", (*strike).keepDiskSlow, true},
	{"it cannot store votes", (*strike).keepVotesFailing, false},
	{"its votes hang", (*strike).keepVotesHanging, false},
	{"its daemon is paused", (*strike).keepPaused, false},
	{"its links work only one way", (*strike).keepCutOneWay, false},
}

func (s *strike) keepDiskFault(f fault.DiskFault) (cure func()) {
	m := s.diskVictim()
	m.setDisk(f)
	return func() { m.setDisk(fault.DiskFault{}) }
}

func (s *strike) keepDiskHanging() (cure func()) {
	return s.keepDiskFault(oneOf(s.r, fault.DiskFault{Hang: true}, fault.DiskFault{Hang: true}, fault.DiskFault{HangFlush: true}))
}

func (s *strike) keepDiskSlow() (cure func()) {
	return s.keepDiskFault(fault.DiskFault{Delay: between(s.r, 10, 60)})
}

func (s *strike) keepVotesFailing() (cure func()) {
	s.victim.Run("mount", "--bind", "-o", "ro", "/var/lib/urbd", "/var/lib/urbd")
	return func() { s.victim.Run("umount", "--lazy", "/var/lib/urbd") }
}

// keepVotesHanging holds the lock that each store of a vote waits for.
func (s *strike) keepVotesHanging() (cure func()) {
	dir, err := os.Open(s.victim.Root(native.VotesDir))
	if err == nil {
		err = unix.Flock(int(dir.Fd()), unix.LOCK_EX)
	}
	if err != nil {
		s.t.Fatalf("%s: lock the votes: %v", s.victim, err)
	}
	return func() { dir.Close() }
}

func (s *strike) keepPaused() (cure func()) {
	s.victim.Daemon().Signal(syscall.SIGSTOP)
	return func() { s.victim.Daemon().Signal(syscall.SIGCONT) }
}

func (s *strike) keepCutOneWay() (cure func()) {
	from, to := []*member{s.victim}, oneOf(s.r, []*member{s.other}, s.except(s.victim))
	if s.r.IntN(2) == 0 {
		from, to = to, from
	}
	return s.spoil(from, to, dead, false)
}

// staySick is a round with one sick node. The nodes have their default time-outs only for that round, because a disk that
// hangs is not left behind under others.
func (c *cluster) staySick() {
	r := rand.New(rand.NewPCG(^c.seed, ^uint64(c.round)))
	c.useDefaultTimeouts(true)
	c.serviceOn(oneOf(r, c.members...))
	c.newStrike(r.Uint64(), nil).writeBeside(oneOf(r, sicknesses...))
	if !c.t.Failed() && c.heal() {
		c.useDefaultTimeouts(false)
	}
}

// writeBeside makes the victim sick, asks for writes for as long as the promise holds, and ends all faults.
func (s *strike) writeBeside(k sickness) {
	s.count(strikesDealt)
	defer k.begin(s)()
	s.note("%s is sick: %s", s.victim, k.name)
	if s.r.IntN(3) == 0 {
		s.move() // The sick node is the first to try a promotion.
	}
	if !s.mustWriteWithout(k, nil) {
		s.awaitWrites(between(s.r, 2000, 8000))
		return
	}
	if s.r.IntN(4) > 0 { // Otherwise the Primary is lost before it has dealt with the sick node.
		if !s.keepsWriting(between(s.r, 6000, 12000), k.name) {
			return
		}
		s.count(writesBesideSick)
	}
	time.Sleep(between(s.r, 0, 2000))
	primary := s.lastWriter()
	if !s.mustWriteWithout(k, primary) {
		return
	}
	if primary == s.victim || s.r.IntN(2) == 0 { // A sick node may be unable to end its I/O, which a loss of power waits for.
		s.note("%s is cut off", primary)
		primary.Cut()
		defer primary.Reconnect()
	} else {
		s.powerOff(s.r.Uint64(), primary)
		defer primary.powerOn()
	}
	if s.keepsWriting(between(s.r, 3000, 8000), k.name+", and the Primary is lost") {
		s.count(failOversBesideSick)
	}
}

// lastWriter returns the node whose service has written last.
func (c *cluster) lastWriter() *member { return c.ledger.lastAnswered(1)[0].by.node }

// mustWriteWithout reports whether the promise holds beside the sick victim, and without a Primary that is lost, if there is one.
// Most disks have to vote, or half of them and the tie-breaker, and a healthy disk has to be current.
func (s *strike) mustWriteWithout(k sickness, lost *member) bool {
	healthy, voters := s.except(s.victim, lost), s.except(s.victim, lost)
	if k.stillVotes {
		voters = s.except(lost)
	}
	disksAmong := func(some []*member) int {
		return len(slices.DeleteFunc(slices.Clone(some), func(m *member) bool { return !m.hasDisk() }))
	}
	isCurrent := func(m *member) bool {
		return m.hasDisk() && (lost == nil || m.diskSeenBy(lost, lost.status()) == "UpToDate")
	}
	hasTieBreaker := len(voters) > disksAmong(voters)
	hasMajority := 2*disksAmong(voters) > len(s.disks) || 2*disksAmong(voters) == len(s.disks) && hasTieBreaker
	isRedundant := !s.setup.redundancy || 2*disksAmong(healthy) > len(s.disks)
	return hasMajority && isRedundant && slices.ContainsFunc(healthy, isCurrent)
}

// keepsWriting fails the round, and returns false, unless writes are answered throughout some time.
func (s *strike) keepsWriting(lasts time.Duration, while string) bool {
	for end := time.Now().Add(lasts); ; {
		isLast := time.Now().After(end)
		if !s.awaitWrites(lab.Scale(stallBesideSick)) {
			s.fail("nothing was written for %v beside %s: %s:%s", lab.Scale(stallBesideSick), s.victim, while, s.picture())
			return false
		}
		if isLast {
			return true
		}
	}
}

// useDefaultTimeouts changes the time-outs on all nodes of a whole cluster.
func (c *cluster) useDefaultTimeouts(use bool) {
	c.hasDefaultTimeouts = use
	if !c.adjustAll() {
		c.fail("adjust does not change the time-outs:%s", c.picture())
	}
}
