package scenario

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// poisonSector is where the poisoned build of the daemon dies of a write of 512 bytes.
const poisonSector = 4097

// How much longer a write to another resource may take while an engine dies and comes back:
// than the longest before, and than the busy machine explains.
const stepMax = 100 * time.Millisecond

// Two restarts of an engine keep an emulated CPU busy for as long as about 100 writes in the other daemon take.
// A guest that shares its host needs longer for both, so the limit is never less than the time of restartWrites.
const restartWrites = 200

// A request that kills the engine of its resource is failed with EIO when it comes
// the third time, which is reported; the file system on another volume of that
// resource sees pauses and no error, another resource not even that, and the daemon
// stays the same.
func TestPanic_OneResourceOnly(t *testing.T) {
	lab.Provokes(t, "died: a request that kills")
	lab.Provokes(t, fmt.Sprintf("twice in a row request=\"write of 512 bytes at sector %d\"", poisonSector))
	c := newPair(t, resource{volumes: 2, others: 2, modules: []string{"ext4"}, program: "urbd-poisoned"})
	c.a.adm("primary", "r0", "r1")
	c.b.adm("disconnect", "r2") // nothing dies in its daemon: its pauses are those of the machine, whose CPU all share
	c.b.adm("primary", "--force", "r2")
	c.b.Shell(fmt.Sprintf("mkfs.ext4 -q %s; mkdir -p %[2]s; mount %[1]s %[2]s", c.b.dev(3), mountPoint(2)))
	elsewhere := c.b.probe(mountPoint(2) + "/probe")
	dead, fs, other := c.a.dev(0), c.a.dev(1), c.a.dev(2)
	for i, dev := range []string{fs, other} {
		c.a.Shell(fmt.Sprintf("mkfs.ext4 -q %s; mkdir -p %[2]s; mount %[1]s %[2]s; truncate -s 16M %[2]s/file", dev, mountPoint(i)))
	}
	same, apart := c.a.probe(mountPoint(0)+"/probe"), c.a.probe(mountPoint(1)+"/probe")
	pid := c.a.daemon.Pid()
	load := c.a.StartFio("fio", lab.Fio{Target: mountPoint(0) + "/file", Depth: 4, Runtime: 8 * time.Second, Size: "16m", Extra: []string{"--rate=,2m"}})
	begin := monotonic()
	time.Sleep(lab.Scale(4 * time.Second)) // what writes take when nothing happens, in as much time as two engines need to die and come back
	deaths := []time.Duration{monotonic()}
	for i := range 2 {
		o := c.a.Fails("dd", "if=/dev/zero", "of="+dead, "bs=512", "count=1", fmt.Sprintf("seek=%d", poisonSector), "oflag=direct", "status=none")
		if !strings.Contains(o.Stderr, "Input/output error") {
			t.Fatalf("the request that kills, time %d: %s", i, o.Stderr)
		}
		// The new engine takes the volumes over one by one. The pause is over only when the file system is
		// served again: if the next request came earlier, one write would wait for four engines.
		c.a.Run("dd", "if=/dev/zero", "of="+mountPoint(0)+"/served", "bs=4k", "count=1", "oflag=direct,dsync", "status=none")
		deaths = append(deaths, monotonic())
	}
	load.Done(time.Minute)
	log := c.a.daemon.Log()
	if n := strings.Count(log, "engine died"); n != 4 {
		t.Errorf("%d engines died, want 2 of each request", n)
	}
	if !strings.Contains(log, "engines died with it") {
		t.Error("the daemon's log does not say which request was failed")
	}
	if !c.a.daemon.Running() || c.a.daemon.Pid() != pid {
		t.Error("another daemon")
	}
	own, all, undisturbed := same.end(c.a), apart.end(c.a), elsewhere.end(c.b)
	limit := max(2*pauseMax, restartWrites*period(undisturbed, deaths[0], deaths[len(deaths)-1]))
	t.Logf("two deaths in a row may cost a pause of %v", limit)
	judge(t, "two engines' deaths in a row", pauses(own, deaths), 2*pauseP99, limit)
	before, during := longest(all, begin, deaths[0]), ownPauses(all, deaths)
	machine := ownPauses(undisturbed, deaths)
	t.Logf("writes to the other resource took at most %v before, %v during the deaths, in another daemon %v", before, during, machine)
	const nodes = 2                                                                               // that a write to the other resource passes; one to r2 passes one
	step := min(during[0]-max(before, nodes*machine[0]), during[1]-max(before, nodes*machine[1])) // it would be there each time
	if step > lab.Scale(stepMax) {
		t.Errorf("writes to the other resource took %v longer while engines died", step)
	}
	c.b.Shell("umount " + mountPoint(2))
	c.b.adm("secondary", "r2")
	c.b.adm("connect", "r2")
	for i := range 2 {
		c.a.Shell("umount " + mountPoint(i))
	}
	c.a.Shell("e2fsck -fn " + fs + "; e2fsck -fn " + other)
	c.sameData()
}
