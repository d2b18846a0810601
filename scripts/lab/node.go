package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/test/native/fault"
)

// Node is one machine of a lab.
type Node struct {
	Name  string
	Addr  string // IPv4 address on the lab's network
	Disks []*Disk

	lab    *Lab
	index  int
	root   bool   // lives in the root namespaces
	holder *Proc  // keeps the namespaces alive
	netns  string // name of the network namespace
	ns     []*os.File
	cut    bool        // its port is not on the switch
	wire   *fault.Port // its port with Options.Wire
}

// newNode makes node number i with its namespaces, files, address and disks.
func (l *Lab) newNode(i int, name string) *Node {
	n := &Node{Name: name, Addr: fmt.Sprintf("10.77.0.%d", i+1), lab: l, index: i}
	if err := os.MkdirAll(n.private("/"), 0o755); err != nil {
		l.t.Fatalf("lab: %v", err)
	}
	n.makeDisks()
	l.t.Cleanup(n.stop)
	n.holder = n.spawn("namespaces", here, []string{
		"unshare", "--net", "--mount", "--uts", "--propagation", "private",
		"sh", "-c", "hostname " + name + " && echo up $$ && exec sleep infinity"}, nil)
	Eventually(l.t, 30*time.Second, "namespaces of "+name, func() error {
		if strings.Contains(n.holder.Log(), fmt.Sprintln("up", n.holder.Pid())) { // the log may have that of an earlier run
			return nil
		}
		return fmt.Errorf("the holder has not said so:\n%s", n.holder.Log())
	})
	n.openNamespaces()
	n.change("make directories", func() error {
		for _, dir := range []string{"/run", "/var/lib/drbd", "/var/lib/urbd"} {
			if err := os.MkdirAll(dir, 0o755); err != nil {
				return err
			}
			if err := unix.Mount("own", dir, "tmpfs", 0, "mode=755"); err != nil {
				return fmt.Errorf("mount %s: %w", dir, err)
			}
		}
		return errors.Join(os.MkdirAll("/run/lock", 0o755), os.MkdirAll("/run/drbd", 0o755), os.MkdirAll("/run/urbd", 0o755))
	})
	n.plug()
	return n
}

// Exec runs a command on n, with stdin, for at most limit (scaled).
func (n *Node) Exec(limit time.Duration, stdin string, args ...string) (Output, error) {
	return execute(n.starter(), args, stdin, limit)
}

// starter starts commands where n is.
func (n *Node) starter() starter {
	if n.root {
		return here
	}
	return n.enter
}

// Try runs a command on n; a non-zero status is an error that quotes its output.
func (n *Node) Try(args ...string) (string, error) {
	o, err := n.Exec(commandLimit, "", args...)
	if err == nil && o.Status != 0 {
		err = fmt.Errorf("%s: %s: exit status %d\n%s%s", n.Name, strings.Join(args, " "), o.Status, o.Stderr, o.Stdout)
	}
	return o.Stdout, err
}

// Run is Try for a command that has to succeed. It returns its standard output.
func (n *Node) Run(args ...string) string {
	n.lab.t.Helper()
	out, err := n.Try(args...)
	if err != nil {
		n.lab.t.Fatalf("%v", err)
	}
	return out
}

// RunFor is Run with a time limit (scaled) other than a minute.
func (n *Node) RunFor(limit time.Duration, args ...string) string {
	n.lab.t.Helper()
	o, err := n.Exec(limit, "", args...)
	if err == nil && o.Status != 0 {
		err = fmt.Errorf("%s: %s: exit status %d\n%s%s", n.Name, strings.Join(args, " "), o.Status, o.Stderr, o.Stdout)
	}
	if err != nil {
		n.lab.t.Fatalf("%v", err)
	}
	return o.Stdout
}

// Fails runs a command that has to fail, and returns its output.
func (n *Node) Fails(args ...string) Output {
	n.lab.t.Helper()
	o, err := n.Exec(commandLimit, "", args...)
	if err != nil {
		n.lab.t.Fatalf("%s: %v", n.Name, err)
	}
	if o.Status == 0 {
		n.lab.t.Fatalf("%s: %s succeeded, but has to fail\n%s%s", n.Name, strings.Join(args, " "), o.Stdout, o.Stderr)
	}
	return o
}

// Shell runs a shell script on n that has to succeed; it stops at the first error.
func (n *Node) Shell(script string) string {
	n.lab.t.Helper()
	return n.Run("bash", "-euo", "pipefail", "-c", script)
}

// Lab is where n belongs.
func (n *Node) Lab() *Lab { return n.lab }

// Addr6 is the node's IPv6 address on the lab's network.
func (n *Node) Addr6() string { return fmt.Sprintf("fd77::%d", n.index+1) }

// Disk returns lower disk i.
func (n *Node) Disk(i int) *Disk { return n.Disks[i] }

// value is what Lab.Expand puts for one of n's names.
func (n *Node) value(what string) (string, bool) {
	var i int
	switch _, err := fmt.Sscanf(what, "disk%d", &i); {
	case what == "addr":
		return n.Addr, true
	case what == "host":
		return n.Name, true
	case err == nil && i >= 0 && i < len(n.Disks):
		return n.Disks[i].Path, true
	}
	return "", false
}

// Root is where the files that n sees as path are for this process.
func (n *Node) Root(path string) string {
	return filepath.Join(fmt.Sprintf("/proc/%d/root", n.holder.Pid()), path)
}

// private is where n's own copy of path lies, seen from the root namespace.
func (n *Node) private(path string) string { return filepath.Join(n.lab.dir, n.Name, path) }

// change calls do inside n. That saves starting a process, which is slow under emulation.
func (n *Node) change(what string, do func() error) {
	n.lab.t.Helper()
	var failed error
	if err := errors.Join(n.Inside(func() { failed = do() }), failed); err != nil {
		n.lab.t.Fatalf("lab: %s: %s: %v", n.Name, what, err)
	}
}

// WriteFile gives n a file of its own at path; other nodes keep theirs.
func (n *Node) WriteFile(path, text string) {
	n.lab.t.Helper()
	own := n.private(path)
	_, err := os.Stat(own)
	fresh := err != nil
	if err := os.MkdirAll(filepath.Dir(own), 0o755); err != nil {
		n.lab.t.Fatalf("lab: %v", err)
	}
	if err := os.WriteFile(own, []byte(text), 0o644); err != nil {
		n.lab.t.Fatalf("lab: %v", err)
	}
	if !fresh {
		return
	}
	n.change("mount "+path, func() error {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		f, err := os.OpenFile(path, os.O_CREATE, 0o644) // something to mount it on
		if err != nil {
			return err
		}
		return errors.Join(f.Close(), unix.Mount(own, path, "", unix.MS_BIND, ""))
	})
}

// stop kills everything on n, whoever started it, and lets the namespaces go. The
// address, eth0 and n's mounts go with them.
func (n *Node) stop() {
	if n.holder == nil {
		return
	}
	end := time.Now().Add(Scale(20 * time.Second))
	for left := n.pids(); len(left) > 0; left = n.pids() {
		for _, pid := range left { // each time: one may have started another before it died
			syscall.Kill(pid, syscall.SIGKILL)
		}
		if time.Now().After(end) {
			n.lab.t.Errorf("lab: processes of %s survive SIGKILL: %s", n.Name, describe(left))
			return
		}
		time.Sleep(pollEvery)
	}
}
