package scenario

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// resource shapes the resource r0 of a cluster. The zero value is one volume of
// 64 MiB per node, protocol C, and timeouts that suit a test.
type resource struct {
	protocol string // "C" if ""
	pingInt  int    // seconds, 1 if 0
	net      string // more of the net section
	disk     string // the disk section
	extra    string // more of the resource: options, handlers
	volumes  int    // 1 if 0
	sizeMB   int    // of each lower disk, 64 if 0
	kind     lab.DiskKind
	flakey   bool     // lower disks can be told to fail
	client   bool     // alice has no disk
	kept     bool     // they have their meta data already
	sums     bool     // they store checksums
	modules  []string // kernel modules
	others   int      // more resources r1... with a volume each, counted after those of r0
	program  string   // of the daemon, "urbd" if ""
}

// cluster is a lab of two nodes with a daemon on each and the resource r0 between them.
type cluster struct {
	*lab.Lab
	t    *testing.T
	r    resource
	a, b *host
}

// host is a node of a cluster.
type host struct {
	*lab.Node
	t      *testing.T
	minors []int // by volume; alice has 10, 11..., bob 20, 21...

	program   string // of the daemon
	daemon    *lab.Proc
	successor bool      // another daemon took over from that one
	next      bool      // it is of the other version
	events    *lab.Proc // urbdsetup events2
	watches   int       // how many of them there were
	heard     heard     // what the last of them said so far
}

// program is the path of one of the programs under test.
func program(name string) string { return filepath.Join(os.Getenv("URBD_BIN"), name) }

// newCluster starts the daemons and makes meta data; the resource is not up yet.
func newCluster(t *testing.T, r resource) *cluster {
	t.Helper()
	r.volumes = max(r.volumes, 1)
	r.pingInt = max(r.pingInt, 1)
	if r.protocol == "" {
		r.protocol = "C"
	}
	l := lab.New(t, lab.Options{Disks: r.volumes + r.others, DiskMB: r.sizeMB, Kind: r.kind, Flakey: r.flakey,
		Modules: append([]string{"ublk_drv"}, r.modules...), Config: r.config()})
	c := &cluster{Lab: l, t: t, r: r}
	c.a, c.b = newHost(t, l, 0, r.volumes+r.others), newHost(t, l, 1, r.volumes+r.others)
	c.each(func(h *host) {
		h.program = cmp.Or(r.program, "urbd")
		h.start()
		if !r.kept && (!r.client || h == c.b) {
			args := []string{"create-md", "--force"}
			if r.sums {
				args = append(args, "--checksums")
			} else {
				args = append(args, "--no-checksums")
			}
			h.adm(append(args, "all")...)
		}
	})
	return c
}

func newHost(t *testing.T, l *lab.Lab, i, volumes int) *host {
	h := &host{Node: l.Nodes()[i], t: t}
	for v := range volumes {
		h.minors = append(h.minors, minor(i, v))
	}
	t.Cleanup(h.clear)
	return h
}

// each does something on both nodes at once, and ends the test if it failed on one.
func (c *cluster) each(do func(*host)) {
	c.t.Helper()
	var both sync.WaitGroup
	for _, h := range c.both() {
		both.Go(func() { do(h) }) // a failure ends the goroutine
	}
	both.Wait()
	if c.t.Failed() {
		c.t.FailNow()
	}
}

// newPair is newCluster with the resource up, connected and UpToDate on both nodes.
// Lower disks are empty, so nothing has to be copied for that.
func newPair(t *testing.T, r resource) *cluster {
	t.Helper()
	c := newCluster(t, r)
	c.up()
	return c
}

// up brings the resource up on both nodes and declares their empty disks equal.
func (c *cluster) up() {
	c.t.Helper()
	c.each(func(h *host) { h.adm("up", "all") })
	c.a.await("connection", func(s *status) bool { return s.each(func(v *volume) bool { return v.Repl == "Established" }) })
	for v := range c.r.volumes {
		c.a.adm("new-current-uuid", "--clear-bitmap", fmt.Sprintf("r0/%d", v))
	}
	for i := range c.r.others {
		lab.Eventually(c.t, 30*time.Second, "connection of another resource", func() error {
			_, err := c.a.Try(program("urbdadm"), "new-current-uuid", "--clear-bitmap", fmt.Sprintf("r%d/0", i+1))
			return err
		})
	}
	c.inSync()
}

// inSync waits until both nodes call all disks UpToDate and nothing is out of sync.
func (c *cluster) inSync() {
	c.t.Helper()
	c.a.await("UpToDate on both", synced)
	c.b.await("UpToDate on both", synced)
}

// sameData demotes whoever is Primary and compares the data areas of the lower disks.
func (c *cluster) sameData() {
	c.t.Helper()
	sizes := make([]int64, c.r.volumes)
	for _, h := range c.both() {
		s := h.await("UpToDate on both", synced)
		for v, d := range s.Devices {
			sizes[v] = d.Size << 10
		}
		if s.Role == "Primary" {
			h.adm("secondary", "r0")
		}
	}
	for v, size := range sizes {
		if size == 0 {
			c.t.Fatalf("volume %d has no size", v)
		}
		lab.SameData(c.t, c.a.Disk(v), c.b.Disk(v), size)
	}
}

func minor(node, volume int) int { return 10*(node+1) + volume }

