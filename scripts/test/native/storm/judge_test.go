package storm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/test/native"
)

// These tests show, without daemons, that the cluster storm finds what it is meant to find.

// paperCluster has members and a ledger, and no daemons.
func paperCluster(s setup) *cluster {
	c := &cluster{setup: s, ledger: newLedger()}
	for id := range s.disks + s.diskless {
		c.members = append(c.members, &member{cluster: c, id: id, diskful: id < s.disks, name: string(rune('a' + id))})
	}
	c.setMembers(c.members)
	return c
}

// tick keeps two steps from having the same time on a coarse clock.
func tick() {
	for now := time.Now(); !time.Now().After(now); {
	}
}

// startOn makes a node Primary with quorum, and opens a service there. disks are the states in
// which it sees the members' disks; "" is a node that it does not reach.
func (c *cluster) startOn(id int, disks ...string) *service {
	node, tried := c.members[id], time.Now()
	s := &native.Status{Role: "Primary", Quorum: map[string]string{"0": "yes"}, Disks: map[string]string{"0": disks[id]}, Peers: map[string]*native.Peer{}}
	for i, disk := range disks {
		if i != id && disk != "" {
			s.Peers[c.members[i].name] = &native.Peer{State: "Connected", Volumes: map[string]native.PeerVolume{"0": {Disk: disk}}}
		}
	}
	node.history = append(node.history, moment{tried, s})
	return c.ledger.open(node)
}

// wrote has a write to block 0 answered, and returns its data.
func (c *cluster) wrote(s *service, fua bool, copies ...*member) []byte {
	data := make([]byte, blockSize)
	tick()
	c.ledger.answer(c.ledger.ask(s, 0, data), fua, copies)
	tick()
	return data
}

// misses judges a read of block 0, and returns how many answered writes it lacks.
func (c *cluster) misses(reader *service, data []byte) int {
	tick()
	c.ledger.judge(miss{reader: reader, asked: time.Now()}, data)
	misses, _ := c.ledger.takeFindings()
	return len(misses)
}

func expectMisses(t *testing.T, what string, got, want int) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %d writes are missed, want %d", what, got, want)
	}
}

const current = "UpToDate"

//urbd:short
func TestJudge_LostWrites(t *testing.T) {
	c := paperCluster(setup{disks: 3})
	s := c.startOn(0, current, current, current)
	old := c.wrote(s, true)
	unflushed := c.wrote(s, false)
	expectMisses(t, "the last write", c.misses(s, unflushed), 0)
	expectMisses(t, "the write before", c.misses(s, old), 1)
	expectMisses(t, "zeroes", c.misses(s, zeroes), 2)

	c.ledger.losePower()
	expectMisses(t, "the flushed write after a loss of power", c.misses(s, old), 0)
	expectMisses(t, "zeroes after a loss of power", c.misses(s, zeroes), 1)
	c.ledger.flush(s)()
	expectMisses(t, "the write before, after a flush", c.misses(s, old), 1)

	failed := make([]byte, blockSize)
	c.ledger.fail(c.ledger.ask(s, 0, failed))
	expectMisses(t, "a write that failed", c.misses(s, failed), 0)
	c.wrote(c.startOn(1, current, current, current), true)
	expectMisses(t, "a write that failed, over its successor's", c.misses(nil, failed), 1)
}

//urbd:short
func TestJudge_TornBlock(t *testing.T) {
	c := paperCluster(setup{disks: 3})
	data := c.wrote(c.startOn(0, current, current, current), true)
	clear(data[512:])
	c.ledger.judge(miss{asked: time.Now()}, data)
	if _, violations := c.ledger.takeFindings(); len(violations) != 1 {
		t.Errorf("violations: %q", violations)
	}
}

//urbd:short
func TestJudge_TwoWriters(t *testing.T) {
	c := paperCluster(setup{disks: 3})
	first := c.startOn(0, current, current, current)
	slow := c.ledger.ask(first, 0, make([]byte, blockSize))
	c.wrote(c.startOn(1, "", current, current), true)
	c.ledger.answer(slow, true, nil)
	if _, violations := c.ledger.takeFindings(); violations != nil {
		t.Errorf("an answer that is only late: %q", violations)
	}
	c.wrote(first, true)
	if _, violations := c.ledger.takeFindings(); len(violations) != 1 || !strings.HasPrefix(violations[0], "two writers") {
		t.Errorf("a new write beside the successor: %q", violations)
	}
}

//urbd:short
func TestJudge_StaleRead(t *testing.T) {
	c := paperCluster(setup{disks: 3})
	first := c.startOn(0, current, current, current)
	old := c.wrote(first, true)
	second := c.startOn(1, "", current, current)
	c.wrote(second, true)
	expectMisses(t, "the deposed Primary", c.misses(first, old), 1)
	expectMisses(t, "its successor", c.misses(second, old), 1)
}

//urbd:short
func TestJudge_LostCaches(t *testing.T) {
	c := paperCluster(setup{disks: 2, diskless: 1})
	s := c.startOn(2, current, current, "Diskless")
	one, other := c.members[0], c.members[1]
	steps := func(all ...func()) int {
		old := c.wrote(s, true, one, other)
		c.wrote(s, false, one, other)
		for _, step := range all {
			step()
			tick()
		}
		return c.misses(s, old)
	}
	flush, failedFlush := func() { c.ledger.flush(s)() }, func() { c.ledger.flush(s) }
	expectMisses(t, "a flush succeeds after a power cut", steps(c.ledger.losePower, flush), 1)
	expectMisses(t, "a power cut comes after the flush", steps(flush, c.ledger.losePower), 1)
	expectMisses(t, "a flush fails after a power cut", steps(c.ledger.losePower, failedFlush), 0)
}

//urbd:short
func TestJudge_Differences(t *testing.T) {
	const dataBlocks = 100
	one, other := filledWith(1), filledWith(2)
	got := differences([]image{{1: one, 2: one, dataBlocks: one}, {1: one, 2: one, 3: one}, {1: one, 2: other}}, dataBlocks)
	if !slices.Equal(got, []int{2, 3}) {
		t.Errorf("the images differ in the blocks %v, want 2 and 3", got)
	}
}

func filledWith(b byte) []byte { return slices.Repeat([]byte{b}, blockSize) }
