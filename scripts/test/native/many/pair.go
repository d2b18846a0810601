package many

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// pair is two nodes with the same resources.
type pair struct {
	*lab.Lab
	t     testing.TB
	count int
	nodes []*node
}

// node is one node of the pair, with its daemon and a listener for all events, as a cluster manager has one.
type node struct {
	*lab.Node
	t      testing.TB
	daemon *lab.Proc
	ready  chan int // how many resources are connected, whenever that changes
}

const diskMB = 2

func name(i int) string { return fmt.Sprintf("r%04d", i) }

// newPair starts the daemons. The resources have meta data and are not up. common are
// sections that all of them have.
func newPair(t testing.TB, count int, common ...string) *pair {
	t.Helper()
	p := &pair{t: t, count: count}
	p.Lab = lab.New(t, lab.Options{Nodes: []string{"alpha", "beta"}, Disks: count, DiskMB: diskMB, Config: config(count, common)})
	for _, n := range p.Nodes() {
		p.nodes = append(p.nodes, &node{Node: n, t: t})
	}
	p.each(func(n *node) {
		n.makeMeta()
		n.daemon = n.StartDaemon(20*time.Second, "urbd", "urbd", "--log-format", "console")
		n.follow()
	})
	return p
}

// config has each resource on a port of its own.
func config(count int, common []string) string {
	var b strings.Builder
	b.WriteString("global { usage-count no; }\n")
	fmt.Fprintf(&b, "common { %s }\n", strings.Join(common, " "))
	for i := range count {
		fmt.Fprintf(&b, "resource %s {\n", name(i))
		for id, host := range []string{"alpha", "beta"} {
			fmt.Fprintf(&b, "on %[1]s { node-id %[2]d; address ${%[1]s.addr}:%[3]d; device minor %[4]d; disk ${%[1]s.disk%[4]d}; meta-disk internal; }\n",
				host, id, 7000+i, i)
		}
		b.WriteString("}\n")
	}
	return b.String()
}

// makeMeta has the program make the meta data of the first disk, and copies them to the
// others.
func (n *node) makeMeta() {
	n.t.Helper()
	n.Run("urbdadm", "create-md", "--force", "--no-checksums", name(0))
	const size = 256 << 10 // all of them, at the end of the disk
	buf := make([]byte, size)
	at := int64(diskMB<<20 - size)
	for i, d := range n.Disks {
		f, err := os.OpenFile(d.Path, os.O_RDWR, 0)
		if err == nil && i == 0 {
			_, err = f.ReadAt(buf, at)
		} else if err == nil {
			_, err = f.WriteAt(buf, at)
		}
		if err == nil {
			err = f.Sync()
		}
		if err != nil {
			n.t.Fatalf("%s: meta data of disk %d: %v", n.Name, i, err)
		}
		f.Close()
	}
}

// follow counts the resources whose volumes are replicated.
func (n *node) follow() {
	n.t.Helper()
	c := exec.Command("urbdsetup", "events2")
	c.Env = append(c.Environ(), "URBD_EVENTS_PATIENCE=0") // It ends with its daemon.
	out, err := c.StdoutPipe()
	if failed := n.Inside(func() {
		if err == nil {
			err = c.Start()
		}
	}); err != nil || failed != nil {
		n.t.Fatalf("%s: follow events: %v %v", n.Name, err, failed)
	}
	n.ready = make(chan int, 1)
	go func() {
		defer c.Wait()
		defer close(n.ready)
		up := map[string]bool{}
		for s := bufio.NewScanner(out); s.Scan(); {
			f := strings.Fields(s.Text())
			if len(f) < 3 || f[1] != "peer-device" {
				continue
			}
			is := strings.Contains(s.Text(), "replication:")
			if !is && f[0] != "destroy" {
				continue
			}
			up[f[2]] = strings.Contains(s.Text(), "replication:Established")
			if !up[f[2]] {
				delete(up, f[2])
			}
			select { // who reads wants the youngest
			case <-n.ready:
			default:
			}
			n.ready <- len(up)
		}
	}()
}

// awaitConnected returns when count resources are replicated.
func (n *node) awaitConnected(count int, limit time.Duration) {
	n.t.Helper()
	end := time.After(lab.Scale(limit))
	for is := -1; is != count; {
		select {
		case now, open := <-n.ready:
			if !open {
				n.t.Errorf("%s: events2 ended", n.Name)
				return
			}
			is = now
		case <-end:
			n.t.Errorf("%s: %d of %d resources are connected after %v", n.Name, is, count, lab.Scale(limit))
			return
		}
	}
}

// each does something on both nodes at once.
func (p *pair) each(do func(*node)) {
	p.t.Helper()
	done := make(chan struct{})
	for _, n := range p.nodes {
		go func() {
			defer func() { done <- struct{}{} }()
			do(n)
		}()
	}
	for range p.nodes {
		<-done
	}
	if p.t.Failed() {
		p.t.FailNow()
	}
}

// cpu is the time that the daemon has had of all CPUs.
func (n *node) cpu() time.Duration {
	n.t.Helper()
	var total time.Duration
	tasks, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", n.daemon.Pid()))
	for _, task := range tasks {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%s/schedstat", n.daemon.Pid(), task.Name()))
		var ns int64
		if err == nil {
			_, err = fmt.Sscan(string(text), &ns)
		}
		if err == nil { // a thread may have ended
			total += time.Duration(ns)
		}
	}
	if err != nil {
		n.t.Fatalf("%s: time of the daemon: %v", n.Name, err)
	}
	return total
}

// memory returns the daemon's memory in MiB.
func (n *node) memory() int {
	n.t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", n.daemon.Pid()))
	for line := range strings.Lines(string(text)) {
		var kib int
		if _, err := fmt.Sscanf(line, "Rss: %d kB", &kib); err == nil {
			return kib >> 10
		}
	}
	n.t.Fatalf("%s: memory of the daemon: %v", n.Name, err)
	return 0
}
