package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"
)

// This file has "urbd supervise", the first process of a container. A container ends with its first process, but an
// upgrade or a crash ends the daemon's process. So the supervisor does what systemd does for urbd.service: it restarts
// a crashed daemon, and follows an upgrade to the new process, the successor. The daemon reports both its readiness and
// its successor by sd_notify messages ("notices"), so the supervisor works with every version of the daemon.

// restartPause is the least time between two starts of the daemon.
const restartPause = time.Second

// lastDaemonTimeout is how long the killed daemon of the previous container may take to be gone.
const lastDaemonTimeout = 10 * time.Second

// supervisor is the state of "urbd supervise".
type supervisor struct {
	o       options
	log     zerolog.Logger
	notices string // The path of the socket at which daemons notify us.

	program  string    // The daemon's program, which changes with an upgrade.
	daemon   int       // The daemon's process ID.
	started  time.Time // When we last started one.
	served   bool      // A daemon has been ready, so block devices may be waiting.
	stopping bool
}

// supervise runs daemons until one ends as planned, and returns the exit code.
func supervise(o options) int {
	s := &supervisor{o: o}
	code, err := s.run()
	if err != nil {
		fmt.Fprintln(os.Stderr, "urbd:", err)
		return 1
	}
	return code
}

func (s *supervisor) run() (code int, err error) {
	signals, children := make(chan os.Signal, 4), make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	signal.Notify(children, syscall.SIGCHLD)
	socket, err := s.prepare()
	if err != nil {
		return 0, err
	}
	defer os.Remove(s.notices)
	defer socket.Close()
	notices := make(chan string)
	go readNotices(socket, notices)
	for end := time.Now().Add(lastDaemonTimeout); s.locked().Type != unix.F_UNLCK && time.Now().Before(end) && len(signals) == 0; {
		time.Sleep(50 * time.Millisecond)
	}
	if err := s.start(); err != nil {
		return 0, err
	}
	var again <-chan time.Time
	for {
		select {
		case <-signals:
			if s.daemon == 0 {
				return code, nil
			}
			s.stopping = true
			_ = unix.Kill(s.daemon, unix.SIGTERM) // If it has ended, SIGCHLD comes.
		case text := <-notices:
			s.handleNotice(text)
		case <-again:
			if pid := s.survivor(); pid != 0 {
				s.follow(pid)
			} else if err := s.start(); err != nil {
				return 0, err
			}
		case <-children:
			status, ended := s.reap()
			if !ended {
				continue
			}
			if code = exitCode(status); code == 0 || s.stopping || !s.served {
				return code, nil
			}
			// If the container ended, I/O would wait for minutes, until the orchestrator starts the next one.
			s.log.Error().Int("exit", code).Msg("the daemon has died: starting another")
			s.daemon, again = 0, time.After(restartPause-time.Since(s.started))
		}
	}
}

// prepare makes this process the parent of all orphans, and opens the socket for notices.
func (s *supervisor) prepare() (socket *net.UnixConn, err error) {
	if s.log, err = newLog(s.o, nil); err != nil {
		return nil, err
	}
	if s.program, err = os.Executable(); err != nil {
		return nil, fmt.Errorf("urbd needs /proc: %w", err)
	}
	if s.o.runDir, err = filepath.Abs(s.o.runDir); err != nil {
		return nil, err
	}
	unix.Umask(unix.Umask(0o022) | 0o022) // Only root may send notices.
	if err := os.MkdirAll(s.o.runDir, 0o755); err != nil {
		return nil, err
	}
	if err := checkOutlivesContainer(s.o.runDir); err != nil {
		return nil, err
	}
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return nil, fmt.Errorf("PR_SET_CHILD_SUBREAPER: %w", err)
	}
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("-1000"), 0) // The daemon warns if this is not allowed.
	s.notices = filepath.Join(s.o.runDir, "supervisor.sock")
	if other, err := net.Dial("unixgram", s.notices); err == nil {
		return nil, errors.Join(fmt.Errorf("%s is served by another urbd: stop it first", s.o.runDir), other.Close())
	}
	_ = os.Remove(s.notices) // If that fails, the next line says so.
	return net.ListenUnixgram("unixgram", &net.UnixAddr{Name: s.notices, Net: "unixgram"})
}

// readNotices passes on each notice before it reads the next. Reading a barrier closes the descriptor that comes with
// it, so a daemon that hands over ends only after the supervisor has heard of its successor.
func readNotices(socket *net.UnixConn, to chan<- string) {
	for b := make([]byte, 4096); ; {
		n, err := socket.Read(b)
		if err != nil {
			return
		}
		to <- string(b[:n])
	}
}

func (s *supervisor) start() error {
	env := []string{"NOTIFY_SOCKET=" + s.notices}
	for _, v := range os.Environ() {
		if !strings.HasPrefix(v, "NOTIFY_SOCKET=") {
			env = append(env, v)
		}
	}
	pid, err := syscall.ForkExec(s.program, append([]string{s.program}, s.o.args()...), &syscall.ProcAttr{Env: env, Files: []uintptr{0, 1, 2}})
	if err != nil {
		return fmt.Errorf("start %s: %w", s.program, err)
	}
	s.daemon, s.started = pid, time.Now()
	return nil
}

func (s *supervisor) handleNotice(notice string) {
	for line := range strings.SplitSeq(notice, "\n") {
		if text, ok := strings.CutPrefix(line, "MAINPID="); ok {
			if pid, err := strconv.Atoi(text); err == nil && pid > 1 {
				s.follow(pid)
			}
		}
		if line == "READY=1" && !s.served {
			s.served = true
			_ = notify(line) // Somebody may supervise us.
		}
	}
}

// follow makes a successor the daemon.
func (s *supervisor) follow(pid int) {
	s.daemon = pid
	if program, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)); err == nil {
		s.program = strings.TrimSuffix(program, " (deleted)")
	}
	if s.stopping {
		_ = unix.Kill(pid, unix.SIGTERM)
	}
}

// survivor returns a child of ours that serves the run directory, or 0. If the daemon dies in the middle of an upgrade,
// its successor goes on, and no notice names it.
func (s *supervisor) survivor() int {
	lock := s.locked()
	if lock.Type == unix.F_UNLCK || lock.Pid <= 0 {
		return 0
	}
	if unix.Waitid(unix.P_PID, int(lock.Pid), new(unix.Siginfo), unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) != nil {
		return 0
	}
	return int(lock.Pid)
}

// locked tells who has the lock of the run directory.
func (s *supervisor) locked() unix.Flock_t {
	free, lock := unix.Flock_t{Type: unix.F_UNLCK}, unix.Flock_t{Type: unix.F_WRLCK}
	f, err := os.Open(filepath.Join(s.o.runDir, lockName))
	if err != nil {
		return free
	}
	defer f.Close()
	if unix.FcntlFlock(f.Fd(), unix.F_GETLK, &lock) != nil {
		return free
	}
	return lock
}

// reap collects all children that have ended, and tells whether the daemon is among them.
func (s *supervisor) reap() (daemon unix.WaitStatus, ended bool) {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, unix.WNOHANG, nil)
		switch {
		case err == unix.EINTR:
		case pid <= 0:
			return daemon, ended
		case pid == s.daemon:
			daemon, ended = status, true
		}
	}
}

// exitCode returns the exit status that a shell would report.
func exitCode(status unix.WaitStatus) int {
	if status.Signaled() {
		return 128 + int(status.Signal())
	}
	return status.ExitStatus()
}
