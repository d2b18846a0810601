package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urbd/urbd/scripts/test/native/fault"
)

// Options shape a lab. The zero value is alice and bob, one 64 MiB loop disk each.
type Options struct {
	Nodes   []string // host names, {"alice", "bob"} if empty
	Root    []string // nodes that live in the root namespaces, where kernel DRBD is
	Disks   int      // lower disks per node, 1 if 0; -1 for none
	DiskMB  int      // size of each, 64 if 0
	Kind    DiskKind // what they are made of
	Flakey  bool     // Disk.Fail works: by dm on top or, in a cell, by a file below that can fail
	Wire    bool     // in a cell: the switch is a program, so that Node.Degrade works on any kernel
	Profile Profile  // in a cell, if it has a name: the hardware that disks and links play; implies Flakey and Wire
	Config  string   // text of /etc/urbd.conf on every node, expanded by Lab.Expand
	Logs    string   // in a cell: folder for logs that are to be kept
	Modules []string // kernel modules to load beside those of the lab
}

// Lab is a running cluster.
type Lab struct {
	t     TB
	opt   Options
	dir   string // lab-TEST, with a folder per node
	logs  string // result/TEST, logs that outlive the guest
	nodes []*Node
	wire  fault.Wire // with Options.Wire

	translations []translation // see Node.Masquerade
}

// New builds the lab of one test and takes it down when the test ends. Only one may
// exist at a time: names of bridge and devices are fixed.
func New(t TB, o Options) *Lab {
	t.Helper()
	if !InGuest() && os.Getenv(CellEnv) == "" {
		t.Fatalf("lab: not in a guest; run it with: make long JOB=guest-test RUN=%s", t.Name())
	}
	if len(o.Nodes) == 0 {
		o.Nodes = []string{"alice", "bob"}
	}
	if o.Disks == 0 {
		o.Disks = 1
	}
	if o.DiskMB == 0 {
		o.DiskMB = 64
	}
	if o.Profile.Name != "" {
		o.Flakey, o.Wire = true, true
	}
	name := strings.ReplaceAll(t.Name(), "/", "-")
	files, logs := place()
	l := &Lab{t: t, opt: o, dir: filepath.Join(files, "lab-"+name), logs: filepath.Join(logs, name)}
	if o.Logs != "" {
		l.logs = o.Logs
		if err := os.RemoveAll(l.logs); err != nil { // of an earlier run
			t.Fatalf("lab: %v", err)
		}
	}
	for _, d := range []string{l.dir, l.logs} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			t.Fatalf("lab: %v", err)
		}
	}
	t.Cleanup(func() { os.RemoveAll(l.dir) })
	t.Cleanup(l.checkLeaks)
	if InGuest() {
		l.loadModules()
		t.Cleanup(removeDRBDNames)
	} else if o.Logs == "" { // the kernel loads what it is asked for
		t.Cleanup(func() { os.RemoveAll(l.logs) })
	}
	if !o.Wire {
		l.makeSwitch()
	}
	for i, name := range o.Nodes {
		l.nodes = append(l.nodes, l.newNode(i, name))
	}
	for i, name := range o.Root {
		l.nodes = append(l.nodes, l.newRootNode(len(o.Nodes)+i, name))
	}
	for _, n := range l.nodes[:len(o.Nodes)] {
		n.WriteFile("/etc/urbd.conf", l.Expand(o.Config))
	}
	if o.Profile.Name != "" {
		l.Play(o.Profile)
	}
	return l
}

// removeDRBDNames removes the links that killed daemons have left in /dev, which all labs of a guest
// share. A kernel's DRBD could not make its device of that name.
func removeDRBDNames() {
	names, _ := filepath.Glob("/dev/drbd[0-9]*")
	for _, name := range names {
		if to, err := os.Readlink(name); err == nil && strings.HasPrefix(to, "ublkb") {
			os.Remove(name)
		}
	}
}

func (l *Lab) loadModules() {
	mods := append([]string{"bridge", "veth", "sch_netem", "loop"}, l.opt.Modules...)
	if l.opt.Flakey {
		mods = append(mods, "dm-mod", "dm-flakey")
		os.Setenv("DM_DISABLE_UDEV", "1") // no udevd here: dmsetup makes its nodes itself
	}
	mods = slices.DeleteFunc(mods, func(m string) bool {
		_, err := os.Stat("/sys/module/" + strings.ReplaceAll(m, "-", "_"))
		return err == nil
	})
	if len(mods) > 0 {
		l.must(append([]string{"modprobe", "-a"}, mods...)...)
	}
}

// Node returns the node of that host name.
func (l *Lab) Node(name string) *Node {
	for _, n := range l.nodes {
		if n.Name == name {
			return n
		}
	}
	panic(fmt.Sprintf("lab: no node %q among %v", name, l.opt.Nodes))
}

// Nodes returns all nodes in the order of Options.Nodes, then Options.Root.
func (l *Lab) Nodes() []*Node { return l.nodes }

// Pair returns the first two nodes.
func (l *Lab) Pair() (a, b *Node) { return l.nodes[0], l.nodes[1] }

// Logs is a directory for files that should outlive the guest.
func (l *Lab) Logs() string { return l.logs }

// Expand replaces ${NODE.addr}, ${NODE.host} and ${NODE.diskN} in text, where NODE is
// a host name or the node's number.
func (l *Lab) Expand(text string) string {
	return os.Expand(text, func(key string) string {
		who, what, _ := strings.Cut(key, ".")
		for i, n := range l.nodes {
			if who != n.Name && who != fmt.Sprint(i) {
				continue
			}
			if value, ok := n.value(what); ok {
				return value
			}
		}
		l.t.Fatalf("lab: nothing is called ${%s}", key)
		return ""
	})
}

// checkLeaks runs last: a ublk device that outlives its test is a failure.
func (l *Lab) checkLeaks() {
	if left, _ := filepath.Glob("/dev/ublkc*"); len(left) > 0 {
		l.t.Errorf("lab: ublk devices were left behind: %v", left)
	}
}
