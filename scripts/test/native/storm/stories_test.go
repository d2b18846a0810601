package storm

import (
	"math/rand/v2"
	"testing"
	"time"
)

// playStories plays the steps that lose data without a record, on real daemons. Each has to pass.
func playStories(t *testing.T) {
	for i, story := range []struct {
		name  string
		setup setup
		steps func(*cluster)
	}{
		{"stale-majority", setup{disks: 3}, (*cluster).failOverToStaleMajority},
		{"stale-read", setup{disks: 3, redundancy: true}, (*cluster).wakeDeposedPrimary},
		{"set-back", setup{disks: 2, diskless: 1}, func(c *cluster) { c.setBackSecondDisk(false) }},
		{"set-back-running", setup{disks: 2, diskless: 1}, func(c *cluster) { c.setBackSecondDisk(true) }},
	} {
		t.Run(story.name, func(t *testing.T) {
			c := newCluster(t, uint64(i), story.setup, counters{})
			// A woken daemon may notice its lost peers before it sees the read, so a story is repeated.
			for c.round < 2 && c.play(func() { story.steps(c) }) {
			}
		})
	}
}

// serviceOn moves the service to a node.
func (c *cluster) serviceOn(m *member) {
	c.preferred.Store(m)
	until(time.Minute, func() bool {
		for _, other := range c.except(m) {
			other.stopService()
		}
		return m.application.Load() != nil
	})
	c.awaitWrites(time.Minute)
}

func (c *cluster) failOverToStaleMajority() {
	first, second, third := c.members[0], c.members[1], c.members[2]
	c.serviceOn(first)
	third.owe("attach")
	third.adm("detach")
	c.powerOff(1, second)
	until(time.Minute, func() bool { return second.diskSeenBy(first, first.status()) == "" })
	for range 10 {
		c.awaitWrites(time.Minute)
	}
	c.powerOff(2, first)
	c.powerOff(3, third)
	second.powerOn()
	third.powerOn()
	c.awaitWrites(10 * time.Second) // No node has the last writes, so no service should start.
	first.powerOn()
}

func (c *cluster) wakeDeposedPrimary() {
	first := c.members[0]
	c.serviceOn(first)
	reader := first.application.Load()
	defer c.spoil([]*member{first}, c.except(first), dead, true)()
	first.pause(func() {
		for range 10 {
			c.awaitWrites(time.Minute)
		}
	})
	reader.read(c.ledger.lastAnswered(1)[0].block, make([]byte, blockSize))
}

func (c *cluster) setBackSecondDisk(running bool) {
	c.serviceOn(c.members[0])
	s := &strike{cluster: c, r: rand.New(rand.NewPCG(uint64(c.round), 0)), victim: c.members[1]}
	s.setBack(running)
}
