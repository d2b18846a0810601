package vm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Exit statuses of a guest whose command did not get to end, as timeout(1) and
// shells use them.
const (
	StatusTimeout = 124
	StatusBroken  = 125
)

// bootTries bounds how often a guest that dies before its command is started anew.
// QEMU 7.2's emulation now and then loses a race with a kernel that patches its own
// code ("Oops: int3"), mostly while booting.
const bootTries = 3

// Result is how a guest ended.
type Result struct {
	Status int           // of the command; StatusTimeout or StatusBroken with an error
	Reboot bool          // the machine of a Config.Init went down or rebooted before the command ended
	Dir    string        // result directory if it was asked for or kept, else ""
	Took   time.Duration // The time of the guest's whole run.
	CPU    time.Duration // that QEMU used meanwhile
}

// Run boots a guest, runs the command of c in it and returns when no process of
// it is left. A command that fails is a Status, not an error; an error means that
// the guest could not start, died, or ran out of time, and quotes its last words.
func Run(ctx context.Context, c Config) (Result, error) {
	broken := Result{Status: StatusBroken}
	if err := c.complete(); err != nil {
		return broken, err
	}
	qemu, err := findQEMU()
	if err != nil {
		return broken, err
	}
	k, err := FindKernel(c.Say)
	if err != nil {
		return broken, err
	}
	c.addUdev()
	work, err := workDir()
	if err != nil {
		return broken, err
	}
	defer os.RemoveAll(work)
	result, err := c.resultDir(work)
	if err != nil {
		return broken, err
	}
	args, err := c.prepare(k, work, result)
	if err != nil {
		return broken, err
	}
	if c.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, c.Timeout, fmt.Errorf("the guest ran for longer than %v", c.Timeout))
		defer cancel()
	}
	start := time.Now()
	var r Result
	for try := 1; ; try++ {
		said, cpu, qemuErr := c.boot(ctx, qemu, args)
		r.CPU += cpu
		r.Reboot = c.rebooted(ctx, result, qemuErr)
		if r.Reboot {
			err = nil
			break
		}
		r.Status, err = c.verdict(ctx, result, said, qemuErr)
		if err == nil || c.begun(result) || ctx.Err() != nil || try == bootTries {
			break
		}
		c.Say("guest: WARNING: died while booting, trying again\n%v", err)
	}
	r.Took = time.Since(start)
	os.Remove(filepath.Join(result, ".run"))
	os.Remove(filepath.Join(result, ".begun"))
	if c.Result != "" || c.Keep {
		r.Dir = result
	}
	return r, err
}

// resultDir makes the directory shared with the guest: the one asked for, one of
// its own that stays, or one in work that goes with it.
func (c *Config) resultDir(work string) (dir string, err error) {
	switch {
	case c.Result != "":
		if dir, err = filepath.Abs(c.Result); err == nil {
			err = os.MkdirAll(dir, 0o755)
		}
		os.Remove(filepath.Join(dir, ".status"))
		os.Remove(filepath.Join(dir, ".begun"))
	case c.Keep:
		dir, err = os.MkdirTemp("", "urbd-result-")
	default:
		dir = filepath.Join(work, "result")
		err = os.Mkdir(dir, 0o755)
	}
	return dir, err
}

// prepare writes what the guest reads at boot and returns QEMU's arguments.
func (c *Config) prepare(k Kernel, work, result string) ([]string, error) {
	fio, err := standIn(work)
	if err != nil {
		c.Say("guest: fio starts slowly, with all its libraries: %v", err)
	}
	ram, err := initramfs(k, c.Dir, fio)
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(work, "initramfs"), ram, 0o600); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(result, ".run"), []byte(c.script()), 0o600); err != nil {
		return nil, err
	}
	return c.qemuArgs(k, work, result)
}

// boot runs QEMU to its end and returns what it said itself and which CPU time it
// took. QEMU dies with ctx and with this process, however that ends.
func (c *Config) boot(ctx context.Context, qemu string, args []string) (said string, cpu time.Duration, err error) {
	var words bytes.Buffer
	cmd := exec.CommandContext(ctx, qemu, args...)
	// The emulator looks up translated code in a large table all the time. Huge pages make that cheaper.
	cmd.Env = append(os.Environ(), "GLIBC_TUNABLES=glibc.malloc.hugetlb=1")
	cmd.Stdout, cmd.Stderr = &words, &words
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.WaitDelay = 5 * time.Second
	if c.Shell {
		cmd.Stdin, cmd.Stdout = os.Stdin, os.Stdout
		defer saveTerminal()()
	}
	var copies sync.WaitGroup
	for _, to := range []io.Writer{c.Stdout, c.Stderr} {
		r, w, err := os.Pipe()
		if err != nil {
			return "", 0, err
		}
		defer w.Close()
		cmd.ExtraFiles = append(cmd.ExtraFiles, w)
		copies.Go(func() { io.Copy(to, r); r.Close() })
	}
	err = startAndWait(cmd)
	for _, w := range cmd.ExtraFiles {
		w.Close()
	}
	copies.Wait()
	if s := cmd.ProcessState; s != nil {
		cpu = s.UserTime() + s.SystemTime()
	}
	return words.String(), cpu, err
}

// startAndWait runs cmd from a thread that lives as long as cmd does: the kernel
// sends Pdeathsig when the thread that forked ends, not the process.
func startAndWait(cmd *exec.Cmd) error {
	end := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		end <- cmd.Run()
	}()
	return <-end
}

// begun tells whether the guest got as far as its command.
func (c *Config) begun(result string) bool {
	_, err := os.Stat(filepath.Join(result, ".begun"))
	return err == nil
}

// rebooted reports whether the guest itself has ended QEMU. A kernel panic does that too, and Complaint detects it.
func (c *Config) rebooted(ctx context.Context, result string, qemuErr error) bool {
	_, err := os.Stat(filepath.Join(result, ".status"))
	return len(c.Init) > 0 && ctx.Err() == nil && qemuErr == nil && err != nil && c.begun(result)
}

// verdict turns the end of QEMU into a status. The guest leaves its status behind
// as its last act; without it the command did not end.
func (c *Config) verdict(ctx context.Context, result, said string, err error) (int, error) {
	text, missing := os.ReadFile(filepath.Join(result, ".status"))
	os.Remove(filepath.Join(result, ".status"))
	if missing == nil {
		if n, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil {
			return n, nil
		}
	}
	words := strings.TrimSpace(said + "\n" + tail(filepath.Join(result, "console.log"), 40))
	if ctx.Err() != nil {
		status := StatusBroken
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			status = StatusTimeout
		}
		return status, fmt.Errorf("guest: %w; last lines of its console:\n%s", context.Cause(ctx), words)
	}
	return StatusBroken, fmt.Errorf("guest: ended before the command did (QEMU: %v); last lines of its console:\n%s", err, words)
}

// tail returns the last n lines of file.
func tail(file string, n int) string {
	text, err := os.ReadFile(file)
	if err != nil {
		return ""
	}
	lines := strings.Split(strings.TrimSpace(strings.ReplaceAll(string(text), "\r", "")), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
