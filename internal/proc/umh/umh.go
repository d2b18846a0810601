// Package umh runs programs for the daemon as the kernel's usermode helper does: as ordinary processes of root, which
// do not inherit the daemon's sandbox and its privileges in memory management.
//
//	daemon                      helper process (Serve)
//	Runner.Run  --the call-->   resets what it has inherited, runs the program
//	            <--its end--
//
// The two talk over a socket, one JSON value each. The helper is a process that systemd starts for each connection to
// Runner.Socket, or a child of the daemon where systemd starts none. Daemon and helper may be of different versions,
// since a package is replaced while its daemon runs.
package umh

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/urbd/urbd/internal/jsonform"
)

// Call is a program and its environment.
type Call struct {
	Args []string `json:"Args"` // the path of the program first
	Env  []string `json:"Env"`
}

// NotRun is the exit status of a program that was not run, as a shell has it, and of one
// whose end is not known.
const NotRun = 127

// End is how a program ended. Exit is 0 only if the program ran and exited with 0.
type End struct {
	Exit   int    `json:"Exit"`          // 128 and the signal's number if a signal ended the program
	Output string `json:"Output"`        // standard output and error
	Err    string `json:"Err,omitempty"` // why it could not be run
}

// Serve is the main function of the helper process. It reads one call from the socket in, runs it, and writes how it
// has ended. The program goes on if the daemon dies meanwhile.
func Serve(in *os.File) error {
	conn, err := net.FileConn(in)
	if err != nil {
		return fmt.Errorf("this is how urbd runs handlers, standard input has to be its socket: %w", err)
	}
	defer conn.Close()
	var c Call
	if err := jsonform.NewReader(conn).Read(&c); err != nil || len(c.Args) == 0 {
		return errors.Join(errors.New("no call came"), err)
	}
	if err := resetInherited(); err != nil {
		fmt.Fprintln(os.Stderr, "urbd: handlers run with what the daemon is:", err)
	}
	return jsonform.Write(conn, c.run())
}

func (c *Call) run() (end End) {
	cmd := exec.Command(c.Args[0], c.Args[1:]...)
	cmd.Env, cmd.Dir = c.Env, "/"
	cmd.WaitDelay = time.Second // A process that the program leaves running may keep its output open.
	out, err := cmd.CombinedOutput()
	end.Output = strings.TrimSpace(string(out))
	exit, hasExited := errors.AsType[*exec.ExitError](err)
	switch {
	case hasExited:
		end.Exit = exit.ExitCode()
		if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
			end.Exit = 128 + int(status.Signal())
		}
	case err != nil && !errors.Is(err, exec.ErrWaitDelay):
		end.Exit, end.Err = NotRun, err.Error()
	}
	return end
}

// resetInherited undoes the settings that protect the daemon under memory pressure. Unlike the daemon, a handler may be
// killed for memory, and may wait for writeback to our devices.
func resetInherited() error {
	const prSetIOFlusher, prGetIOFlusher = 57, 58
	syscall.Umask(0o022)
	err := os.WriteFile("/proc/self/oom_score_adj", []byte("0"), 0)
	if is, _, errno := syscall.RawSyscall6(syscall.SYS_PRCTL, prGetIOFlusher, 0, 0, 0, 0, 0); is == 0 || errno != 0 {
		return err
	}
	if _, _, errno := syscall.AllThreadsSyscall6(syscall.SYS_PRCTL, prSetIOFlusher, 0, 0, 0, 0, 0); errno != 0 {
		err = errors.Join(err, fmt.Errorf("PR_SET_IO_FLUSHER: %w", errno))
	}
	return err
}
