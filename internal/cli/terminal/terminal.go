// Package terminal has questions, wrapped text and a progress line for programs that may run on a terminal.
package terminal

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// Is tells whether out is a terminal.
func Is(out io.Writer) bool {
	f, ok := out.(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}

// Size returns the columns and lines of the terminal. Without a terminal it returns the classic default size.
func Size(out io.Writer) (width, height int) {
	if f, ok := out.(*os.File); ok {
		if ws, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ); err == nil && ws.Col > 0 {
			return int(ws.Col), int(ws.Row)
		}
	}
	return 80, 24
}

// Line is a progress line that is rewritten in place. Without a terminal it prints nothing.
type Line struct {
	out  io.Writer
	on   bool
	last string
}

// NewLine returns an empty Line. Set it to "" before anything else is written to out.
func NewLine(out io.Writer) *Line { return &Line{out: out, on: Is(out)} }

// Set replaces the text of the line, and cuts a text that is too long.
func (l *Line) Set(text string) {
	if !l.on || text == l.last {
		return
	}
	if width, _ := Size(l.out); len(text) >= width {
		text = text[:width-1]
	}
	fmt.Fprintf(l.out, "\r%s\x1b[K", text)
	l.last = text
}
