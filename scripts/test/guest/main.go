// Command guest runs a command in a throw-away machine that has ublk.
//
//	go run ./scripts/test/guest -- uname -r
//	go run ./scripts/test/guest -share ./out -timeout 2m -- ./out/engine.test -test.v
//	go run ./scripts/test/guest -shell
//
// The machine sees the files of this one; what it writes is gone afterwards, except
// below /result (flags -result, -keep) and the directories named with -share. /tmp,
// /run and /dev are its own: of these it sees the working directory alone. It has
// no network without -tap. Output is live, the exit status is the command's; 124 means that
// -timeout ran out, 125 that the machine itself failed.
//
// The kernel is Debian's 6.12. URBD_GUEST_KERNEL=backports takes the newest of the stable
// release's backports, another suite's name that suite's, for this and every other program
// that starts guests; a folder is an unpacked kernel package.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab/vm"
)

func main() {
	dieWithGoRun()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	c := parse()
	r, err := vm.Run(ctx, c)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	if r.Dir != "" && c.Result == "" {
		fmt.Fprintln(os.Stderr, "guest: results are in", r.Dir)
	}
	os.Exit(r.Status)
}

func parse() vm.Config {
	c := vm.Config{Stdout: os.Stdout, Stderr: os.Stderr, Say: say}
	flag.IntVar(&c.CPUs, "cpus", 2, "virtual CPUs")
	flag.IntVar(&c.MemMB, "mem", 3072, "memory in MiB")
	flag.StringVar(&c.Accel, "accel", "tcg", "tcg, kvm, or icount: emulated, with a clock that counts instructions")
	flag.DurationVar(&c.Timeout, "timeout", 10*time.Minute, "end the machine after this time, 0 for never")
	flag.DurationVar(&c.Hung, "hung", 0, "panic if a task sleeps uninterruptibly for longer, 0 for never")
	flag.StringVar(&c.Append, "append", "", "more kernel parameters")
	flag.StringVar(&c.Tap, "tap", "", "tap `device` of this machine that is eth0 in the guest")
	flag.StringVar(&c.Result, "result", "", "directory that is /result in the machine, kept")
	flag.BoolVar(&c.Keep, "keep", false, "keep the temporary result directory")
	flag.BoolVar(&c.Shell, "shell", false, "an interactive shell instead of a command")
	flag.Func("share", "`DIR` that is writable in the machine, under the same path; repeatable", func(s string) error {
		c.Shares = append(c.Shares, s)
		return nil
	})
	flag.Func("env", "`NAME=VALUE` for the command; repeatable, URBD_* are passed on anyway", func(s string) error {
		if name, _, ok := strings.Cut(s, "="); !ok || name == "" {
			return fmt.Errorf("want NAME=VALUE")
		}
		c.Env = append(c.Env, s)
		return nil
	})
	flag.Func("disk", "virtio disk `size=1G[,volatile][,block=4096][,file=PATH]`; repeatable, /dev/vda and on", func(s string) error {
		d, err := vm.ParseDisk(s)
		c.Disks = append(c.Disks, d)
		return err
	})
	flag.Usage = func() {
		fmt.Fprintln(flag.CommandLine.Output(), "usage: guest [flags] -- command [args]\n       guest [flags] -shell")
		flag.PrintDefaults()
	}
	flag.Parse()
	c.Args = flag.Args()
	if len(c.Args) == 0 && !c.Shell {
		flag.Usage()
		os.Exit(2)
	}
	if c.Shell {
		explicit := false
		flag.Visit(func(f *flag.Flag) { explicit = explicit || f.Name == "timeout" })
		if !explicit {
			c.Timeout = 0
		}
	}
	return c
}

func say(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }

// dieWithGoRun asks for SIGTERM when "go run" goes away: it does not pass signals on.
func dieWithGoRun() {
	comm, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", os.Getppid()))
	if err == nil && string(comm) == "go\n" {
		unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(syscall.SIGTERM), 0, 0, 0)
	}
}
