package terminal

import (
	"bufio"
	"context"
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

// IsYes asks a question. The end of the input, and that of ctx, is a no.
func IsYes(ctx context.Context, in io.Reader, out io.Writer, question string) bool {
	fmt.Fprintf(out, "%s [yes/No] ", question)
	replies := make(chan string, 1)
	go func() {
		reply, _ := bufio.NewReader(in).ReadString('\n')
		replies <- strings.ToLower(strings.TrimSpace(reply))
	}()
	select {
	case reply := <-replies:
		return reply == "yes" || reply == "y"
	case <-ctx.Done():
		return false
	}
}
