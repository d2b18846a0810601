package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/netlink"
)

// timeout is for what a slow and busy machine has to do.
const timeout = time.Minute

// inNetwork runs the test in a network namespace of its own, which has a port of its own.
func inNetwork(t *testing.T) bool {
	t.Helper()
	if os.Getenv("URBD_TEST_NETWORK") == t.Name() {
		return true
	}
	if os.Getuid() != 0 {
		t.Skip("needs root for a network namespace")
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), "URBD_TEST_NETWORK="+t.Name())
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Errorf("%v\n%s", err, out)
	}
	return false
}

// process is one that says what it does.
type process struct {
	*exec.Cmd
	in    io.Closer
	lines chan string
}

// start runs this program in one of the roles of TestMain.
func start(t *testing.T, attr *syscall.SysProcAttr, role string, args ...string) *process {
	t.Helper()
	self, err := os.Open("/proc/self/exe") // it may lie where nobody but root can go
	if err != nil {
		t.Fatal(err)
	}
	defer self.Close()
	p := &process{Cmd: exec.Command("/proc/self/fd/3", args...), lines: make(chan string, 1000)}
	p.ExtraFiles, p.Dir, p.SysProcAttr = []*os.File{self}, "/", attr
	p.Env = append(os.Environ(), "URBD_TEST_ROLE="+role)
	if p.in, err = p.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	p.Stdout, p.Stderr = w, w
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	_ = w.Close()
	go func() {
		defer close(p.lines)
		for s := bufio.NewScanner(r); s.Scan(); {
			p.lines <- s.Text()
		}
	}()
	return p
}

// says waits for a line with that text.
func (p *process) says(t *testing.T, text string) string {
	t.Helper()
	var before []string
	for late := time.After(timeout); ; {
		select {
		case line, open := <-p.lines:
			if strings.Contains(line, text) {
				return line
			}
			if !open {
				t.Fatalf("it never said %q:\n%s", text, strings.Join(before, "\n"))
			}
			before = append(before, line)
		case <-late:
			t.Fatalf("it does not say %q:\n%s", text, strings.Join(before, "\n"))
		}
	}
}

func (p *process) end(t *testing.T) {
	t.Helper()
	if err := p.Process.Signal(unix.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		t.Error(err)
	}
	_ = p.Wait() // how it ends is no part of these tests
}

var nobody = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}

// greedy wants the port, all the time, and keeps it until its standard input ends.
func greedy() {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_USERSOCK)
	if err != nil {
		panic(err)
	}
	fmt.Println("wants it")
	go func() {
		for unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Pid: genl.Port}) != nil {
		}
		fmt.Println("has it")
	}()
	_, _ = io.Copy(io.Discard, os.Stdin)
}

// administered reports whether the daemon answers.
func administered(t *testing.T) {
	t.Helper()
	c, err := netlink.Dial()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Dump(genl.NewMessage(genl.CmdGetResources, genl.NoMinor, 0), func(*genl.Message) error { return nil }); err != nil {
		t.Error(err)
	}
}

// Whoever has the admin port when the daemon starts keeps it from being administered, not
// from serving.
func TestStrangerHasPort(t *testing.T) {
	if !inNetwork(t) {
		return
	}
	stranger := start(t, nobody, "greedy")
	stranger.says(t, "has it")
	d := start(t, nil, "urbd", "--run-dir", t.TempDir())
	defer d.end(t)
	d.says(t, `"ready"`)
	d.says(t, fmt.Sprintf("taken by process %d", stranger.Process.Pid))
	_ = stranger.in.Close()
	_ = stranger.Wait()
	d.says(t, "in reach again")
	administered(t)
}

// A hand-over leaves no moment in which somebody else could have the port.
func TestPortStays(t *testing.T) {
	if !inNetwork(t) {
		return
	}
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil { // successors are to be waited for
		t.Fatal(err)
	}
	dir := t.TempDir()
	d := start(t, nil, "urbd", "--run-dir", dir)
	d.says(t, `"ready"`)
	stranger := start(t, nobody, "greedy")
	stranger.says(t, "wants it")
	for range 3 {
		a, err := ask(dir, os.Args[0], false)
		if err != nil || a.Err != "" {
			t.Fatalf("%+v, %v", a, err)
		}
		administered(t)
		var old, next int
		if _, err := fmt.Sscanf(a.Text, "urbd %s (pid %d) handed over to urbd %s (pid %d)", new(string), &old, new(string), &next); err != nil {
			t.Fatal(a.Text, err)
		}
		if _, err := d.Process.Wait(); err != nil {
			t.Error(err)
		}
		if d.Process, err = os.FindProcess(next); err != nil {
			t.Fatal(err)
		}
	}
	_ = stranger.in.Close()
	_ = stranger.Wait()
	for line := range stranger.lines {
		t.Error("the stranger " + line)
	}
	if err := d.Process.Signal(unix.SIGTERM); err != nil {
		t.Error(err)
	}
	if _, err := d.Process.Wait(); err != nil {
		t.Error(err)
	}
}

// Two daemons do not serve one run directory, though each has a port.
func TestOneRunDir(t *testing.T) {
	if !inNetwork(t) {
		return
	}
	dir := t.TempDir()
	d := start(t, nil, "urbd", "--run-dir", dir)
	defer d.end(t)
	d.says(t, `"ready"`)
	other := start(t, &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}, "urbd", "--run-dir", dir)
	other.says(t, fmt.Sprintf("served by another urbd, process %d", d.Process.Pid))
	_ = other.Wait()
}
