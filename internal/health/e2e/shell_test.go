package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/cli/terminal/terminaltest"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// haveTerminals gives the cell pseudo terminals of its own. They end with the cell.
func haveTerminals(t *testing.T) {
	t.Helper()
	if _, err := os.Stat("/dev/ptmx"); err == nil {
		return
	}
	err := cmp.Or(os.MkdirAll("/dev/pts", 0o755), syscall.Mount("devpts", "/dev/pts", "devpts", 0, "newinstance"), os.Symlink("pts/ptmx", "/dev/ptmx"))
	if err != nil {
		t.Fatal(err)
	}
}

// typeAtShell types a command at an interactive bash on a node, and types reply if the question
// appears. It returns all that the terminal has shown.
func typeAtShell(t *testing.T, n *native.Node, command, question, reply string) string {
	t.Helper()
	haveTerminals(t)
	person, program := terminaltest.New(t)
	shell := exec.Command("bash", "--norc", "--noediting")
	shell.Env = append(os.Environ(), "HISTFILE=")
	shell.Stdin, shell.Stdout, shell.Stderr = program, program, program
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	var err error
	if err := cmp.Or(n.Inside(func() { err = shell.Start() }), err); err != nil {
		t.Fatal(err)
	}
	program.Close() // The terminal then ends with the shell.
	limit := time.AfterFunc(lab.Scale(timeout), func() { _ = shell.Process.Signal(syscall.SIGHUP) })
	defer limit.Stop()
	shown := terminaltest.Read(person, question, func() { fmt.Fprintln(person, reply) })
	fmt.Fprintln(person, command+"; exit 0")
	text := <-shown
	if err := shell.Wait(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, text)
	}
	return text
}
