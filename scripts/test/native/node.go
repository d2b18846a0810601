package native

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// Node is a machine of a cluster. Run, Try and Fails of lab.Node run the programs under
// test by name: n.Run("urbdadm", "primary", "r0").
type Node struct {
	*lab.Node
	Program string // of the next daemon; "": the one under test

	t      lab.TB
	daemon *lab.Proc
	// takesOver is true from the start of a daemon that follows another, until AwaitTakeOver has seen it ready.
	takesOver bool

	corrupt         []int64 // The offsets of the blocks that the test has damaged.
	mismatchesTaken int     // TakeMismatches has read so many bytes of the log.

	mu      sync.Mutex
	news    chan struct{} // closed when events came
	events  *exec.Cmd
	heard   objects
	listed  chan struct{} // closed when heard has the daemon's first state
	silence string        // why no more events come
	watcher func(*Status)
}

// Boot starts the daemon, and returns when it takes commands.
func (n *Node) Boot() {
	n.t.Helper()
	n.takesOver = n.daemon != nil
	n.daemon = n.StartDaemon(20*time.Second, "urbd", cmp.Or(n.Program, "urbd"), "--log-format", "console")
	n.follow()
}

// AwaitTakeOver waits until a daemon that Boot has started in place of another serves the volumes. The status
// does not tell that: after a crash it shows the role and the disks a moment before the sockets are back.
func (n *Node) AwaitTakeOver() {
	n.t.Helper()
	if n.takesOver && n.Program == "" {
		lab.Eventually(n.t, timeout, n.Name+": urbd probe ready", func() error { _, err := n.Try("urbd", "probe", "ready"); return err })
	}
	n.takesOver = false
}

// Daemon is the daemon that was started last.
func (n *Node) Daemon() *lab.Proc { return n.daemon }

// Kill ends the daemon as a crash does.
func (n *Node) Kill() {
	n.t.Helper()
	n.daemon.Kill()
}

// Restart ends the daemon as planned, and starts it again.
func (n *Node) Restart() {
	n.t.Helper()
	n.daemon.Signal(syscall.SIGTERM)
	n.daemon.Done(20 * time.Second)
	n.Boot()
}

// Upgrade has another process of the program under test take over, and returns what was said.
func (n *Node) Upgrade() string {
	n.t.Helper()
	text, err := n.TryUpgrade()
	if err != nil {
		n.t.Fatalf("%v", err)
	}
	return text
}

// TryUpgrade is Upgrade for one that may be refused. The command also fails if the next daemon has taken over,
// but cannot be Primary yet.
func (n *Node) TryUpgrade() (string, error) {
	n.t.Helper()
	return n.TryUpgradeTo("")
}

// TryUpgradeTo is TryUpgrade with the path of the next daemon. "" stands for the program under test.
func (n *Node) TryUpgradeTo(program string) (string, error) {
	n.t.Helper()
	command := []string{"urbd", "upgrade"}
	if program != "" {
		command = append(command, program)
	}
	return n.tryUpgrade(command...)
}

// TryUpgradeBy is TryUpgradeTo with the next daemon's own command, which is what its package runs.
func (n *Node) TryUpgradeBy(program string) (string, error) {
	n.t.Helper()
	return n.tryUpgrade(program, "upgrade")
}

func (n *Node) tryUpgrade(command ...string) (string, error) {
	n.t.Helper()
	text, err := n.Try(command...)
	_, successor, isHandedOver := strings.Cut(text, "handed over to")
	if err != nil && !isHandedOver {
		return text, err
	}
	found := regexp.MustCompile(`\(pid (\d+)\)`).FindStringSubmatch(successor)
	if found == nil {
		n.t.Fatalf("%s: urbd upgrade names no process: %s", n.Name, text)
	}
	pid, _ := strconv.Atoi(found[1]) // digits
	n.succeed(pid)
	return text, err
}

func (n *Node) succeed(pid int) {
	n.t.Helper()
	n.daemon = n.daemon.Adopt(pid)
	n.follow()
}

// CrashUpgrading kills the daemon a while after it was told to hand over, and tells whether
// another one has taken over nevertheless.
func (n *Node) CrashUpgrading(after time.Duration) (successor bool) {
	n.t.Helper()
	asked := n.Start("upgrade", "urbd", "upgrade")
	time.Sleep(after) // the moment of the crash
	n.daemon.End()    // it may be ending
	asked.Wait(time.Minute)
	lab.Eventually(n.t, time.Minute, n.Name+": a daemon that took over, or none", func() error {
		pids := n.Processes("take-over")
		if len(pids) == 0 {
			return nil
		}
		if _, err := n.Try("urbdsetup", "status"); err != nil {
			return err
		}
		successor = true
		n.succeed(pids[0])
		return nil
	})
	return successor
}

