// Urbdmeta creates, shows and repairs DRBD's meta data on a device that no
// running volume uses. It takes the command line of drbdmeta, prints what it
// prints, and exits with its codes.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/series"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/replication/md"
)

// Exit codes that scripts look at.
const (
	exitFailed    = 1
	exitApplyAL   = 2  // the activity log is damaged
	exitOutdate   = 5  // outdate of an inconsistent disk
	exitBadInput  = 10 // wrong option value, or a dump that does not parse
	exitUsage     = 20 // also: a device that cannot be used
	exitTruncates = 40 // create-md would cut off a file system
	exitNoMD      = 255

	exitNeedsRepair = 255 // repair-md --tentative has found something
)

// exitError ends the program with a code.
type exitError struct {
	code    int
	why     *refusal.Error
	printed bool // The command has already printed the cause, in a form of its own.
}

func (e *exitError) Error() string    { return e.why.Error() }
func (e *exitError) NextStep() string { return e.why.NextStep() }

func fail(code int, why *refusal.Error) error { return &exitError{code: code, why: why} }

// failPrinted is fail for a cause that the command has printed already.
func failPrinted(code int, why *refusal.Error) error { return &exitError{code, why, true} }

// env is what a command sees of the world.
type env struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	tty            bool // stdin is a terminal: questions are asked
	argv           []string
	isForDRBDAdm   bool     // The caller is urbdadm under the name drbdadm.
	runDir         string   // of the daemon
	varLib         []string // The folders with the notes of device sizes: ours first, then DRBD's.
	now            func() time.Time
}

// version is set by the build.
var version string

func main() {
	series.Serve(func(args []string, out, err io.Writer) int {
		e := newEnv(append([]string{os.Args[0]}, args...))
		e.stdin, e.stdout, e.stderr = strings.NewReader(""), out, err
		return e.main()
	})
	_, err := unix.IoctlGetTermios(int(os.Stdin.Fd()), unix.TCGETS)
	e := newEnv(os.Args)
	e.stdin, e.stdout, e.stderr, e.tty = os.Stdin, os.Stdout, os.Stderr, err == nil
	os.Exit(e.main())
}

func newEnv(argv []string) *env {
	return &env{argv: argv, runDir: folders.Run, varLib: []string{folders.VarLib, folders.DRBDVarLib}, now: time.Now,
		isForDRBDAdm: os.Getenv("URBD_FOR_DRBDADM") != ""}
}

// main runs the command line and returns the exit code.
func (e *env) main() int {
	c := &call{env: e, minor: -1}
	err := c.run()
	if err == nil {
		return 0
	}
	code := e.printCause(err)
	if !e.underDRBDName() {
		next := c.nextStep(err)
		if c.cmd == nil { // The command line was refused.
			next = "Nothing was done. " + next
		}
		fmt.Fprintln(e.stderr, next)
	}
	return code
}

// printCause prints an error in the words of drbdmeta, and returns the exit code for it.
func (e *env) printCause(err error) int {
	if exit, ok := errors.AsType[*exitError](err); ok {
		if !exit.printed {
			fmt.Fprintln(e.stderr, exit)
		}
		return exit.code
	}
	if bad, ok := errors.AsType[*md.Error](err); ok {
		return e.refused(bad)
	}
	fmt.Fprintln(e.stderr, err)
	return exitFailed
}

// refused prints what is wrong with the meta data, and returns the exit code. Scripts look for the line "No valid meta
// data found".
func (e *env) refused(bad *md.Error) int {
	switch bad.Problem {
	case md.TooSmall:
		fmt.Fprintln(e.stderr, bad)
		return exitBadInput
	case md.UnknownFeature: // The usual last line is left out, because scripts make new meta data when they see it.
		fmt.Fprintln(e.stderr, bad)
		return exitFailed
	case md.NoSignature:
	default:
		fmt.Fprintln(e.stderr, bad.Detail)
	}
	fmt.Fprintln(e.stderr, "No valid meta data found")
	return exitNoMD
}

// confirmed asks a question whose answer has to be spelled out. Without a
// terminal nothing is waited for and the answer is no.
func (c *call) confirmed(question string) bool {
	fmt.Fprintf(c.stderr, "\n%s\n", question)
	switch {
	case c.opt.force:
		fmt.Fprintln(c.stderr, "*** confirmation forced via --force option ***")
		return true
	case !c.tty:
		fmt.Fprintln(c.stderr, "stdin not a TTY, not waiting for confirmation")
		return false
	}
	fmt.Fprint(c.stderr, "[need to type 'yes' to confirm] ")
	answer, _ := terminal.Answer(c.stdin)
	fmt.Fprintln(c.stderr)
	return answer == "yes"
}

// cancelled is the error of a question that was answered with no.
func (c *call) cancelled() error {
	return fail(exitFailed, refusal.Because("Operation cancelled.").
		Then("Nothing was changed. Check that %s is the right disk. To go on, type 'yes' on a terminal, or add --force in a script.", c.device))
}
