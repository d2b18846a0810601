package storm

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// This file lets blocks rot below the daemons. A crash or a resize may lose checksums, so rot comes only after a scrub has
// had all of them learnt, and is mended before the next such fault. A mismatch anywhere else is a false alarm.

// hasChecksums reports whether the disks store checksums. Those of the short storm in make test are as DRBD makes them.
func hasChecksums() bool { return os.Getenv("URBD_STORM") != "" }

const (
	blocksRotted    = "blocks that rotted"
	mismatchesFound = "mismatches in the logs"
	mostRotten      = 8 // in a round
)

// scrubbed runs a whole scrub, and returns an error unless all copies are equal afterwards. It waits for one that a daemon
// has begun by itself, which may cover only a part.
func scrubbed(n *native.Node) (err error) {
	until(lab.Scale(time.Minute), func() bool {
		var out lab.Output
		if out, err = n.Exec(10*time.Minute, "", "urbdadm", "scrub", native.Resource, "--restart"); err == nil && out.Status != 0 {
			err = fmt.Errorf("%s: scrub ends with %d: %s%s", n.Name, out.Status, out.Stdout, out.Stderr)
		}
		return out.Status != 2
	})
	return err
}

// plantRot damages some of the given blocks that are not zero, each on one of the nodes. It returns what it has done.
func plantRot(r *rand.Rand, nodes []*native.Node, drawBlock func() int) (planted []string) {
	taken := map[int64]bool{}
	for range 20 * mostRotten {
		n, at := oneOf(r, nodes...), int64(drawBlock())*blockSize
		if len(planted) == mostRotten || taken[at] || bytes.Equal(n.BlockOnDisk(0, at), zeroes) {
			continue
		}
		if taken[at] = true; r.IntN(3) == 0 {
			n.Overwrite(0, at, zeroes)
		} else {
			n.Rot(0, at+r.Int64N(blockSize))
		}
		planted = append(planted, fmt.Sprint(n.Name, ":", at))
	}
	return planted
}

// checkSums follows each round of a pair. It reads both disks, and in some rounds lets the load meet rot.
func (s *storm) checkSums() {
	s.t.Helper()
	s.scrub()
	if s.r.IntN(3) > 0 {
		return
	}
	blocks := int(s.node(0).Figures(0).Size << 10 / blockSize)
	planted := plantRot(s.r, s.c.Nodes, func() int { return s.r.IntN(blocks) })
	s.step("blocks rot: %v", planted)
	s.bad, s.rotted = false, s.rotted+len(planted)
	s.startLoad()
	s.pause(50, 1000)
	oneOf(s.r, s.slowLine, s.laggingDisk, s.swapRoles)()
	s.pause(50, 500)
	s.mend()
	s.stopLoad()
	s.scrub()
	s.compare()
}

func (s *storm) scrub() {
	s.t.Helper()
	err := scrubbed(s.node(s.primary))
	s.mismatches = 0
	for _, n := range s.c.Nodes {
		count, falseAlarm := n.Mismatches()
		s.mismatches, err = s.mismatches+count, errors.Join(err, falseAlarm)
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// rot is a round in which the service meets rotten blocks, on one node after the other.
func (s *strike) rot() {
	s.quiet.Store(true)
	err := errors.New("requests get no answer")
	if until(healWithin, s.idle) {
		err = scrubbed(s.victim.Node)
	}
	if err == nil {
		var nodes []*native.Node
		for _, m := range s.disks {
			nodes = append(nodes, m.Node)
		}
		recent := s.ledger.lastAnswered(2 * mostRotten) // The next service begins by reading such blocks.
		planted := plantRot(s.r, nodes, func() int { return oneOf(s.r, recent...).block })
		s.note("blocks rot: %v", planted)
		for range planted {
			s.count(blocksRotted)
		}
	}
	s.quiet.Store(false)
	if err == nil {
		for range 2 {
			s.serviceOn(oneOf(s.r, s.members...))
			s.awaitWrites(noticeWithin)
		}
		err = scrubbed(s.victim.Node)
	}
	if err != nil {
		s.fail("%v", err)
	}
}

// checkSums follows each round of a cluster that has healed, and has all of its disks read.
func (c *cluster) checkSums() {
	c.quiet.Store(true) // A scrub gives way to the service.
	defer c.quiet.Store(false)
	if err := scrubbed(c.members[0].Node); err != nil {
		c.fail("%v", err)
	}
}

// judgeMismatches fails a round with a false alarm.
func (c *cluster) judgeMismatches() {
	all := 0
	for _, m := range c.machines {
		count, err := m.Mismatches()
		if all += count; err != nil {
			c.fail("%v", err)
		}
	}
	for range all - c.counted(mismatchesFound) {
		c.count(mismatchesFound)
	}
}