// Socket is where this process finds the NBD server of a volume.
func (n *Node) Socket(minor int) string { return n.Root(fmt.Sprintf("/run/urbd/nbd/%d.sock", minor)) }

// URI is the same for programs that n runs.
func (n *Node) URI(minor int) string {
	return fmt.Sprintf("nbd+unix:///?socket=/run/urbd/nbd/%d.sock", minor)
}

// follow reads the events of a new daemon.
func (n *Node) follow() {
	n.t.Helper()
	c := exec.Command("urbdsetup", "events2", "--statistics")
	c.Env = append(c.Environ(), "URBD_EVENTS_PATIENCE=0") // It ends with its daemon.
	out, err := c.StdoutPipe()
	if err == nil {
		err = n.enter(c)
	}
	if err != nil {
		n.t.Fatalf("%s: follow events: %v", n.Name, err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	listed := make(chan struct{})
	n.events, n.heard, n.silence, n.listed = c, objects{}, "", listed
	go n.read(c, out, sync.OnceFunc(func() { close(listed) }))
}

// enter starts c on n.
func (n *Node) enter(c *exec.Cmd) (err error) {
	if failed := n.Inside(func() { err = c.Start() }); failed != nil {
		return failed
	}
	return err
}

// read takes the events of one daemon, until it ends. It calls listed when it has the first state whole, or never will.
func (n *Node) read(c *exec.Cmd, out io.Reader, listed func()) {
	defer listed()
	s := bufio.NewScanner(out)
	for s.Scan() {
		n.tell(c, func() { n.heard.take(s.Text()) })
		if s.Text() == "exists -" {
			listed()
		}
	}
	err := c.Wait()
	n.tell(c, func() { n.silence = fmt.Sprintf("events2 ended: %v", err) })
}

// tell changes what is known, unless it comes from the daemon before.
func (n *Node) tell(c *exec.Cmd, change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.events != c {
		return
	}
	change()
	close(n.news)
	n.news = make(chan struct{})
	n.tellWatcher()
}

// Watch has see called with the status of r0, now and after each event, in the order of the
// events. The status is empty when the daemon has ended. see must not call methods of n.
func (n *Node) Watch(see func(*Status)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.watcher = see
	n.tellWatcher()
}

func (n *Node) tellWatcher() {
	switch {
	case n.watcher == nil:
	case n.silence != "":
		n.watcher(objects{}.status(Resource))
	default:
		n.watcher(n.heard.status(Resource))
	}
}

// Status is what the events so far say of r0. It waits for those with which a new daemon begins.
func (n *Node) Status() *Status {
	n.mu.Lock()
	listed := n.listed
	n.mu.Unlock()
	if listed != nil {
		<-listed
	}
	s, _, _ := n.look()
	return s
}

func (n *Node) look() (s *Status, more <-chan struct{}, silence string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.heard.status(Resource), n.news, n.silence
}

// timeout is how long a state is waited for (scaled).
const timeout = 30 * time.Second

// Await waits until events make the status of r0 as wanted, for as long as that status makes progress. what names it.
func (n *Node) Await(what string, ok func(*Status) bool) *Status {
	n.t.Helper()
	deadline := lab.NewDeadline(timeout)
	for {
		s, more, silence := n.look()
		if ok(s) {
			return s
		}
		deadline.Observe(s.String())
		if deadline.Remaining() <= 0 {
			n.t.Fatalf("%s: %s: %v: %v %s", n.Name, what, deadline, s, silence)
		}
		select {
		case <-more:
		case <-time.After(deadline.Remaining()):
		}
	}
}

// TryAwait waits for at most limit (scaled) until the status is as wanted, whatever progress it makes.
func (n *Node) TryAwait(limit time.Duration, ok func(*Status) bool) (*Status, error) {
	end := time.After(lab.Scale(limit))
	for {
		s, more, silence := n.look()
		if ok(s) {
			return s, nil
		}
		select {
		case <-more:
		case <-end:
			return s, fmt.Errorf("not within %v: %v %s", lab.Scale(limit), s, silence)
		}
	}
}
