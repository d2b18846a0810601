package vm

import "golang.org/x/sys/unix"

// saveTerminal returns a function that gives standard input its present modes
// back: QEMU puts a terminal into raw mode, and cannot undo that when it is killed.
func saveTerminal() (restore func()) {
	t, err := unix.IoctlGetTermios(0, unix.TCGETS)
	if err != nil {
		return func() {}
	}
	return func() { unix.IoctlSetTermios(0, unix.TCSETS, t) }
}
