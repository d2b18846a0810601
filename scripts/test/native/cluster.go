package native

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
)

// Resource is the name of a cluster's resource.
const Resource = "r0"

// Options shape a cluster. The zero value is alpha and beta with one volume of 64 MiB.
type Options struct {
	Nodes    []string // host names, {"alpha", "beta"} if empty
	Volumes  int      // 1 if 0
	Spare    int      // lower disks beside those of the volumes
	DiskMB   int      // size of each lower disk, 64 if 0
	Protocol string   // "C" if ""
	PingInt  int      // seconds, 1 if 0
	Net      string   // more of the net section, which has time limits that suit a test
	Dual     bool     // two Primaries: a peer that is slow is not given up, which would part them
	Disk     string   // the disk section
	More     string   // more of the resource
	Down     bool     // the resource is configured, and not up
	Logs     string   // folder for logs that are to be kept
	Faults   bool     // disks and network can fail: Disk.Fault and Node.Wire

	Profile lab.Profile // The hardware that disks and links play, such as lab.SSD. Lab.Play changes it.

	Checksums    bool // The disks keep checksums, and so offer a little less.
	NoTimeouts   bool // The configuration names no time-outs, so the daemons use their own.
	LastingVotes bool // /var/lib/urbd is on the machine's disk, and not in memory. Only such a node has a key.

	Diskless    []string // those of Nodes that have no disks
	Connections string   // sections that take the place of the full mesh
	Program     string   // of the first daemons; "": the one under test
}

// Cluster is nodes with a daemon each and one resource.
type Cluster struct {
	*lab.Lab
	Nodes []*Node
	t     lab.TB
	o     Options
}

// New starts a cluster and, unless Options.Down, waits until its disks are UpToDate. It is
// gone when the test ends. One can exist at a time.
func New(t testing.TB, o Options) *Cluster {
	t.Helper()
	NeedCell(t)
	noteSources(t)
	if len(o.Nodes) == 0 {
		o.Nodes = []string{"alpha", "beta"}
	}
	o.Volumes = cmp.Or(o.Volumes, 1)
	lasting := ""
	if o.LastingVotes { // The folder is made before the lab, so that it is removed after the daemons have ended.
		lasting = lastingDir(t)
	}
	c := &Cluster{t: t, o: o, Lab: lab.New(t, lab.Options{Nodes: o.Nodes, Disks: o.Volumes + o.Spare, DiskMB: o.DiskMB, Flakey: o.Faults, Wire: o.Faults,
		Profile: o.Profile, Logs: o.Logs, Config: o.config()})}
	for _, n := range c.Lab.Nodes() {
		c.Nodes = append(c.Nodes, &Node{Node: n, Program: o.Program, t: t, news: make(chan struct{}), heard: objects{}})
	}
	c.Each(func(n *Node) {
		if o.LastingVotes {
			n.mountLastingVotes(lasting)
		}
		n.Boot()
		switch {
		case slices.Contains(o.Diskless, n.Name):
		case o.Checksums:
			n.Run("urbdadm", "create-md", "--force", "--checksums", "all")
		default:
			n.Run("urbdadm", "create-md", "--force", "--no-checksums", "all")
		}
	})
	if !o.Down {
		c.up()
	}
	return c
}

// NeedCell ends a test that cannot make a lab.
func NeedCell(t testing.TB) {
	t.Helper()
	if why := os.Getenv(whyEnv); why != "" {
		t.Skip(why)
	}
	if os.Getenv(buildEnv) == "" {
		t.Fatal("native: no cell: the package needs a TestMain that calls native.Main")
	}
}

// Up does for a cluster that was made with Options.Down what New has left out.
func (c *Cluster) Up() { c.up() }

// up connects the nodes, and declares their empty disks equal.
func (c *Cluster) up() {
	c.t.Helper()
	c.Each(func(n *Node) { n.Run("urbdadm", "up", "all") })
	first := c.Nodes[0]
	if len(c.Nodes) == 1 {
		first.Run("urbdadm", "primary", "--force", Resource)
		first.Run("urbdadm", "secondary", Resource)
		return
	}
	first.Await("connections", (*Status).Met)
	for v := range c.o.Volumes {
		first.Run("urbdadm", "new-current-uuid", "--clear-bitmap", fmt.Sprintf("%s/%d", Resource, v))
	}
	c.InSync()
}