// config is the text of urbd.conf.
func (r *resource) config() string {
	var b strings.Builder
	b.WriteString("global { usage-count no; }\nresource r0 {\n")
	fmt.Fprintf(&b, "net { protocol %s; ping-int %d; ping-timeout 20; connect-int 1; timeout 9; ko-count 5; %s }\n", r.protocol, r.pingInt, r.net)
	fmt.Fprintf(&b, "disk { %s }\n%s\n", r.disk, r.extra)
	for i, name := range []string{"alice", "bob"} {
		fmt.Fprintf(&b, "on %s { node-id %d; address ${%s.addr}:7789;\n", name, i, name)
		for v := range r.volumes {
			disk := fmt.Sprintf("disk ${%s.disk%d}; meta-disk internal;", name, v)
			if r.client && i == 0 {
				disk = "disk none;"
			}
			fmt.Fprintf(&b, "volume %d { device minor %d; %s }\n", v, minor(i, v), disk)
		}
		b.WriteString("}\n")
	}
	b.WriteString("}\n")
	for i := range r.others {
		fmt.Fprintf(&b, "resource r%d {\n", i+1)
		for n, name := range []string{"alice", "bob"} {
			v := r.volumes + i
			fmt.Fprintf(&b, "on %s { node-id %d; address ${%s.addr}:%d; device minor %d; disk ${%s.disk%d}; meta-disk internal; }\n", name, n, name, 7790+i, minor(n, v), name, v)
		}
		b.WriteString("}\n")
	}
	return b.String()
}

// both are the two nodes.
func (c *cluster) both() []*host { return []*host{c.a, c.b} }

// adjust changes the configuration on both nodes and has it applied.
func (c *cluster) adjust(change func(*resource)) {
	c.t.Helper()
	change(&c.r)
	c.each(func(h *host) {
		c.configure(h, c.r)
		h.adm("adjust", "r0")
	})
	c.inSync()
}

// configure gives h a configuration of its own.
func (c *cluster) configure(h *host, r resource) {
	c.t.Helper()
	h.WriteFile("/etc/urbd.conf", c.Expand(r.config()))
}

// start runs the daemon and returns when it is ready.
func (h *host) start() {
	h.t.Helper()
	h.successor, h.next = false, false
	h.daemon = h.StartDaemon(60*time.Second, "urbd", program(h.program), "--log-format", "console")
	h.watch()
}

// adm runs urbdadm, which has to succeed.
func (h *host) adm(args ...string) string {
	h.t.Helper()
	return h.Run(append([]string{program("urbdadm")}, args...)...)
}

// admFails runs urbdadm, which has to fail, and returns what it left.
func (h *host) admFails(args ...string) lab.Output {
	h.t.Helper()
	return h.Fails(append([]string{program("urbdadm")}, args...)...)
}

// fioJobs runs a fio job file on h, where ${DEV} is volume 0.
func (h *host) fioJobs(jobs string) {
	h.t.Helper()
	o, err := h.Exec(2*time.Minute, jobs, "env", "DEV="+h.dev(0), "fio", "--minimal", "-")
	if err != nil || o.Status != 0 {
		h.t.Fatalf("%s: fio: status %d, %v\n%s%s", h.Name, o.Status, err, o.Stderr, o.Stdout)
	}
}

// dev is the block device of a volume.
func (h *host) dev(volume int) string { return fmt.Sprintf("/dev/ublkb%d", h.minors[volume]) }

// load writes for d, in the background, 4 KiB to 64 KiB at random places, 8 MiB per
// second, each place once, and then reads and verifies all of it.
func (h *host) load(d time.Duration, target string) *lab.Proc {
	h.t.Helper()
	const rate = 8 // MiB/s
	return h.StartFio("fio", lab.Fio{Target: target, Depth: 16, Size: fmt.Sprintf("%dm", rate*int(d.Seconds())),
		Extra: []string{"--bsrange=4k-64k", fmt.Sprintf("--rate=,%dm", rate)}})
}

// clear takes the resource down at the end of a test, so that no device is left
// behind, whatever the test found.
func (h *host) clear() {
	if h.daemon == nil || !h.daemon.Running() && !h.successor {
		return
	}
	_, err := h.Try(program("urbdadm"), "down", "all")
	if err == nil {
		return
	}
	if !h.t.Failed() {
		h.t.Errorf("clean up: %v", err)
	}
	for _, args := range [][]string{{"resume-io", "r0"}, {"secondary", "--force", "r0"}, {"down", "r0"}} {
		h.Try(append([]string{program("urbdadm")}, args...)...)
	}
}

// underLoad waits until some writes of a load were completed.
func (c *cluster) underLoad() {
	c.t.Helper()
	from := writes(c.a)
	lab.Eventually(c.t, 30*time.Second, "load on "+c.a.dev(0), func() error {
		if now := writes(c.a); now < from+50 {
			return fmt.Errorf("%d writes, then %d", from, now)
		}
		return nil
	})
}

// awaitLoad waits until a load on a volume has ended well. It gives up only when the volume has completed no request for limit.
func (h *host) awaitLoad(load *lab.Proc, volume int, limit time.Duration) {
	h.t.Helper()
	lab.Eventually(h.t, limit, "the end of the load on "+h.dev(volume), func() error {
		if !load.Running() {
			return nil
		}
		stat := blockStat(h, volume)
		return fmt.Errorf("%s reads and %s writes are completed", stat[0], stat[4])
	})
	load.Done(time.Second)
}

// writes is how many writes of volume 0 were completed.
func writes(h *host) (n int) {
	h.t.Helper()
	if _, err := fmt.Sscan(blockStat(h, 0)[4], &n); err != nil {
		h.t.Fatal(err)
	}
	return n
}

// blockStat returns the kernel's counters of a volume's requests.
func blockStat(h *host, volume int) []string {
	h.t.Helper()
	return strings.Fields(readFile(h.t, "/sys/block/"+strings.TrimPrefix(h.dev(volume), "/dev/")+"/stat"))
}
