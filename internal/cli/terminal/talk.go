package terminal

import (
	"fmt"
	"io"
	"strings"
)

// Labelled prints a text behind a label. On a terminal it is broken between words; a pipe gets one line.
func Labelled(out io.Writer, label, text string) {
	const margin = 10
	lines := []string{strings.Join(strings.Fields(text), " ")}
	if Is(out) {
		width, _ := Size(out)
		lines = Wrap(text, width-margin-1)
	}
	fmt.Fprintf(out, "%*s: %s\n", margin-2, label, strings.Join(lines, "\n"+strings.Repeat(" ", margin)))
}

// Wrap breaks a text between words into lines of at most width bytes. A longer word stays whole.
func Wrap(text string, width int) (lines []string) {
	line := ""
	for word := range strings.FieldsSeq(text) {
		switch {
		case line == "":
			line = word
		case len(line)+1+len(word) > width:
			lines, line = append(lines, line), word
		default:
			line += " " + word
		}
	}
	return append(lines, line)
}
