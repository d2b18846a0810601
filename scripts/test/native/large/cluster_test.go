package large

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

func TestMain(m *testing.M) { native.Main(m) }

const (
	block = 4096
	mib   = 1 << 20
	gib   = 1 << 30
	tib   = 1 << 40
	pib   = 1 << 50

	r0 = native.Resource
)

// shape describes a cluster whose disks are sparse files.
type shape struct {
	nodes   int
	size    int64    // of each file
	dir     string   // for the files; "" is memory
	volumes []string // the disk section of each volume; nil is one volume with the defaults
	options string   // the options section
}

// cluster is such a cluster. Its meta data are made, and it is not up yet.
type cluster struct {
	*native.Cluster
	shape
	t testing.TB
}

func newCluster(t testing.TB, s shape) *cluster {
	t.Helper()
	names := []string{"alpha", "beta", "gamma"}[:s.nodes]
	c := &cluster{native.New(t, native.Options{Nodes: names, Diskless: names, Down: true}), s, t}
	if c.volumes == nil {
		c.volumes = []string{""}
	}
	if c.dir == "" {
		c.dir = "/dev/shm"
	}
	dir, err := os.MkdirTemp(c.dir, "urbd-large-")
	if err != nil {
		t.Fatal(err)
	}
	c.dir = dir
	t.Cleanup(func() { os.RemoveAll(dir) })
	c.configure()
	for _, n := range c.Nodes {
		for v := range c.volumes {
			if err := os.WriteFile(c.file(n, v), nil, 0o600); err != nil {
				t.Fatal(err)
			}
			c.truncate(n, v)
		}
		n.Run("urbdadm", "create-md", "--force", "--no-checksums", "--max-peers=2", r0)
	}
	return c
}

func (c *cluster) file(n *native.Node, volume int) string {
	return filepath.Join(c.dir, fmt.Sprintf("%s-%d", n.Name, volume))
}

func (c *cluster) truncate(n *native.Node, volume int) {
	if err := os.Truncate(c.file(n, volume), c.size); err != nil {
		c.t.Fatal(err)
	}
}

// configure writes urbd.conf on all nodes.
func (c *cluster) configure() {
	var text strings.Builder
	fmt.Fprintf(&text, "global { usage-count no; }\nresource %s {\noptions { %s }\nnet { connect-int 1; ping-timeout 300; socket-check-timeout 20; timeout 9; ko-count 0; }\n", r0, c.options)
	hosts := ""
	for i, n := range c.Nodes {
		fmt.Fprintf(&text, "on %s { node-id %d; address %s:7789;\n", n.Name, i, n.Addr)
		for v, options := range c.volumes {
			fmt.Fprintf(&text, "volume %d { device minor %d; disk %s; meta-disk internal; disk { %s } }\n", v, native.Minor(i, v), c.file(n, v), options)
		}
		text.WriteString("}\n")
		hosts += " " + n.Name
	}
	fmt.Fprintf(&text, "connection-mesh { hosts%s; }\n}\n", hosts)
	for _, n := range c.Nodes {
		n.WriteFile("/etc/urbd.conf", text.String())
	}
}

// start brings the cluster up, declares its empty disks equal, and promotes the first node.
func (c *cluster) start() *native.Node {
	c.t.Helper()
	a := c.Nodes[0]
	c.Each(func(n *native.Node) { n.Run("urbdadm", "up", r0) })
	a.Await("connections", (*native.Status).Met)
	for v := range c.volumes {
		a.Run("urbdadm", "new-current-uuid", "--clear-bitmap", fmt.Sprintf("%s/%d", r0, v))
	}
	c.awaitSynced()
	a.Run("urbdadm", "primary", r0)
	return a
}

func (c *cluster) awaitSynced() {
	c.t.Helper()
	c.Each(func(n *native.Node) { n.Await("equal disks", (*native.Status).Synced) })
}

// dial connects to the first volume of the first node.
func (c *cluster) dial() *native.Client {
	c.t.Helper()
	client, err := native.Dial(c.Nodes[0].Socket(native.Minor(0, 0)))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { client.Close() })
	return client
}

// allocated returns how many bytes of a node's first file are no holes.
func (c *cluster) allocated(n *native.Node) int64 {
	info, err := os.Stat(c.file(n, 0))
	if err != nil {
		c.t.Fatal(err)
	}
	return info.Sys().(*syscall.Stat_t).Blocks * 512
}

// peakMemory returns the most that a node's daemon has had resident, in bytes.
func (c *cluster) peakMemory(n *native.Node) (bytes int64) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Daemon().Pid()))
	_, rest, _ := strings.Cut(string(text), "VmHWM:")
	if _, err := fmt.Sscan(rest, &bytes); err != nil {
		c.t.Fatalf("%s: the daemon's memory: %v", n.Name, err)
	}
	return bytes << 10
}

// logWrites returns how many transactions a node has written to a volume's activity log.
func (c *cluster) logWrites(n *native.Node, volume int) int {
	var all []struct {
		Devices []struct {
			Writes int `json:"al-writes"`
		}
	}
	text := n.Run("urbdsetup", "status", "--json", "--statistics", r0)
	if err := json.Unmarshal([]byte(text), &all); err != nil || len(all) != 1 || len(all[0].Devices) <= volume {
		c.t.Fatalf("%s: status --json: %v\n%s", n.Name, err, text)
	}
	return all[0].Devices[volume].Writes
}
