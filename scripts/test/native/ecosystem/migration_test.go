//go:build ecosystem

package ecosystem

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestMigration_Pair(t *testing.T) { migrate(t, native.Options{}) }

func TestMigration_Three(t *testing.T) {
	migrate(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, More: "options { quorum majority; }"})
}

func TestMigration_Client(t *testing.T) {
	migrate(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, Diskless: []string{"gamma"}, More: "options { quorum majority; }"})
}

// migrate sends a virtual machine that writes and checks its disk twice round all nodes. QEMU's
// opens and closes alone change the roles.
func migrate(t *testing.T, o native.Options) {
	o.Dual = true
	c := native.New(t, o)
	a := c.Nodes[0]
	a.Run("as", "-o", "/run/laps", inTree(t, "testdata/ecosystem/laps.s"))
	a.Run("objcopy", "-O", "binary", "-j", ".text", "/run/laps")
	a.Run("nbdcopy", "/run/laps", a.URI(native.Minor(0, 0)))

	from := startMachine(t, c, 0)
	from.laps(t)
	for hop := 1; hop <= 2*len(c.Nodes); hop++ {
		to := startMachine(t, c, hop, "-incoming", "tcp:"+c.Nodes[hop%len(c.Nodes)].Addr+":4444")
		to.node.Await("two Primaries", func(s *native.Status) bool { return s.Role == "Primary" && s.Peers[from.node.Name].Role == "Primary" })
		says(t, to.node, ":4444", true, "ss", "-ltn")
		from.laps(t)
		monitor, err := net.Dial("unix", from.node.Root("/run/monitor"))
		if err != nil {
			t.Fatal(err)
		}
		defer monitor.Close()
		fmt.Fprintf(monitor, "migrate -d tcp:%s:4444\n", to.node.Addr)
		to.laps(t)
		fmt.Fprintln(monitor, "quit")
		from.Done(timeout)
		from.node.Await("one Primary", func(s *native.Status) bool { return s.Role == "Secondary" })
		from = to
	}
	from.Kill()
	a.Await("no Primary", func(s *native.Status) bool { return s.Role == "Secondary" })
	c.InSync()
	for _, n := range c.Nodes[:len(c.Nodes)-len(o.Diskless)] {
		lab.SameData(t, a.Disk(0), n.Disk(0), 1<<20)
		if log := n.Daemon().Log(); strings.Contains(log, "from=Connected") || strings.Contains(log, "to=SyncTarget") {
			t.Errorf("%s lost a connection, or was synchronised", n.Name)
		}
	}
}

type machine struct {
	*lab.Proc
	node *native.Node
}

func startMachine(t *testing.T, c *native.Cluster, hop int, more ...string) machine {
	t.Helper()
	i := hop % len(c.Nodes)
	n := c.Nodes[i]
	return machine{n.Start(fmt.Sprint("qemu", hop), append([]string{"qemu-system-x86_64", "-nodefaults", "-display", "none", "-m", "16",
		"-serial", "stdio", "-monitor", "unix:/run/monitor,server,nowait",
		"-drive", "if=virtio,format=raw,file=" + n.URI(native.Minor(i, 0))}, more...)...), n}
}

// laps waits until the machine has read and written all its sectors some more times.
func (m machine) laps(t *testing.T) {
	t.Helper()
	before := len(m.Log())
	lab.Eventually(t, timeout, "laps on "+m.node.Name, func() error {
		said := m.Log()
		if strings.Contains(said, "!") || !m.Running() {
			t.Fatalf("the machine on %s has failed: %s", m.node.Name, said)
		}
		if !strings.Contains(said[before:], "...") {
			return fmt.Errorf("it said %q", said)
		}
		return nil
	})
}