// Configure changes the configuration on all nodes, and applies nothing.
func (c *Cluster) Configure(change func(*Options)) {
	c.t.Helper()
	change(&c.o)
	c.Each(func(n *Node) { n.WriteFile("/etc/urbd.conf", c.Expand(c.o.config())) })
}

// Adjust changes the configuration on all nodes and has it applied.
func (c *Cluster) Adjust(change func(*Options)) {
	c.t.Helper()
	c.Configure(change)
	c.Each(func(n *Node) { n.Run("urbdadm", "adjust", Resource) })
	c.InSync()
}

// InSync waits until all nodes call all disks equal. Where Boot has started the program under test
// in place of another daemon, it also waits until that node serves its volumes.
func (c *Cluster) InSync() {
	c.t.Helper()
	c.Each(func(n *Node) { n.Await("equal disks", func(s *Status) bool { return c.synced(n, s) }) })
	c.Each((*Node).AwaitTakeOver)
}

// synced is Status.Synced for a cluster in which some nodes are meant to have no disks.
func (c *Cluster) synced(n *Node, s *Status) bool {
	if len(c.o.Diskless) == 0 {
		return s.Synced()
	}
	for name, p := range s.Peers {
		for _, v := range p.Volumes {
			if v.Replication != "Established" || !slices.Contains(c.o.Diskless, name) && (v.Disk != "UpToDate" || v.OutOfSync != "0") {
				return false
			}
		}
	}
	return s.Connected() && (s.UpToDate() || slices.Contains(c.o.Diskless, n.Name))
}

// WithDisk returns the nodes that are meant to have disks.
func (c *Cluster) WithDisk() []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return slices.Contains(c.o.Diskless, n.Name) })
}

// Each does something on all nodes at once, and ends the test if it failed on one.
func (c *Cluster) Each(do func(*Node)) {
	c.t.Helper()
	var all sync.WaitGroup
	for _, n := range c.Nodes {
		all.Go(func() { do(n) }) // a failure ends the goroutine
	}
	all.Wait()
	if c.t.Failed() {
		c.t.Fatalf("native: a node failed")
	}
}

// Minor is the device minor of a volume on a node, both counted from 0.
func Minor(node, volume int) int { return 10*(node+1) + volume }

// config is the text of urbd.conf.
func (o *Options) config() string {
	var b strings.Builder
	fmt.Fprintf(&b, "global { usage-count no; }\nresource %s {\n", Resource)
	timeout := "ping-timeout 20; ko-count 5;"
	if o.Dual {
		// After two connects have crossed, both nodes wait for socket-check-timeout, which is ping-timeout by default.
		timeout = "ping-timeout 200; socket-check-timeout 20; ko-count 30; allow-two-primaries yes;"
	}
	timeouts := fmt.Sprintf("ping-int %d; connect-int 1; timeout 9; %s", cmp.Or(o.PingInt, 1), timeout)
	if o.NoTimeouts {
		timeouts = ""
	}
	fmt.Fprintf(&b, "net { protocol %s; %s %s }\n", cmp.Or(o.Protocol, "C"), timeouts, o.Net)
	fmt.Fprintf(&b, "disk { %s }\n%s\n", o.Disk, o.More)
	for i, name := range o.Nodes {
		fmt.Fprintf(&b, "on %s { node-id %d; address ${%[1]s.addr}:7789;\n", name, i)
		for v := range o.Volumes {
			disk := fmt.Sprintf("disk ${%s.disk%d}; meta-disk internal;", name, v)
			if slices.Contains(o.Diskless, name) {
				disk = "disk none;"
			}
			fmt.Fprintf(&b, "volume %d { device minor %d; %s }\n", v, Minor(i, v), disk)
		}
		b.WriteString("}\n")
	}
	b.WriteString(o.Connections)
	if len(o.Nodes) > 2 && o.Connections == "" {
		fmt.Fprintf(&b, "connection-mesh { hosts %s; }\n", strings.Join(o.Nodes, " "))
	}
	b.WriteString("}\n")
	return b.String()
}
