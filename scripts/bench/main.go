// Command bench compares urbd with the kernel's DRBD module, in one guest and one run.
//
//	go run ./scripts/bench
//	go run ./scripts/bench -run 'ram/C/randwrite' -rounds 3 -time 500ms
//
// Each pair is two nodes on one machine, connected over 127.0.0.1: two resources of the kernel's module, or two
// resources of one urbd daemon. Both have the same options and the same kind of lower disks. Four baselines show what
// is possible: the raw disk, a ublk device with nothing behind it, a ublk device over the raw disk, and two nodes
// written in C that do only the I/O of a write. The subjects take turns for each workload, in an order that changes
// with each round.
//
// Figures are medians over the rounds. Only ratios within one run can be compared.
//
// This runs urbd and DRBD on the simulated slow disks and links of package slow, in a guest of their own:
//
//	go run ./scripts/bench -run slow/
//
// This runs TestNative, which compares urbd by a real clock with QEMU's replication in user space:
//
//	go run ./scripts/bench -native
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/test/native/fault"
	"github.com/urbd/urbd/ublk/uring"
)

// options are the flags. play is for the command's own use.
type options struct {
	run      string // regexp of MEDIUM/PROTOCOL/WORKLOAD
	subjects string // regexp of subjects
	rounds   int
	time     time.Duration // of one measurement
	slowTime time.Duration // of one measurement on slow disks and links
	unit     time.Duration // of a wait that is counted there
	sizeMB   int           // of each lower disk
	out      string
	cpus     int
	mem      int
	mask     string // cpu-mask of all four resources
	accel    string
	timeout  time.Duration
	verbose  bool
	profile  bool
	plain    bool   // urbd has neither encryption nor checksums, as the kernel.
	nine     bool   // beside DRBD 9
	release  string // An older commit of urbd to compare this tree with, in place of kernel DRBD.

	native bool
	dir    string // of the disks of the native bench

	play string // directory with the programs; "" outside of the guest
}

// An engine's goroutine, here that of the ublk baselines, must not run on the main thread.
func init() { runtime.LockOSThread() }

func main() {
	fault.Main()
	var o options
	flag.StringVar(&o.run, "run", ".", "only what matches this `regexp` of MEDIUM/PROTOCOL/WORKLOAD, as ram/C/randwrite-4k-QD32, or of slow/COLUMN/ROW, as slow/ssd/commit")
	flag.StringVar(&o.subjects, "subjects", ".", "only subjects that match this `regexp`: drbd, urbd, raw, ublk-null, ublk-null-c, ublk-disk, ublk-pair-c")
	flag.IntVar(&o.rounds, "rounds", 5, "how often everything is measured")
	flag.DurationVar(&o.time, "time", 700*time.Millisecond, "length of one measurement")
	flag.DurationVar(&o.slowTime, "slow-time", 1500*time.Millisecond, "length of one measurement on slow disks and links")
	flag.DurationVar(&o.unit, "unit", 20*time.Millisecond, "length of a wait that is counted there; a busy machine needs more")
	flag.IntVar(&o.sizeMB, "size", 192, "lower disks in MiB")
	flag.StringVar(&o.out, "out", "out/bench", "`directory` for tables, plot and logs")
	flag.IntVar(&o.cpus, "cpus", 0, "virtual CPUs; 0: 2, or 1 under -accel icount")
	flag.StringVar(&o.accel, "accel", "tcg", "tcg, kvm, or icount: emulated, with a clock that counts instructions")
	flag.StringVar(&o.mask, "cpu-mask", "2", "`CPUs` of the nodes, as in drbd.conf, \"\" for all; with one CPU it is not set")
	flag.IntVar(&o.mem, "mem", 3072, "memory of the guest in MiB")
	flag.DurationVar(&o.timeout, "timeout", 30*time.Minute, "give up after this time")
	flag.BoolVar(&o.verbose, "v", false, "print every measurement")
	flag.BoolVar(&o.profile, "profile", false, "leave a profile of the whole guest beside the tables, for each of fio's workloads and each rate on slow disks (needs perf)")
	flag.BoolVar(&o.plain, "plain", false, "in a guest, give urbd neither encryption nor checksums, as kernel DRBD has none")
	flag.BoolVar(&o.nine, "drbd9", false, "beside DRBD 9, whose modules are in "+modules9Env+"; MEDIUM is two or three, the nodes, quorum for three with quorum majority, or client for a Primary without a disk")
	flag.StringVar(&o.release, "release", "", "beside the urbd of this `commit`, in the same guest; MEDIUM is as with -drbd9")
	flag.BoolVar(&o.native, "native", os.Getenv("NATIVE") != "", "measure on this machine, beside QEMU's replication in user space; make bench NATIVE=1 does")
	flag.StringVar(&o.dir, "dir", "/var/tmp", "`directory` for the disks of -native, on the medium that counts")
	flag.StringVar(&o.play, "play", "", "internal: measure, with the programs in this `directory`")
	flag.Parse()
	if _, err := regexp.Compile(o.run); err != nil {
		fmt.Fprintln(os.Stderr, "bench: -run:", err)
		os.Exit(2)
	}
	if wanted := o.slow(); strings.HasPrefix(o.run, slowPrefix) && !wanted.WantsAny() && !(o.native && wanted.Run.MatchString(encryptionCell)) {
		fmt.Fprintf(os.Stderr, "bench: -run %s matches no cell; docs/internals/performance.md lists the columns and rows\n", o.run)
		os.Exit(2)
	}
	if o.release != "" {
		o.nine, o.subjects = true, "urbd"
	}
	if o.cpus == 0 {
		o.cpus = 2
		if o.accel == "icount" {
			o.cpus = 1 // they would take turns, and what they cost together is what counts
		}
	}
	if o.cpus == 1 || o.nine {
		o.mask = ""
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	do := outside
	if o.play != "" {
		do = inside
		n := runtime.GOMAXPROCS(0) // as the daemon does
		runtime.GOMAXPROCS(n + 5)
		uring.KeepProcessors(n + 1)
	} else {
		dieWithGoRun()
		if o.native {
			do = natively
		}
	}
	if err := do(ctx, o); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// dieWithGoRun asks for SIGTERM when "go run" goes away: it does not pass signals on.
func dieWithGoRun() {
	comm, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", os.Getppid()))
	if err == nil && string(comm) == "go\n" {
		unix.Prctl(unix.PR_SET_PDEATHSIG, uintptr(syscall.SIGTERM), 0, 0, 0)
	}
}
