package lab

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Proc is a background process of a node. Its output goes to a file in Lab.Logs.
type Proc struct {
	node  *Node
	name  string
	log   string
	cmd   *exec.Cmd
	ended chan struct{} // closed when it was reaped
}

// Start runs a command on n in the background. name is for its log, NODE-NAME.log.
func (n *Node) Start(name string, args ...string) *Proc {
	n.lab.t.Helper()
	return n.spawn(name, n.starter(), args, nil)
}

// StartRoot runs a command in the background outside of all nodes. It is killed when
// the test ends.
func (l *Lab) StartRoot(name string, args ...string) *Proc {
	l.t.Helper()
	root := &Node{Name: "root", lab: l}
	p := root.spawn(name, here, args, nil)
	l.t.Cleanup(p.End)
	return p
}

// StartDaemon is Start for a program that tells systemd when it is ready; it returns
// then, or ends the test after limit (scaled).
func (n *Node) StartDaemon(limit time.Duration, name string, args ...string) *Proc {
	n.lab.t.Helper()
	sock := filepath.Join(n.lab.dir, fmt.Sprintf("notify-%s-%s", n.Name, name))
	os.Remove(sock)
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: sock, Net: "unixgram"})
	if err != nil {
		n.lab.t.Fatalf("lab: %v", err)
	}
	defer conn.Close()
	p := n.spawn(name, n.enter, args, []string{"NOTIFY_SOCKET=" + sock})
	if err := p.awaitReady(conn, Scale(limit)); err != nil {
		n.lab.t.Fatalf("%s: %s: %v\n%s", n.Name, name, err, p.tail())
	}
	return p
}

// awaitReady reads notifications until READY=1.
func (p *Proc) awaitReady(conn *net.UnixConn, limit time.Duration) error {
	end := time.Now().Add(limit)
	buf := make([]byte, 4096)
	for {
		conn.SetReadDeadline(time.Now().Add(pollEvery))
		n, err := conn.Read(buf)
		switch {
		case err == nil && strings.Contains("\n"+string(buf[:n])+"\n", "\nREADY=1\n"):
			return nil
		case err != nil && !errors.Is(err, os.ErrDeadlineExceeded):
			return err
		case !p.Running():
			return fmt.Errorf("ended with status %d before it was ready", p.Status())
		case time.Now().After(end):
			return fmt.Errorf("not ready within %v", limit)
		}
	}
}

// spawn starts args by start, its output in a log.
func (n *Node) spawn(name string, start starter, args, env []string) *Proc {
	t := n.lab.t
	t.Helper()
	p := &Proc{node: n, name: name, ended: make(chan struct{}),
		log: filepath.Join(n.lab.logs, n.Name+"-"+name+".log")}
	f, err := os.OpenFile(p.log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		t.Fatalf("lab: %v", err)
	}
	defer f.Close()
	p.cmd = exec.Command(args[0], args[1:]...)
	p.cmd.Stdout, p.cmd.Stderr = f, f
	p.cmd.Env = append(os.Environ(), env...)
	if err := start(p.cmd); err != nil {
		t.Fatalf("%s: start %s: %v", n.Name, name, err)
	}
	go func() {
		p.cmd.Wait()
		close(p.ended)
	}()
	t.Cleanup(func() {
		if t.Failed() && p != n.holder {
			t.Logf("%s: %s:\n%s", n.Name, name, p.tail())
		}
	})
	return p
}

// Pid is the process id, also seen from the root namespace.
func (p *Proc) Pid() int { return p.cmd.Process.Pid }

// Running tells whether the process has not ended yet.
func (p *Proc) Running() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// Status is the exit status, 128 + signal if it was killed. It waits for the end.
func (p *Proc) Status() int {
	<-p.ended
	return status(p.cmd)
}

// Signal sends sig.
func (p *Proc) Signal(sig syscall.Signal) {
	p.node.lab.t.Helper()
	if err := p.cmd.Process.Signal(sig); err != nil {
		p.node.lab.t.Fatalf("%s: signal %v to %s: %v", p.node.Name, sig, p.name, err)
	}
}

// Freeze stops the process, and waits until all its threads stand still. They may run on for a while after the signal.
func (p *Proc) Freeze() {
	p.node.lab.t.Helper()
	p.Signal(syscall.SIGSTOP)
	Eventually(p.node.lab.t, 20*time.Second, p.name+" stands still", func() error {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", p.Pid()))
		for _, thread := range threads {
			if text, err := os.ReadFile(thread); err == nil && !strings.Contains(string(text), "State:\tT") { // It may have ended.
				return fmt.Errorf("%s is not stopped", filepath.Dir(thread))
			}
		}
		return err
	})
}

// Kill is kill -9, and waits until the process is gone.
func (p *Proc) Kill() {
	p.node.lab.t.Helper()
	p.Signal(syscall.SIGKILL)
	p.Wait(20 * time.Second)
}

// End is Kill for a process that may have ended by itself, or does so right now.
func (p *Proc) End() {
	p.node.lab.t.Helper()
	_ = p.cmd.Process.Kill() // fails only if it has
	p.Wait(20 * time.Second)
}

// Wait returns the exit status, or ends the test if the process runs for longer
// than limit (scaled).
func (p *Proc) Wait(limit time.Duration) int {
	p.node.lab.t.Helper()
	select {
	case <-p.ended:
	case <-time.After(Scale(limit)):
		p.node.lab.t.Fatalf("%s: %s did not end within %v: %s\n%s", p.node.Name, p.name, Scale(limit), describe([]int{p.Pid()}), p.tail())
	}
	return p.Status()
}

// Done waits like Wait and ends the test unless the process succeeded.
func (p *Proc) Done(limit time.Duration) {
	p.node.lab.t.Helper()
	if s := p.Wait(limit); s != 0 {
		p.node.lab.t.Fatalf("%s: %s ended with status %d\n%s", p.node.Name, p.name, s, p.tail())
	}
}

// Log is what the process has written so far.
func (p *Proc) Log() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// AwaitLog waits until the process has written a text, and returns the whole log. A daemon may show a new state
// before it has logged the change.
func (p *Proc) AwaitLog(text string) (log string) {
	p.node.lab.t.Helper()
	Eventually(p.node.lab.t, time.Minute, p.node.Name+": the log of "+p.name, func() error {
		if log = p.Log(); !strings.Contains(log, text) {
			return fmt.Errorf("it lacks %q", text)
		}
		return nil
	})
	return log
}

// tail is the end of the log.
func (p *Proc) tail() string {
	lines := strings.Split(strings.TrimRight(p.Log(), "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-40):], "\n")
}

// pids lists the processes in n's network namespace.
func (n *Node) pids() (pids []int) {
	if n.netns == "" {
		return nil
	}
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil
	}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if ns, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid)); err == nil && ns == n.netns {
			pids = append(pids, pid)
		}
	}
	return pids
}

// describe tells of each process what it is and where it sleeps.
func describe(pids []int) string {
	var b strings.Builder
	for _, pid := range pids {
		cmd, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		stack, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stack", pid))
		fmt.Fprintf(&b, "\n%d %s\n%s", pid, strings.ReplaceAll(string(cmd), "\x00", " "), stack)
	}
	return b.String()
}
