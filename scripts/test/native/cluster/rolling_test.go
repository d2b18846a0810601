package cluster

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/ondisk/votes"
	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// This file takes clusters with quorum from a release to this version and back. No story may cost an answered
// write, a full resync or a vote, and none may end the record.

// thisVersion is the value of Node.Program for the daemon under test.
const thisVersion = ""

//urbd:short .*/tie-breaker/hand-over
func TestScenario_upgrade(t *testing.T) {
	for _, commit := range gotool.Upgradable {
		t.Run(commit, func(t *testing.T) { playRollingUpgrades(t, versionIn(native.Release(t, commit)).daemon) })
	}
}

// playRollingUpgrades plays each story in each layout. released is the path of the release's daemon.
func playRollingUpgrades(t *testing.T, released string) {
	layouts := []struct {
		name     string
		diskless []string
	}{{"three disks", nil}, {"tie-breaker", hosts[2:3]}}
	stories := []struct {
		name string
		dual bool
		play func(*rolling)
	}{
		{"restart", false, func(r *rolling) { r.nodeByNode((*native.Node).Restart) }},
		{"hand-over", false, func(r *rolling) { r.nodeByNode(r.handOver) }},
		{"two Primaries", true, (*rolling).twoPrimaries},
		{"daemon crashes", false, (*rolling).daemonCrashes},
		{"machine crashes", false, (*rolling).machineCrashes},
		{"fail-over", false, (*rolling).failOver},
	}
	for _, layout := range layouts {
		for _, story := range stories {
			t.Run(layout.name+"/"+story.name, func(t *testing.T) {
				r := newRolling(t, native.Options{Program: released, Diskless: layout.diskless, Dual: story.dual})
				r.checkSameRecord = watchRecord(t, r.Cluster)
				checkIdleVotes := r.addIdleVotes()
				story.play(r)
				r.checkSameRecord()
				checkIdleVotes()
				r.checkNoFullResync()
			})
		}
	}
}

// rolling is a cluster of three nodes that begins with the daemons of a release. Its first node is Primary.
type rolling struct {
	*native.Cluster
	t        *testing.T
	programs [2]string // The nodes go to the first of these daemons, and then back to the second.
	load     native.Load
	loads    uint64 // The number of loads that were started, which is the seed of the next one.

	checkSameRecord func() // It is called after each node's turn.
}

// The load stays in the first extent of the activity log. Behind it each disk has a block of its own, which
// urbd does not know of. Only a full resync replaces that block.
const (
	loadSpan = 4 << 20
	ownBlock = 12 << 20
)

func newRolling(t *testing.T, o native.Options) *rolling {
	o.Nodes, o.DiskMB, o.More = hosts[:3], diskMB, "options { quorum majority; }"
	r := &rolling{Cluster: native.New(t, o), t: t, programs: [2]string{thisVersion, o.Program}}
	r.load.Span = loadSpan
	r.promote(0)
	for i, n := range r.WithDisk() {
		writeBehindDaemon(t, n, filledBlock(byte(1+i)), ownBlock)
	}
	return r
}

// addIdleVotes gives each node the vote of a resource that is down. The function that it returns fails if one has changed.
// The vote of a resource that is written is stored anew within a moment, which would hide that it was deleted.
func (r *rolling) addIdleVotes() (check func()) {
	const vote = "the vote of a resource that is down"
	fileOf := func(n *native.Node) string { return votes.File(n.Root("/var/lib/urbd"), "idle", 0, 0) }
	for _, n := range r.Nodes {
		if err := votes.Store(r.t.Context(), fileOf(n), []byte(vote)); err != nil {
			r.t.Fatal(err)
		}
	}
	return func() {
		for _, n := range r.Nodes {
			if got, err := votes.Load(fileOf(n)); string(got) != vote || err != nil {
				r.t.Errorf("%s has lost %s: %q, %v", n.Name, vote, got, err)
			}
		}
	}
}

