package storm

import (
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// This file plays the mistakes of an administrator who never says that data may be given up. The promoters go on
// meanwhile, so the ledger finds a node that serves old data. Each mistake begins in a whole cluster, and is then taken
// back without force. The cluster has to heal under the record that it had before.

// mistakes are the kinds of mistakes. One returns false, and does nothing, if it does not fit the cluster's options.
var mistakes = map[string]func(*strike) bool{
	"disk-none":      func(s *strike) bool { return s.hideCurrentDisk(false) },
	"node-removed":   func(s *strike) bool { return s.hideCurrentDisk(true) },
	"old-votes":      (*strike).restoreOldVotes,
	"stray-argument": (*strike).addStrayArguments,
	"cut-off-reader": (*strike).readWhileCutOff,
	"other-disk":     (*strike).replaceOnlyDataDisk,
	"swapped-disks":  (*strike).swapDisks,
	"small-disk":     (*strike).offerSmallDisk,
	"verify":         (*strike).rebootAfterVerify,
}

// makeMistake is a round with one mistake. URBD_STORM_MISTAKE may name the kind that is tried first.
func (c *cluster) makeMistake() {
	r := rand.New(rand.NewPCG(c.seed, ^uint64(c.round)))
	kinds := slices.Sorted(maps.Keys(mistakes))
	r.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	if first := os.Getenv("URBD_STORM_MISTAKE"); mistakes[first] != nil {
		kinds = slices.Insert(kinds, 0, first)
	} else if first != "" {
		c.t.Fatalf("MISTAKE=%s: say one of %v", first, kinds)
	}
	for _, kind := range kinds {
		c.note("mistake: %s", kind)
		if mistakes[kind](c.newStrike(r.Uint64(), nil)) {
			c.count("mistakes: " + kind)
			return
		}
	}
}

// tempt gives the promoters some time, and has an operator try to promote the nodes as well.
func (s *strike) tempt(nodes ...*member) {
	time.Sleep(between(s.r, 1200, 2000)) // A node that has just started waits for a second anyway.
	for _, m := range nodes {
		m.adm("primary")
	}
	time.Sleep(between(s.r, 500, 1000))
}

// adjustTo gives a node a configuration. A refusal is no failure, but the round then owes another adjust.
func (m *member) adjustTo(configuration string) {
	m.WriteFile(confFile, configuration)
	if !m.adm("adjust") {
		m.owe("adjust")
	}
}

// mustGoDown ends the service of a node, and takes the resource down there.
func (m *member) mustGoDown() (ok bool) {
	c := m.cluster
	if m.application.Load() != nil {
		defer c.closeEverywhere()()
	}
	isDown := func() bool {
		m.stopService()
		return m.adm("down")
	}
	if ok = until(lab.Scale(stuckAfter), isDown); !ok {
		c.fail("%s cannot be taken down:%s", m.name, c.picture())
	}
	return ok
}

// hideCurrentDisk lets the service write to one disk alone, and stops that node. When the old disks are back, the
// configuration stops naming the current one: it says "disk none", or it lacks the whole node.
func (s *strike) hideCurrentDisk(removesNode bool) bool {
	if s.setup.redundancy {
		return false
	}
	current, all := s.diskVictim(), s.members
	s.serviceOn(current)
	var returns []func()
	for _, m := range s.disks {
		if m != current {
			returns = append(returns, s.takeDiskAway(m))
		}
	}
	if s.awaitWrites(noticeWithin) {
		s.count("mistakes that hid the only current disk")
	}
	reopen := s.closeEverywhere()
	isDown := current.mustGoDown()
	for _, bringBack := range returns {
		bringBack()
	}
	reopen()
	if !isDown {
		return true
	}

	current.diskful = false
	s.setMembers(all)
	if removesNode {
		s.setMembers(s.except(current))
	}
	s.adjustInAnyOrder()
	s.tempt(s.victim, oneOf(s.r, s.disks...))
	s.note("the configuration names the disk of %s again", current.name)
	current.diskful = true
	s.setMembers(all)
	s.adjustInAnyOrder()
	return true
}

func (s *strike) adjustInAnyOrder() {
	for _, i := range s.r.Perm(len(s.members)) {
		s.members[i].adjustTo(s.members[i].configuration())
	}
}

// restoreOldVotes rolls the system disk of a node back to a time when it was the only voter. Its data disk is
// untouched, and has a later generation. The node starts cut off, while the service runs elsewhere.
func (s *strike) restoreOldVotes() bool {
	if s.setup.redundancy {
		return false
	}
	const snapshot = "/var/lib/urbd/snapshot"
	m := s.diskVictim()
	s.serviceOn(m)
	others := slices.DeleteFunc(slices.Clone(s.disks), func(other *member) bool { return other == m })
	if slices.ContainsFunc(others, func(other *member) bool { return !other.mustGoDown() }) {
		return true
	}
	s.awaitWrites(noticeWithin)
	s.note("%s: a copy of the votes is taken", m.name)
	m.Run("cp", "-a", native.VotesDir, snapshot)
	for _, other := range others {
		other.up()
	}
	if !s.heal() {
		return true
	}
	s.serviceOn(oneOf(s.r, s.except(m)...)) // The promotion gives all disks a later generation.

	s.powerOff(s.r.Uint64(), m)
	defer s.spoil([]*member{m}, s.except(m), dead, true)()
	s.awaitWrites(lab.Scale(stuckAfter))
	s.note("%s: the votes are set back to the copy", m.name)
	m.Shell("cp -a " + snapshot + "/. " + native.VotesDir + "; rm -r " + snapshot)
	m.powerOn()
	s.tempt(m)
	return true
}

// addStrayArguments types commands with a word too many, such as the name of the node that was meant. Each of them has
// to fail, and no node's state may change.
func (s *strike) addStrayArguments() bool {
	time.Sleep(eventLag) // The last events of the round before may be on their way.
	before, size := s.changes.Load(), s.disks[0].Figures(0).Size
	for _, m := range s.members {
		for range 3 {
			verb := oneOf(s.r, "invalidate", "invalidate-remote", "down", "detach", "disconnect", "del-peer", "secondary --force",
				"primary --force", "outdate", "resize --size=100M", "new-current-uuid")
			stray := oneOf(s.r, oneOf(s.r, s.except(m)...).name, "150M")
			command := slices.Concat([]string{"urbdadm"}, strings.Fields(verb), []string{native.Resource, stray})
			if m.try(command...) {
				s.fail("%s: %q has succeeded", m.name, command)
			}
		}
	}
	time.Sleep(eventLag)
	if s.changes.Load() != before || s.disks[0].Figures(0).Size != size {
		s.fail("a command with a stray argument has acted:%s", s.picture())
	}
	return true
}

// readWhileCutOff reads on a Secondary that is cut off, while the service starts on another node. The others are
// told of the cut, so they go on before the reader's node has noticed it.
func (s *strike) readWhileCutOff() bool {
	if !s.setup.autoPromote { // A Secondary cannot be read at all then.
		return false
	}
	m := s.victim
	reopen := s.closeEverywhere()
	s.awaitNoPrimary()
	stopReader := m.startReader()
	time.Sleep(between(s.r, 100, 1200))
	heal := s.spoil([]*member{m}, s.except(m), dead, true)
	what := native.Resource + ":" + m.name
	for _, other := range s.except(m) {
		other.try("urbdadm", "disconnect", "--force", what)
	}
	s.preferred.Store(oneOf(s.r, s.except(m)...))
	reopen()
	s.awaitWrites(noticeWithin)
	time.Sleep(between(s.r, 500, 2500))
	stopReader()
	heal()
	for _, other := range s.except(m) {
		other.reconnect(what, []*member{m})
	}
	return true
}

// startReader reads the block that was written last, again and again, without promoting the node. A read may fail or
// wait. The ledger checks those that succeed.
func (m *member) startReader() (stop func()) {
	c, reader := m.cluster, &service{node: m}
	var stopping atomic.Bool
	var open atomic.Pointer[native.Client]
	readUntilError := func(volume *native.Client) {
		defer volume.Close()
		open.Store(volume)
		for data := make([]byte, blockSize); !stopping.Load(); time.Sleep(10 * time.Millisecond) {
			read := miss{reader: reader, block: c.ledger.lastAnswered(1)[0].block, asked: time.Now()}
			if volume.Do(native.Read, 0, int64(read.block)*blockSize, data) != nil {
				return
			}
			c.ledger.judge(read, data)
			c.count("reads that a Secondary answered")
		}
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for ; !stopping.Load(); time.Sleep(50 * time.Millisecond) {
			if volume, err := native.DialExport(m.Socket(minor), "read-only"); err == nil {
				readUntilError(volume)
			}
		}
	}()
	return func() {
		stopping.Store(true)
		if volume := open.Load(); volume != nil {
			_ = volume.Close() // That ends a read which waits. It may be closed already.
		}
		select {
		case <-ended:
		case <-time.After(commandLimit):
			c.fail("%s: an open for reading gets no answer", m.name)
		}
	}
}
