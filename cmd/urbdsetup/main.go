// Command urbdsetup is DRBD's drbdsetup for urbd: each call is one request to the
// daemon, with drbdsetup's arguments, output and exit codes. It answers to the name
// drbdsetup as well.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urbd/urbd/control/netlink"
	"github.com/urbd/urbd/internal/cli/build"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/series"
)

// Exit codes that do not come from a reply.
const (
	exitOK       = 0
	exitNoData   = 1  // show-gi, get-gi: peer or disk is not there
	exitTimeout  = 5  // wait-*
	exitNotFound = 10 // unknown object in a query
	exitUsage    = 20 // also: no daemon, netlink failure
	exitGone     = 121
)

func main() {
	name := filepath.Base(os.Args[0])
	series.Serve(func(args []string, out, err io.Writer) int {
		t := &tool{name: name, in: strings.NewReader(""), out: out, err: err}
		return t.main(args)
	})
	t := &tool{name: name, in: os.Stdin, out: os.Stdout, err: os.Stderr}
	os.Exit(t.main(os.Args[1:]))
}

// tool is one run of the program.
type tool struct {
	name string // argv[0]
	in   io.Reader
	out  io.Writer
	err  io.Writer

	client *netlink.Client
}

func (t *tool) main(args []string) int {
	args = commandFirst(args)
	if len(args) == 0 {
		t.help(nil)
		return exitUsage
	}
	switch args[0] {
	case "help", "--help", "-h":
		return t.help(args[1:])
	case "xml-help":
		return t.xmlHelp(args[1:])
	case "--version", "-V":
		fmt.Fprintf(t.out, "%s %s (urbd, speaks for drbdsetup %d.%d)\n", t.name, build.Version(version), build.Utils[0], build.Utils[1])
		return exitOK
	}
	cmd := findCommand(args[0])
	if cmd == nil {
		t.help(nil)
		return t.refuse(exitUsage, refusal.Because("invalid command '%s'", args[0]).Then("%s", t.adviseOnCommand(args[0])))
	}
	return t.command(cmd, args[1:])
}

// version is ours; the build sets it.
var version string

// commandFirst puts the command in front of the object and of options, where
// drbdsetup 8 (0 role) and LINSTOR (--force primary r0) have it elsewhere.
func commandFirst(args []string) []string {
	at := slices.IndexFunc(args, func(a string) bool { return len(a) == 0 || a[0] != '-' })
	if at < 0 {
		return args
	}
	if args[at] == "help" || args[at] == "xml-help" {
		return args
	}
	if findCommand(args[at]) == nil && len(args) > at+1 && findCommand(args[at+1]) != nil {
		at++
	}
	if findCommand(args[at]) == nil {
		return args
	}
	out := append([]string{args[at]}, args[:at]...)
	return append(out, args[at+1:]...)
}

func (t *tool) command(cmd *command, args []string) int {
	c, err := parseCall(cmd, args)
	if err != nil {
		if errors.Is(err, errHelp) {
			t.usage(t.out, cmd)
			return exitOK
		}
		fmt.Fprintf(t.err, "%s: %v\n", t.name, err)
		t.usage(t.err, cmd)
		t.advise("\nNothing was done. " + refusal.Next(err, "Correct that argument.") + fmt.Sprintf(" '%s help %s' explains the command.", t.name, cmd.name))
		return exitUsage
	}
	t.client, err = netlink.Dial()
	if err != nil {
		return t.noDaemon(c, err)
	}
	defer t.client.Close()
	return cmd.run(t, c)
}

// noDaemon ends a call that has reached no daemon. A command that takes something down succeeds if no
// daemon has left that thing behind.
func (t *tool) noDaemon(c *call, err error) int {
	if c.doneWithoutDaemon && errors.Is(err, netlink.ErrNoDaemon) {
		recorded := checkNotRecorded(c)
		if recorded == nil {
			return exitOK
		}
		fmt.Fprintf(t.err, "%s: %s was not done: %v\n", t.name, c.name, recorded)
	}
	fmt.Fprintf(t.err, "Could not connect to 'drbd' generic netlink family: %v\n", err)
	if errors.Is(err, netlink.ErrNoDaemon) {
		fmt.Fprintf(t.err, "Start it with 'systemctl start urbd', or run 'urbd' in the foreground.\n")
	} else {
		t.advise(adviseOnError(err))
	}
	return exitUsage
}

// fail prints an error of the transport and returns the exit code for it.
func (t *tool) fail(err error) int {
	if e, ok := errors.AsType[*netlink.Error](err); ok {
		fmt.Fprintf(t.err, "received netlink error reply: %v\n", e)
	} else {
		fmt.Fprintf(t.err, "%s: %v\n", t.name, err)
	}
	t.advise(adviseOnError(err))
	return exitUsage
}
