package scenario

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// What a pause may cost, of those that kills of a Primary's daemon caused.
const (
	pauseP99 = 2 * time.Second
	pauseMax = 5 * time.Second
)

// times is how often each of these tests does it. The jobs kill-test and upgrade-test of "make long" set that with N.
func times(t *testing.T, env string, otherwise int) int {
	t.Helper()
	text := os.Getenv(env)
	if text == "" {
		return otherwise
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("%s=%s: want a number", env, text)
	}
	return n
}

func TestDeath_Ext4OneVolume(t *testing.T) { dieUnderFileSystems(t, "ext4", 1) }
func TestDeath_XfsTwoVolumes(t *testing.T) { dieUnderFileSystems(t, "xfs", 2) }

// dieUnderFileSystems kills daemons of a pair, the Primary's more often than the
// Secondary's, at random moments, while fio writes to mounted file systems, and has
// each replaced as systemd would. No error may reach the file systems, what fio wrote
// is there, both replicas are equal, and the pauses are short.
func dieUnderFileSystems(t *testing.T, fs string, volumes int) {
	size := map[string]int{"ext4": 96, "xfs": 320}[fs]
	// The probes never rest: without a rate of its own a resync beside them would crawl.
	begin := time.Now()
	c := newPair(t, resource{volumes: volumes, sizeMB: size, modules: []string{fs}, disk: "c-min-rate 40M;"})
	// A slow or busy emulator cannot keep pauseMax. There a takeover still has to be quicker than setting the pair up was,
	// and than three times that limit.
	longestPause := min(max(pauseMax, time.Since(begin)), 3*pauseMax)
	t.Logf("a pause may last %v", longestPause)
	c.a.adm("primary", "r0")
	var loads []*lab.Proc
	var probes []*probe
	for v := range volumes {
		dir := mountPoint(v)
		c.a.Shell(fmt.Sprintf("mkfs.%s -q %s; mkdir -p %s; mount %s %s; truncate -s 24M %s/file", fs, c.a.dev(v), dir, c.a.dev(v), dir, dir))
		loads = append(loads, nil)
		probes = append(probes, c.a.probe(dir+"/probe"))
	}
	seed := lab.Seed()
	r := rand.New(rand.NewPCG(seed, 1))
	t.Logf("seed %d", seed)
	var deaths []time.Duration // of the Primary's daemon
	n := times(t, "URBD_KILLS", 4)
	for i := range n {
		for v := range loads {
			loads[v] = c.a.keepLoaded(loads[v], mountPoint(v)+"/file", i*volumes+v)
		}
		time.Sleep(time.Duration(r.Int64N(int64(1500 * time.Millisecond)))) // any moment will do
		victim := c.a
		if r.IntN(4) == 0 {
			victim = c.b
		} else {
			deaths = append(deaths, monotonic())
		}
		victim.daemon.Kill()
		victim.start()
		if r.IntN(3) != 0 { // else the next one dies in the middle of the resync
			c.settle()
		}
		if n >= 20 && i%10 == 9 {
			t.Logf("%d of %d", i+1, n)
		}
	}
	c.settle()
	deaths = append(deaths, monotonic())
	for v, l := range loads {
		c.a.awaitLoad(l, v, time.Minute)
		judge(t, "deaths", pauses(probes[v].end(c.a), deaths), pauseP99, longestPause)
		check := map[string]string{"ext4": "e2fsck -fn ", "xfs": "xfs_repair -n "}[fs]
		c.a.Shell("umount " + mountPoint(v) + "; " + check + c.a.dev(v))
	}
	c.sameData()
}

// settle is inSync for a resync beside a load that leaves it little.
func (c *cluster) settle() {
	c.t.Helper()
	for _, h := range c.both() {
		h.awaitFor(2*time.Minute, "UpToDate on both", synced)
	}
}

func mountPoint(volume int) string { return fmt.Sprintf("/mnt%d", volume) }

// keepLoaded returns a load that runs: l, or another one after it.
func (h *host) keepLoaded(l *lab.Proc, file string, seed int) *lab.Proc {
	h.t.Helper()
	if l != nil {
		if l.Running() {
			return l
		}
		l.Done(time.Second)
	}
	return h.StartFio("fio", lab.Fio{Target: file, Depth: 16, Size: "24m", Seed: seed, Extra: []string{"--bsrange=4k-64k", "--rate=,6m"}})
}

// pauses finds for each moment, the last of which is the end of the test, how long a
// write of the probe took because of what happened then.
func pauses(all []pause, moments []time.Duration) (took []time.Duration) {
	for i, at := range moments[:len(moments)-1] {
		took = append(took, longest(all, at, moments[i+1]))
	}
	return took
}

// judge reports pauses, and fails if they were too long.
func judge(t *testing.T, of string, took []time.Duration, wantP99, wantMax time.Duration) {
	t.Helper()
	if len(took) == 0 {
		return
	}
	slices.Sort(took)
	p50, p99, most := took[len(took)/2], took[(len(took)*99+99)/100-1], took[len(took)-1]
	t.Logf("pauses of %d %s: p50 %v, p99 %v, max %v", len(took), of, p50, p99, most)
	if len(took) >= 50 && p99 > lab.Scale(wantP99) || most > lab.Scale(wantMax) { // of few, the longest says it all
		t.Errorf("pauses of %d %s: p99 %v, max %v; want at most %v and %v", len(took), of, p99, most, wantP99, wantMax)
	}
}
