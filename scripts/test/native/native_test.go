package native

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

func TestMain(m *testing.M) { Main(m) }

// qemuIO does qemu-io's commands on a volume of n, which have to succeed.
func qemuIO(n *Node, minor int, commands ...string) {
	n.t.Helper()
	args := []string{"qemu-io", "-f", "raw", n.URI(minor)}
	for _, c := range commands {
		args = append(args, "-c", c)
	}
	if out := n.Run(args...); strings.Contains(out, "failed") {
		n.t.Fatalf("%s: %q:\n%s", n.Name, commands, out)
	}
}

// What a program writes to the Primary's socket is on both disks, byte by byte; the peer
// takes over, and both live through a crash and a restart of the daemon.
//
//urbd:short
func TestPair(t *testing.T) {
	start := time.Now()
	c := New(t, Options{})
	t.Logf("the pair is up after %v", time.Since(start).Round(time.Millisecond))
	a, b := c.Nodes[0], c.Nodes[1]

	a.Run("urbdadm", "primary", Resource)
	qemuIO(a, Minor(0, 0), "write -P 1 0 8M", "write -f -P 2 1M 64k", "write -P 3 20M 4k", "flush")
	want := bytes.Repeat([]byte{1}, 8<<20)
	copy(want[1<<20:], bytes.Repeat([]byte{2}, 64<<10))
	want = append(want, make([]byte, 12<<20)...)
	want = append(want, bytes.Repeat([]byte{3}, 4<<10)...)
	c.holds(want)

	a.Run("urbdadm", "secondary", Resource)
	b.Run("urbdadm", "primary", Resource)
	qemuIO(b, Minor(1, 0), "read -P 1 0 1M", "read -P 2 1M 64k", "read -P 3 20M 4k", "write -f -P 4 0 4k")

	a.Kill()
	b.Await("loss of the peer", (*Status).Alone)
	qemuIO(b, Minor(1, 0), "write -f -P 5 4k 4k")
	a.Boot()
	a.Run("urbdadm", "adjust", Resource)
	c.Each(func(n *Node) { n.Await("equal disks", (*Status).Synced) })
	b.Restart()
	c.InSync()
	copy(want, bytes.Repeat([]byte{4}, 4<<10))
	copy(want[4<<10:], bytes.Repeat([]byte{5}, 4<<10))
	c.holds(want)
}

// holds compares what both disks begin with.
func (c *Cluster) holds(want []byte) {
	c.t.Helper()
	for _, n := range c.Nodes {
		got := make([]byte, len(want))
		f, err := os.Open(n.Disk(0).Path)
		if err == nil {
			_, err = f.ReadAt(got, 0)
			f.Close()
		}
		if err != nil {
			c.t.Fatalf("%s: %v", n.Name, err)
		}
		for i := range want {
			if got[i] != want[i] {
				c.t.Fatalf("%s: byte %d of the disk is %d, want %d", n.Name, i, got[i], want[i])
			}
		}
	}
}

// Three nodes are apart but for the network.
//
//urbd:short
func TestThreeNodes(t *testing.T) {
	c := New(t, Options{Nodes: []string{"one", "two", "three"}, Down: true})
	seen := map[string]string{}
	for _, n := range c.Nodes {
		if got := strings.TrimSpace(n.Run("hostname")); got != n.Name {
			t.Errorf("%s is called %s", n.Name, got)
		}
		for _, ns := range []string{"net", "mnt", "uts"} {
			id := n.Run("readlink", "/proc/self/ns/"+ns)
			if other := seen[id]; other != "" {
				t.Errorf("%s and %s share a namespace: %s", n.Name, other, id)
			}
			seen[id] = n.Name
		}
		n.Run("touch", "/run/urbd/of-"+n.Name)
		if files := n.Run("sh", "-c", "ls /run/urbd | grep of-"); files != "of-"+n.Name+"\n" {
			t.Errorf("%s has %q", n.Name, files)
		}
		for _, peer := range c.Nodes {
			if err := hello(n, peer); err != nil {
				t.Errorf("%s does not reach %s: %v", n.Name, peer.Name, err)
			}
		}
	}
}

// hello connects two nodes by TCP.
func hello(from, to *Node) (err error) {
	var l net.Listener
	if failed := to.Inside(func() { l, err = net.Listen("tcp", to.Addr+":0") }); err != nil || failed != nil {
		return errors.Join(failed, err)
	}
	defer l.Close()
	failed := from.Inside(func() {
		var c net.Conn
		if c, err = net.DialTimeout("tcp", l.Addr().String(), 10*time.Second); err == nil {
			err = c.Close()
		}
	})
	return errors.Join(failed, err)
}

// killedEnv has TestKilled's other process start a cluster and wait for its end.
const killedEnv = "URBD_TEST_KILLED"

// A cluster is gone when its test is killed: processes, mounts, disks.
//
//urbd:short
func TestKilled(t *testing.T) {
	ready := os.Getenv(killedEnv)
	if ready != "" {
		New(t, Options{})
		if err := os.WriteFile(ready, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		select {}
	}
	New(t, Options{Nodes: []string{"only"}}) // skips where there can be none
	ready = filepath.Join(t.TempDir(), "ready")
	before, running := loops(t), daemons(t)
	c := exec.Command(os.Args[0], "-test.run=^TestKilled$")
	c.Env = append(os.Environ(), killedEnv+"="+ready, buildEnv+"=", lab.CellEnv+"=")
	var out bytes.Buffer
	c.Stdout, c.Stderr = &out, &out
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	lab.Eventually(t, time.Minute, "the other process's cluster", func() error {
		_, err := os.Stat(ready)
		return err
	})
	if now := loops(t); len(now) != len(before)+2 {
		t.Errorf("loop devices %v, then %v with a pair", before, now)
	}
	c.Process.Kill()
	c.Wait()
	lab.Eventually(t, time.Minute, "the end of all that it made", func() error {
		if left, still := loops(t), daemons(t); len(left) != len(before) || len(still) != len(running) {
			return fmt.Errorf("loop devices %v, before %v; daemons %v, before %v", left, before, still, running)
		}
		return nil
	})
}

// daemons are the processes called urbd.
func daemons(t *testing.T) []string {
	t.Helper()
	text, err := exec.Command("pgrep", "-x", "urbd").Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.Fields(string(text))
}

// loops are the loop devices whose file is a lab's.
func loops(t *testing.T) (used []string) {
	t.Helper()
	files, err := filepath.Glob("/sys/block/loop*/loop/backing_file")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if text, err := os.ReadFile(f); err == nil && strings.Contains(string(text), "lab-TestKilled") {
			used = append(used, f)
		}
	}
	return used
}
