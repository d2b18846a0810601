package lab

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Adopt returns a Proc for a successor that p's process has started, and that writes to the same log.
func (p *Proc) Adopt(pid int) *Proc {
	t := p.node.lab.t
	t.Helper()
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		t.Fatalf("%s: process %d of %s: %v", p.node.Name, pid, p.name, err)
	}
	process, err := os.FindProcess(pid)
	if err != nil {
		t.Fatalf("%s: process %d of %s: %v", p.node.Name, pid, p.name, err)
	}
	successor := &Proc{node: p.node, name: p.name, log: p.log, cmd: &exec.Cmd{Process: process}, ended: make(chan struct{})}
	go func() {
		defer close(successor.ended)
		defer unix.Close(fd)
		for { // it is our child only when its parent has gone
			if _, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, -1); err != unix.EINTR {
				break
			}
		}
		successor.cmd.ProcessState, _ = process.Wait() // nil: somebody else has seen its end
	}()
	return successor
}

// Processes returns the processes of n whose first arguments are these.
func (n *Node) Processes(args ...string) (pids []int) {
	for _, pid := range n.pids() {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		is := strings.Split(string(b), "\x00")
		if err == nil && len(is) > len(args) && slices.Equal(is[1:1+len(args)], args) {
			pids = append(pids, pid)
		}
	}
	return pids
}
