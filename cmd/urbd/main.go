// Command urbd is the daemon: replicated block devices in user space.
//
// It has one engine per resource, answers urbdsetup on its netlink socket, and
// takes over what a daemon before it served.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control/node"
	"github.com/urbd/urbd/control/node/openers"
	"github.com/urbd/urbd/internal/cli/spelling"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/internal/proc/hold"
	"github.com/urbd/urbd/internal/proc/umh"
	"github.com/urbd/urbd/ublk"
)

// This file chooses what the program does. Without a command it is the daemon (daemon.go). The commands in the usage
// text are for administrators. The others, such as claim-disk, are helper processes that the daemon starts for system
// calls which may block on its own devices.

// An engine's goroutine ends together with its thread. This keeps engines off the main thread, which must not end.
func init() { runtime.LockOSThread() }

const usage = `Usage: urbd [options]
       urbd upgrade [options] [PROGRAM]
       urbd supervise [options]
       urbd probe [options] live|ready
       urbd copy-tools DIR
       urbd scrub-timer [--repair]
       urbd nbd-device SOCKET /dev/nbdN
       urbd witness [options]

The daemon of urbd: replicated block devices, DRBD's in user space. It is
configured by urbdadm and urbdsetup. A running one hands over to another
version with "urbd upgrade" (urbd upgrade --help). "urbd nbd-device" makes a
block device of a volume that is a socket (urbd nbd-device --help).

"urbd supervise" is the first process of a container: it runs the daemon, starts
it again after a crash, and stays through upgrades. Process 1 does that by
itself. "urbd probe" asks whether the daemon answers, and whether it is ready.
"urbd copy-tools" copies the tools into DIR, also under DRBD's names.
"urbd scrub-timer" stays, and has each resource scrubbed once a month, as
urbd-scrub.timer does under systemd. "urbd witness" is no daemon of volumes, but
the third vote for pairs of servers (urbd witness --help).

Example:
  urbd --log-format console &
  urbdadm up all

Environment:
  URBD_LOCAL_FLUSH=1  a flush is answered when it is done on the Primary, as
                      DRBD's is, and not when the peers have done it, too
  URBD_PAIR_LEVEL=101 on both nodes: a plain pair speaks DRBD 8.4's protocol
  URBD_MAX_PARALLEL_RESYNCS=N
                      no more than N volumes synchronise at once
  URBD_CHECKSUM_CACHE_MIB=N
                      so many MiB keep the checksums of N GiB at hand
                      (1/64 of the memory)
  URBD_POLL_US=N      a busy resource polls for up to N microseconds before it
                      sleeps, on a CPU that nobody else needs (250; 0: never)
  URBD_USERMODE_HELPER=disabled|PATH
                      no handlers are run, or PATH runs them instead of urbdadm
  URBD_BLOCK_DEVICES_ONLY=1
                      wait for the ublk driver, and do not serve volumes as
                      NBD sockets without it
  URBD_UDEV_RULES_DIR=DIR
                      copy the udev rule 59-urbd.rules into DIR at the start
  URBD_ALLOW_UNSAFE_KERNEL=1
                      add ublk devices on a kernel that is known to crash then
  URBD_ABANDON_DEVICES=1
                      start with an empty run directory, although block devices
                      of an earlier daemon still wait for theirs

Options:
`

// version is what "urbd --version" prints; the build sets it.
var version = "devel"

type options struct {
	runDir    string
	logFormat string
	logLevel  string
	version   bool
}

func main() {
	args := os.Args[1:]
	command := ""
	if len(args) > 0 {
		command = args[0]
	}
	switch {
	case command == "claim-disk" && len(args) == 2:
		leaveUnit()
		exit(ublk.ServeClaim(args[1], os.Stdin, os.Stdout))
	case command == "lock-disk" && len(args) == 2:
		leaveUnit()
		exit(ublk.ServeLock(args[1], os.Stdin, os.Stdout))
	case command == "ask-disks" && len(args) == 1:
		leaveUnit()
		exit(openers.Serve(os.Stdin, os.Stdout))
	case command == "write-disk" && len(args) == 2:
		leaveUnit()
		exit(ublk.ServeWriteOut(args[1], os.Stdin, os.Stdout))
	case command == "search-disk" && len(args) == 2:
		leaveUnit()
		exit(ublk.ServeUsers(args[1], os.Stdin, os.Stdout))
	case command == "idle-disk" && len(args) == 2:
		leaveUnit()
		exit(ublk.ServeIdle(args[1], os.Stdin, os.Stdout))
	case (command == "read-only-disk" || command == "read-write-disk") && len(args) == 2:
		leaveUnit()
		exit(ublk.ServeReadOnly(args[1], command == "read-only-disk", os.Stdin, os.Stdout))
	case command == "freeze-disk" && len(args) == 2:
		leaveUnit()
		exit(ublk.ServeFreeze(args[1], os.Stdin, os.Stdout))
	case command == "tune-disk" && len(args) == 3:
		exit(tuneDisk(args[1], args[2]))
	case command == node.KeepSockets && len(args) == 1:
		leaveUnit()
		exit(hold.Serve())
	case command == "run-handler" && len(args) == 1:
		exit(umh.Serve(os.Stdin))
	case command == "upgrade":
		exit(upgrade(args[1:], os.Stdout, os.Stderr))
	case command == "nbd-device":
		exit(nbdDevice(args[1:], os.Stdout, os.Stderr))
	case command == "copy-tools" && len(args) == 2 && !strings.HasPrefix(args[1], "-"):
		exit(copyTools(args[1]))
	case command == "copy-tools" && len(args) > 2:
		exit(fmt.Errorf("copy-tools takes one folder, and %q is another word. Nothing was done", args[2]))
	case command == "scrub-timer":
		exit(scrubTimer(args[1:], os.Stdout))
	case command == "witness":
		exit(runWitness(args[1:]))
	case command == "supervise" && len(args) > 1 && args[1] == "witness":
		// The image's entry point is "urbd supervise", and the user's arguments follow it.
		exit(runWitness(args[2:]))
	case command == "probe":
		exit(probe(args[1:], os.Stdout, os.Stderr))
	case command == takeOver, command == "supervise":
		args = args[1:]
	}
	o, err := parse(args, os.Stderr)
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err != nil {
		os.Exit(2)
	}
	if o.version {
		fmt.Println("urbd", version)
		return
	}
	if command == takeOver {
		exit(runSuccessor(o))
	}
	if command == "supervise" || os.Getpid() == 1 {
		os.Exit(supervise(o))
	}
	exit(run(o, nil))
}

