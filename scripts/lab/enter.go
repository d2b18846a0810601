package lab

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"
)

// namespaces of a node, in the order in which a thread can join them: the mount
// namespace last, /proc is the node's afterwards.
var namespaces = []string{"net", "uts", "mnt"}

// The main goroutine stays on the main thread. A process counts as being in the namespaces of its main thread, and that
// thread could not be ended after it has joined a node.
func init() { runtime.LockOSThread() }

// openNamespaces keeps n's namespaces open for the lifetime of the lab.
func (n *Node) openNamespaces() {
	t := n.lab.t
	for _, kind := range namespaces {
		path := fmt.Sprintf("/proc/%d/ns/%s", n.holder.Pid(), kind)
		f, err := os.Open(path)
		if err != nil {
			t.Fatalf("lab: %s: %v", n.Name, err)
		}
		n.ns = append(n.ns, f)
	}
	// The mounts of a namespace are held as long as it is open.
	t.Cleanup(func() {
		for _, f := range n.ns {
			f.Close()
		}
	})
	var err error
	if n.netns, err = os.Readlink(fmt.Sprintf("/proc/%d/ns/net", n.holder.Pid())); err != nil {
		t.Fatalf("lab: %s: %v", n.Name, err)
	}
}

// enter starts c inside n, from a thread that joins n's namespaces and ends afterwards. Unlike nsenter that needs no
// extra process, which is slow under emulation, and c's process id is that of the command.
func (n *Node) enter(c *exec.Cmd) error {
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	if c.Dir == "" {
		c.Dir = dir // joining a mount namespace leads to its root
	}
	var started error
	if err := n.Inside(func() { started = c.Start() }); err != nil {
		return err
	}
	return started
}

// Inside calls do on a thread that has joined n's namespaces: what it opens stays
// there. The thread ends afterwards.
func (n *Node) Inside(do func()) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlocked: Go ends the thread with the goroutine
		err := n.join()
		if err == nil {
			do()
		}
		result <- err
	}()
	return <-result
}

// join moves the calling thread into n.
func (n *Node) join() error {
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return fmt.Errorf("unshare: %w", err)
	}
	for i, f := range n.ns {
		if err := unix.Setns(int(f.Fd()), 0); err != nil {
			return fmt.Errorf("join the %s namespace of %s: %w", namespaces[i], n.Name, err)
		}
	}
	return nil
}
