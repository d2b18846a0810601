package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/terminal"
)

// wrapper breaks lines between words, where drbdsetup would.
type wrapper struct {
	out   io.Writer
	width int
	col   int  // The column as drbdsetup counts it, which leaves out the indentation.
	begun bool // something stands on the line
}

func newWrapper(out io.Writer) *wrapper {
	width, _ := terminal.Size(out)
	return &wrapper{out: out, width: width}
}

// words appends words to the line; a new line begins indent columns in.
func (w *wrapper) words(indent int, words ...string) {
	for _, word := range words {
		n := visible(word)
		if w.begun && w.col+1+n > w.width {
			w.newline()
		}
		if w.begun {
			word, n = " "+word, n+1
		} else {
			word, w.col = strings.Repeat(" ", indent)+word, -1
		}
		fmt.Fprint(w.out, word)
		w.begun, w.col = true, w.col+n
	}
}

func (w *wrapper) newline() {
	fmt.Fprintln(w.out)
	w.begun, w.col = false, 0
}

// visible is the length of a word without colour.
func visible(word string) int {
	if i := strings.IndexByte(word, '\x1b'); i >= 0 {
		j := strings.IndexByte(word[i:], 'm')
		word = strings.TrimSuffix(word[:i]+word[i+j+1:], "\x1b[0m")
	}
	return len(word)
}

// painter colours states as drbdsetup does: those of this node in bold, and those of peers not.
type painter bool

func newPainter(out io.Writer, c *call) (painter, error) {
	when, given := c.given["color"]
	switch {
	case when == "always", given && when == "":
		return true, nil
	case when == "never":
		return false, nil
	case when == "auto", !given:
		return painter(terminal.Is(out)), nil
	}
	return false, unknownColor(when)
}

func unknownColor(when string) error {
	return refusal.Because("unknown --color argument '%s'", when).
		Then("Write --color=always, --color=never or --color=auto.")
}

// Colours, as an escape sequence has them.
const (
	plain = ""
	cyan  = "36"
	green = "32"
	red   = "31"
)

func (p painter) colour(code, word string) string {
	if !p || code == "" {
		return word
	}
	return "\x1b[" + code + "m" + word + "\x1b[0m"
}

// here colours a state of this node. It is bold if it has a colour, or if passing is set.
func (p painter) here(code, word string, passing bool) string {
	switch {
	case code != plain:
		code = "1;" + code
	case passing:
		code = "1"
	}
	return p.colour(code, word)
}

func (p painter) role(r genl.Role) string {
	return p.here(roleColour(r), r.String(), r == genl.RoleUnknown)
}

func (p painter) peerRole(r genl.Role) string { return p.colour(roleColour(r), r.String()) }

func roleColour(r genl.Role) string {
	if r == genl.RolePrimary {
		return cyan
	}
	return plain
}

func (p painter) conn(c genl.Conn) string {
	code := plain
	if c == genl.StandAlone || c == genl.Connecting {
		code = red
	}
	return p.here(code, c.String(), c != genl.Connected)
}

func (p painter) repl(r genl.Repl) string {
	code := plain
	switch r {
	case genl.SyncSource, genl.SyncTarget, genl.PausedSyncT:
		code = red
	}
	return p.colour(code, r.String())
}

func (p painter) disk(d genl.Disk) string {
	return p.here(diskColour(d), d.String(), d != genl.UpToDate)
}

func (p painter) peerDisk(d genl.Disk) string { return p.colour(diskColour(d), d.String()) }

func diskColour(d genl.Disk) string {
	switch d {
	case genl.UpToDate:
		return green
	case genl.Diskless, genl.Inconsistent, genl.Outdated:
		return red
	}
	return plain
}