func exit(err error) {
	if errors.Is(err, flag.ErrHelp) {
		err = nil
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "urbd:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// tuneDisk runs in a helper process. The kernel drains the requests in flight before it changes these settings, and a
// daemon that died while it waited for that could not be replaced.
func tuneDisk(id, timeout string) error {
	n, err := strconv.Atoi(id)
	d, err2 := time.ParseDuration(timeout)
	if err := errors.Join(err, err2); err != nil {
		return err
	}
	leaveUnit()
	return errors.Join(ublk.SetScheduler(n, "none"), ublk.SetIOTimeout(n, d))
}

// flags declares the options that a daemon passes on to its successor.
func (o *options) flags(f *flag.FlagSet) {
	f.StringVar(&o.runDir, "run-dir", folders.Run, "The running daemon keeps its state in this folder.")
	f.StringVar(&o.logFormat, "log-format", "json", "Write the log as json, or as console for people to read.")
	f.StringVar(&o.logLevel, "log-level", "info", "Log from this level on: trace, debug, info, warn or error.")
	f.BoolVar(&o.version, "version", false, "Print the version and exit.")
}

// args returns the options as the command line of another process.
func (o *options) args() []string {
	return []string{"--run-dir", o.runDir, "--log-format", o.logFormat, "--log-level", o.logLevel}
}

func parse(args []string, out io.Writer) (o options, err error) {
	f := flag.NewFlagSet("urbd", flag.ContinueOnError)
	f.SetOutput(out)
	f.Usage = func() {
		fmt.Fprint(out, usage)
		f.PrintDefaults()
	}
	o.flags(f)
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if f.NArg() > 0 {
		err := fmt.Errorf("%q is no command of the daemon. Nothing was done", f.Arg(0))
		fmt.Fprintf(out, "urbd: %v.\n%s\n", err, adviseOnWords(f.Args()))
		return o, err
	}
	return o, nil
}

// adviseOnWords suggests a command to somebody who has given the daemon arguments that it does not take.
func adviseOnWords(words []string) string {
	const seeHelp = "'urbd --help' lists the commands and options of the daemon."
	if words[0] == "help" {
		return seeHelp
	}
	if words[0] == "version" {
		return "You probably mean: urbd --version"
	}
	if meant := spelling.Nearest(words[0], []string{"upgrade", "supervise", "probe", "copy-tools", "nbd-device", "witness"}); meant != "" {
		return fmt.Sprintf("You probably mean 'urbd %s'. %s", meant, seeHelp)
	}
	return "You probably mean urbdadm, which has the commands for resources: urbdadm " + strings.Join(words, " ")
}

func newLog(o options, book *logbook.Book) (zerolog.Logger, error) {
	lvl, err := zerolog.ParseLevel(o.logLevel)
	if err != nil {
		return zerolog.Nop(), err
	}
	var w io.Writer = os.Stderr
	switch o.logFormat {
	case "json":
	case "console":
		w = zerolog.ConsoleWriter{Out: os.Stderr, NoColor: true, TimeFormat: "15:04:05.000", FieldsExclude: logbook.Fields}
	default:
		return zerolog.Nop(), fmt.Errorf("log format %q is neither json nor console", o.logFormat)
	}
	zerolog.TimeFieldFormat = zerolog.TimeFormatUnixMs
	if book != nil { // The logbook, which health reads, gets warnings at any log level.
		w = zerolog.MultiLevelWriter(&zerolog.FilteredLevelWriter{Writer: zerolog.LevelWriterAdapter{Writer: w}, Level: lvl}, book)
		lvl = min(lvl, zerolog.WarnLevel)
	}
	return zerolog.New(w).Level(lvl).With().Timestamp().Logger(), nil
}

// beside returns the path of a program in the daemon's own directory, or else its bare name, which is looked up in
// PATH.
func beside(self, name string) string {
	p := filepath.Join(filepath.Dir(self), name)
	if _, err := os.Stat(p); err == nil {
		return p
	}
	return name
}
