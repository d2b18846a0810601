package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// cannotPlayHere returns why the play needs a guest, "" if it does not. The demo
// takes ublk and the ram disks for itself: it stays away from a machine where
// somebody uses them.
func (p *prepared) cannotPlayHere() string {
	if os.Geteuid() != 0 {
		return "not root"
	}
	exec.Command("modprobe", "-q", "ublk_drv").Run()
	if _, err := os.Stat("/dev/ublk-control"); err != nil {
		return "the running kernel has no ublk"
	}
	if used, _ := filepath.Glob("/dev/ublkc*"); len(used) > 0 {
		return fmt.Sprintf("ublk devices are in use (%s)", used[0])
	}
	if _, err := os.Stat("/sys/module/brd"); err == nil {
		return "the ram disk driver is loaded already"
	}
	if err := exec.Command("modprobe", "-qn", "brd").Run(); err != nil {
		return "the running kernel has no ram disks"
	}
	return ""
}

// logDir is where labs write their logs.
const logDir = "/result"

// borrowed lists the files and directories that a lab creates as mount points for the nodes' private files. Those that
// did not exist before are removed afterwards.
var borrowed = []string{"/etc/urbd.conf", "/var/lib/drbd", "/var/lib/urbd", logDir}

// playHere runs the play on this machine.
func (p *prepared) playHere(ctx context.Context, o options) error {
	var fresh []string
	for _, path := range borrowed {
		if !exists(path) {
			fresh = append(fresh, path)
		}
	}
	defer func() {
		for _, path := range fresh {
			os.Remove(path) // an empty file or directory; anything else stays
		}
	}()
	err := watchOutput(ctx, o.silence(), os.Stdout, func() bool { return true }, func(ctx context.Context, out io.Writer) error {
		args := o.args("-supervise", p.dir)
		c := exec.CommandContext(ctx, args[0], args[1:]...)
		// The supervisor cleans up even if we, or our whole process group, are killed.
		c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
		c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
		c.Env = append(os.Environ(), "URBD_GUEST=1") // the lab may reshape this machine
		c.Stdout, c.Stderr = out, out
		err := c.Run()
		return cmp.Or(context.Cause(ctx), err)
	})
	p.keepLogs()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return p.verdict(exit.ExitCode())
	}
	return err
}

// keepLogs moves the labs' logs and the reason to where a guest would have left them.
func (p *prepared) keepLogs() {
	reason := filepath.Join(logDir, verdictFile)
	if text, err := os.ReadFile(reason); err == nil && os.WriteFile(filepath.Join(p.dir, verdictFile), text, 0o644) == nil {
		os.Remove(reason)
	}
	dirs, _ := filepath.Glob(filepath.Join(logDir, labPrefix+"*"))
	for _, dir := range dirs {
		if os.CopyFS(filepath.Join(p.dir, filepath.Base(dir)), os.DirFS(dir)) == nil {
			os.RemoveAll(dir)
		}
	}
}
