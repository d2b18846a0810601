package promoter

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/proc/shell"
	"github.com/urbd/urbd/internal/service/promoter/rules"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// This file runs the administrator's health check, the shell command of --check, while the service runs. rules.Checks
// decides how many failed runs count as a failure of the service.

func (w *watch) runChecks(ctx context.Context) {
	checks := rules.Checks{Since: servicefile.Now()}
	for {
		begun := servicefile.Now()
		failure := runCheck(ctx, w.service.CheckCommand, rules.CheckTimeout)
		w.checkForShutdown(failure)
		w.mu.Lock()
		last, wasChecked := w.check, w.isChecked
		if failure == "" || w.ignoreBefore < begun {
			w.check = checks.Observe(servicefile.Now(), failure)
		}
		w.isChecked = w.isChecked || failure == ""
		if w.check != last || w.isChecked != wasChecked {
			w.changed()
		}
		w.mu.Unlock()
		if pause.For(ctx, checks.Pause()) != nil {
			return
		}
	}
}

// runCheck returns why a command has failed, with its output in a second line, or "". It leaves no process of the command
// behind, and does not wait for one that hangs in the kernel.
func runCheck(ctx context.Context, command string, timeout time.Duration) string {
	from, to, err := os.Pipe()
	if err != nil {
		return fmt.Sprint("the check cannot be started: ", err)
	}
	defer from.Close()
	args, env := shell.Call(command)
	c := exec.Command(shell.Path, args...)
	c.Env = append(os.Environ(), env...)
	c.Dir, c.Stdout, c.Stderr, c.SysProcAttr = "/", to, to, &syscall.SysProcAttr{Setpgid: true}
	err = c.Start()
	to.Close()
	if err != nil {
		return fmt.Sprint("the check cannot be started: ", err)
	}
	ended, output := make(chan error, 1), make(chan []byte, 1)
	go func() { ended <- c.Wait() }()
	go func() {
		text, _ := io.ReadAll(io.LimitReader(from, 4096)) // The text is only for the administrator.
		_, _ = io.Copy(io.Discard, from)
		output <- text
	}()
	select {
	case err = <-ended:
	case <-time.After(timeout):
		err = fmt.Errorf("no answer in %v", timeout)
	case <-ctx.Done():
		err = ctx.Err()
	}
	_ = syscall.Kill(-c.Process.Pid, syscall.SIGKILL) // Most often nothing is left.
	if err == nil {
		return ""
	}
	_ = from.SetReadDeadline(time.Now().Add(time.Second)) // A pipe always takes one.
	return fmt.Sprintf("the check has failed (%v)\n%s", err, program.OneLine(string(<-output)))
}
