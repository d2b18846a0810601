package umh

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/pause"
)

// Runner runs programs through helper processes.
type Runner struct {
	Socket string   // The socket at which systemd starts a helper for each connection.
	Self   []string // The command of a child process that calls Serve(os.Stdin).

	timeout time.Duration // Tests set it. Zero stands for helperTimeout.
}

const (
	// helperTimeout is how long systemd may take to start a helper. It starts some dozens in
	// a second, and a lost peer asks for one per resource.
	helperTimeout = 30 * time.Second

	// A program that was not started is tried this often by each kind of helper. The pause
	// between two attempts doubles each time.
	attempts   = 4
	firstPause = 50 * time.Millisecond
)

var (
	// errNotStarted is in the error of an attempt that certainly did not start the program.
	// Only such an attempt is repeated: a peer must not be fenced twice.
	errNotStarted = errors.New("the program was not started")
	// errNoService means that asking systemd again is of no use.
	errNoService = errors.New("systemd starts no helper process")
)

func notStarted(what string, err error) error {
	return fmt.Errorf("%w: %s: %w", errNotStarted, what, err)
}

// Run runs a program to its end, at most once. An error means that it was not run, or
// that nobody knows how it ended; the exit status is NotRun then.
func (r *Runner) Run(c *Call) (End, error) {
	end, err := repeat(r.bySystemd, c)
	if errors.Is(err, errNotStarted) {
		end, err = repeat(r.byChild, c)
	}
	if err != nil {
		end.Exit = NotRun
	}
	return end, err
}

// repeat makes attempts until one of them has started the program.
func repeat(attempt func(*Call) (End, error), c *Call) (End, error) {
	backoff := pause.Backoff{First: firstPause}
	for n := 1; ; n++ {
		end, err := attempt(c)
		if n == attempts || !errors.Is(err, errNotStarted) || errors.Is(err, errNoService) {
			return end, err
		}
		time.Sleep(backoff.Next())
	}
}

// bySystemd has systemd start the helper. An accepted connection does not mean that a helper runs. systemd closes the
// connection if the socket's unit is about to be stopped or has too many connections, and leaves it without a helper
// while systemd itself is stuck.
func (r *Runner) bySystemd(c *Call) (End, error) {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: r.Socket, Net: "unix"})
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
		err = errNoService
	}
	if err != nil {
		return End{}, notStarted("connect to "+r.Socket, err)
	}
	defer conn.Close()
	if err := awaitReader(conn, cmp.Or(r.timeout, helperTimeout)); err != nil {
		return End{}, notStarted("wait for a helper process", err)
	}
	return talk(conn, c)
}

// awaitReader returns when the other end of conn reads, or is closed. Until then the call is
// held back, so that a helper which comes after we have given up finds nothing to run.
//
// Released helpers do not greet, and released daemons would take a greeting for the program's
// end. So the sign of life is that a blank was read, which every helper's JSON decoder
// skips. The kernel counts the bytes that wait, but has no event for the last of them.
func awaitReader(conn *net.UnixConn, timeout time.Duration) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	if _, err := conn.Write([]byte{' '}); err != nil {
		return err
	}
	deadline := time.Now().Add(timeout)
	backoff := pause.Backoff{First: time.Millisecond, Max: 100 * time.Millisecond}
	for time.Now().Before(deadline) {
		time.Sleep(backoff.Next())
		var unread int
		var asked error
		err := raw.Control(func(fd uintptr) { unread, asked = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
		if err := errors.Join(err, asked); err != nil || unread == 0 {
			return err
		}
	}
	return errNoService
}

// byChild starts the helper as a child process, which has no more rights than the daemon.
func (r *Runner) byChild(c *Call) (End, error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return End{}, notStarted("socketpair", err)
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "helper"), os.NewFile(uintptr(fds[1]), "daemon")
	conn, err := net.FileConn(ours)
	_ = ours.Close() // conn is a duplicate
	if err != nil {
		_ = theirs.Close()
		return End{}, notStarted("socketpair", err)
	}
	cmd := exec.Command(r.Self[0], r.Self[1:]...)
	cmd.Stdin, cmd.Stderr, cmd.Dir = theirs, os.Stderr, "/"
	err = cmd.Start()
	_ = theirs.Close() // the child has it
	if err != nil {
		_ = conn.Close()
		return End{}, notStarted("start a helper process", err)
	}
	end, err := talk(conn, c)
	_ = conn.Close()
	if died := cmd.Wait(); err != nil { // An answer counts, whatever became of the helper afterwards.
		err = errors.Join(err, died)
	}
	return end, err
}

// talk sends the call and waits for its end. A Unix socket that is closed with unread data
// resets its peer, and one whose data were all read does not (unix_release_sock). That tells
// a helper which never had the whole call from one which died while the program ran. No
// newline follows the call, because a helper could leave that unread.
func talk(conn net.Conn, c *Call) (End, error) {
	call, err := jsonform.Marshal(c)
	if err != nil {
		panic("umh: a call is made of strings: " + err.Error())
	}
	if _, err := conn.Write(call); err != nil {
		return End{}, notStarted("tell a helper process what to run", err)
	}
	var end End
	switch err := jsonform.NewReader(conn).Read(&end); {
	case errors.Is(err, syscall.ECONNRESET):
		return End{}, notStarted("no helper process read the call", err)
	case err != nil:
		return End{}, fmt.Errorf("the helper process ended without an answer: %w", err)
	case end.Err != "":
		return end, fmt.Errorf("%w: %s", errNotStarted, end.Err)
	}
	return end, nil
}