// writeBehindDaemon changes the first disk of a node without the knowledge of its daemon.
func writeBehindDaemon(t *testing.T, n *native.Node, data []byte, offset int64) {
	t.Helper()
	disk, err := os.OpenFile(n.Disk(0).Path, os.O_WRONLY|os.O_SYNC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer disk.Close()
	if _, err := disk.WriteAt(data, offset); err != nil {
		t.Fatal(err)
	}
}

// checkNoFullResync fails if a disk has lost its own block.
func (r *rolling) checkNoFullResync() {
	for i, n := range r.WithDisk() {
		store, err := n.Disk(0).Store()
		if err != nil {
			r.t.Fatal(err)
		}
		defer store.Close()
		block := make([]byte, 4096)
		if _, err := store.ReadAt(block, ownBlock); err != nil {
			r.t.Fatal(err)
		}
		if !bytes.Equal(block, filledBlock(byte(1+i))) {
			r.t.Errorf("the disk of %s was copied in full:\n%s", n.Name, n.Daemon().Log())
		}
	}
}

// promote tries as a cluster manager does, until the node is Primary.
func (r *rolling) promote(node int) {
	lab.Eventually(r.t, time.Minute, r.Nodes[node].Name+": the promotion", func() error {
		_, err := r.Nodes[node].Try("urbdadm", "primary", r0)
		return err
	})
}

// startLoad starts requests to a Primary, and waits until some have been answered.
func (r *rolling) startLoad(node int) {
	r.loads++
	r.load.Start(r.Nodes[node], native.Minor(node, 0), r.loads)
	r.load.Await(r.t)
}

// endLoad fails if a request has failed, or if a disk lacks an answered write once the cluster is in sync.
func (r *rolling) endLoad(node int) {
	r.load.Await(r.t)
	r.load.End(r.t)
	if n := r.load.HungUp.Load(); n > 0 {
		r.t.Fatalf("%d requests lost their connection to the volume", n)
	}
	r.InSync()
	r.Compare(&r.load, r.Nodes[node], native.Minor(node, 0))
}

// crash kills the daemon of a Primary under load.
func (r *rolling) crash(node int) {
	r.startLoad(node)
	r.Nodes[node].Kill()
	if err := r.load.Halt(); err != nil {
		r.t.Fatal(err)
	}
	r.load.HungUp.Store(0)
}

// handOver has the daemon n.Program take over by "urbd upgrade".
func handOver(t *testing.T, n *native.Node) {
	t.Helper()
	if _, err := n.TryUpgradeTo(n.Program); err != nil {
		t.Fatal(err)
	}
}

func (r *rolling) handOver(n *native.Node) { handOver(r.t, n) }

// nodeByNode replaces each daemon while one load goes on. The next daemon takes over the run directory.
func (r *rolling) nodeByNode(replace func(*native.Node)) {
	for _, program := range r.programs {
		r.startLoad(0)
		r.replaceAll(program, replace)
		promiseIs(r.t, r.Cluster, "urbd")
	}
}

// replaceAll takes one node after the other to the given daemon, and then ends the load.
func (r *rolling) replaceAll(program string, replace func(*native.Node)) {
	for _, n := range r.Nodes {
		r.t.Logf("%s goes to the daemon %q", n.Name, program)
		n.Program = program
		replace(n)
		r.load.Await(r.t)
		r.InSync()
		r.checkSameRecord()
	}
	r.endLoad(0)
}

// twoPrimaries replaces each daemon while the first two nodes are Primary and write. Before the way back, the
// second one is promoted anew, so that a record names both.
func (r *rolling) twoPrimaries() {
	for _, program := range r.programs {
		r.promote(1)
		r.startLoad(0)
		r.startLoad(1)
		r.replaceAll(program, r.handOver)
		r.Nodes[1].Run("urbdadm", "secondary", r0)
		promiseIs(r.t, r.Cluster, "urbd")
	}
}

// replaceSecondaries takes all nodes but the first to the given daemon.
func (r *rolling) replaceSecondaries(program string) {
	for _, n := range r.Nodes[1:] {
		n.Program = program
		r.handOver(n)
		r.InSync()
	}
}

// daemonCrashes has the other version take over the run directory and the disk of a Primary whose daemon was killed.
func (r *rolling) daemonCrashes() {
	a := r.Nodes[0]
	for _, program := range r.programs {
		r.crash(0)
		a.Program = program
		a.Boot()
		r.awaitService(0)
		r.startLoad(0)
		r.endLoad(0)
		r.replaceSecondaries(program)
	}
}

// awaitService waits until a node that was Primary before its daemon died answers a read.
func (r *rolling) awaitService(node int) {
	r.Nodes[node].Await("being Primary again", func(s *native.Status) bool { return s.Role == "Primary" })
	lab.Eventually(r.t, time.Minute, "the volume is served", func() error { return onFirstBlock(r.Cluster, node, native.Read, make([]byte, 4096)) })
}

// machineCrashes has the other version open the disk of a crashed Primary without its run directory.
func (r *rolling) machineCrashes() {
	a := r.Nodes[0]
	for _, program := range r.programs {
		r.crash(0)
		a.Program = program
		reboot(r.t, a)
		r.promote(0)
		r.startLoad(0)
		r.endLoad(0)
		r.replaceSecondaries(program)
	}
}

// failOver has a node of each version take over from a crashed Primary of the other.
func (r *rolling) failOver() {
	r.Nodes[1].Program = thisVersion
	r.handOver(r.Nodes[1])
	r.InSync()
	for from, to := range []int{1, 0} {
		r.crash(from)
		r.promote(to)
		r.startLoad(to)
		reboot(r.t, r.Nodes[from])
		r.endLoad(to)
	}
}
