// Package terminaltest has terminals for tests.
package terminaltest

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// New returns the two ends of a pseudo-terminal: that of the person, and that of the program.
func New(t testing.TB) (person, program *os.File) {
	t.Helper()
	person, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { person.Close() })
	n, err := unix.IoctlGetInt(int(person.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(person.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	program, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { program.Close() })
	return person, program
}

// End is what a test writes last.
const End = "the end"

// Read hands over all that a terminal shows up to End. When word is in it, it calls then.
func Read(person io.Reader, word string, then func()) <-chan string {
	all := make(chan string, 1)
	go func() {
		var text strings.Builder
		for b, seen := make([]byte, 4096), false; ; {
			n, err := person.Read(b)
			text.Write(b[:n])
			if !seen && strings.Contains(text.String(), word) {
				seen = true
				then()
			}
			if err != nil || strings.HasSuffix(text.String(), End) {
				all <- text.String()
				return
			}
		}
	}()
	return all
}
