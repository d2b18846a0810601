// Command demo shows urbd at work: two nodes keep one file system through a cut cable and a failover, once with ext4
// and once with xfs.
//
//	go run ./scripts/demo
//	go run ./scripts/demo -fs xfs -where guest
//
// It needs root, Go and a Debian system, and scripts/deps installs the rest. If the running kernel has ublk, and
// neither ublk nor RAM disks are in use, the demo runs on this machine. Otherwise it boots a guest.
//
// No step has a fixed timeout. The demo waits as long as there is progress, and gives up after -stall without any, or
// later on an overloaded machine. A supervisor process removes the demo's processes and devices, also after a failure
// or a signal. After a failure the logs stay in out/demo.
//
// The last line of the output is "demo: OK", or "demo: FAILED: " and the reason.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/vm"
)

// options are the flags. Those of the second half are for the demo's own use.
type options struct {
	fs    string // file systems, separated by commas
	where string // auto, here or guest
	cpus  int
	mem   int
	stall time.Duration
	keep  bool

	supervise string // like play, for the process that starts the play and cleans up after it
	play      string // directory with all that the play needs; "" on the outside
	copy      string // where to: be the program that copies the tree
	compare   string // where: be the program that compares the copy
	tty       bool   // the play's output is seen on a terminal
}

func main() {
	var o options
	flag.StringVar(&o.fs, "fs", "ext4,xfs", "`list` of file systems to play with")
	flag.StringVar(&o.where, "where", "auto", "here, guest, or auto: here if the kernel has ublk")
	flag.IntVar(&o.cpus, "cpus", 2, "virtual CPUs of the guest")
	flag.IntVar(&o.mem, "mem", 3072, "memory of the guest in MiB")
	flag.DurationVar(&o.stall, "stall", 2*time.Minute, "give up after this time without progress")
	flag.BoolVar(&o.keep, "keep", false, "keep programs and logs in out/demo")
	flag.StringVar(&o.supervise, "supervise", "", "internal: supervise the play from this `directory`")
	flag.StringVar(&o.play, "play", "", "internal: run the play from this `directory`")
	flag.StringVar(&o.copy, "copy", "", "internal: copy the tree to this `directory`")
	flag.StringVar(&o.compare, "compare", "", "internal: compare this `directory` with the tree")
	flag.BoolVar(&o.tty, "tty", isTerminal(os.Stdout), "internal: somebody watches")
	flag.Parse()
	switch {
	case o.copy != "" || o.compare != "":
		exitOn(treeMain(o))
	case o.play != "":
		exitOn(playMain(o))
	case o.supervise != "":
		exitOn(superviseMain(o))
	default:
		dieWithGoRun()
		end(outside(o))
	}
}

func exitOn(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// end prints the verdict and leaves.
func end(err error) {
	if err != nil {
		fmt.Printf("demo: FAILED: %v\n", err)
		os.Exit(1)
	}
	fmt.Println("demo: OK")
}

// outside prepares everything and has the play run where it can.
func outside(o options) error {
	ctx, stop := interruptible()
	defer stop()
	if o.where != "auto" && o.where != "here" && o.where != "guest" {
		return fmt.Errorf("-where %s: want auto, here or guest", o.where)
	}
	p, err := prepare(ctx)
	if err != nil {
		return err
	}
	why := p.cannotPlayHere()
	switch {
	case o.where == "guest", o.where == "auto" && why != "":
		if o.where == "auto" {
			say("not on this machine: %s; starting a guest that has all of it", why)
		}
		err = p.playInGuest(ctx, o)
	case why != "":
		return errors.New(why)
	default:
		err = p.playHere(ctx, o)
	}
	if err != nil {
		return fmt.Errorf("%w (logs are in %s)", err, p.dir)
	}
	if o.keep {
		return nil
	}
	return os.RemoveAll(p.dir)
}

// interruptible returns a context that ends with a signal, or when the reader of our output has gone.
func interruptible() (context.Context, context.CancelFunc) {
	return signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGPIPE)
}

func say(format string, args ...any) { fmt.Printf("demo: "+format+"\n", args...) }

// args is the command line of the supervisor or the play, as role says; dir holds what they need.
func (o *options) args(role, dir string) []string {
	return []string{dir + "/demo", role, dir, "-fs", o.fs, "-stall", o.stall.String(), fmt.Sprintf("-tty=%v", o.tty)}
}

// silence is how long the play may print nothing. It leaves the play's own waits time to fail first, with a better reason.
func (o *options) silence() time.Duration { return lab.Scale(2*o.stall) + reportInterval }

// quoted makes args a line for a shell.
func quoted(args []string) string {
	words := make([]string, len(args))
	for i, a := range args {
		words[i] = vm.Quote(a)
	}
	return strings.Join(words, " ")
}

func isTerminal(f *os.File) bool {
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}

// dieWithGoRun asks for SIGTERM when "go run" goes away: it does not pass signals on.
func dieWithGoRun() {
	comm, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", os.Getppid()))
	if err == nil && string(comm) == "go\n" {
		unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(syscall.SIGTERM), 0, 0, 0)
	}
}
