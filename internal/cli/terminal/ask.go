package terminal

import (
	"context"
	"fmt"
	"io"
	"strings"
)

// Answer reads the line with which a question is answered, without the blanks around it. It reads no further, so that a
// script can pipe in the answers to several questions. hasEnded says that the input has ended before the line has.
func Answer(in io.Reader) (answer string, hasEnded bool) {
	var line []byte
	for next := make([]byte, 1); ; line = append(line, next[0]) {
		if _, err := io.ReadFull(in, next); err != nil || next[0] == '\n' {
			return strings.TrimSpace(string(line)), err != nil
		}
	}
}

// IsYes asks a question that "y" answers too. The end of the input, and that of ctx, is a no.
func IsYes(ctx context.Context, in io.Reader, out io.Writer, question string) bool {
	fmt.Fprintf(out, "%s [yes/No] ", question)
	replies := make(chan string, 1)
	go func() {
		reply, _ := Answer(in)
		replies <- strings.ToLower(reply)
	}()
	select {
	case reply := <-replies:
		return reply == "yes" || reply == "y"
	case <-ctx.Done():
		return false
	}
}

// Confirmed asks whether a plan that has been shown is to be carried out.
func Confirmed(in io.Reader, out io.Writer) bool {
	return Answers(in, out, "Go on? Type 'yes': ", "yes")
}

// Answers asks a question, and reports whether the answer is exactly want.
func Answers(in io.Reader, out io.Writer, question, want string) bool {
	fmt.Fprint(out, "\n"+question)
	answer, hasEnded := Answer(in)
	if hasEnded { // Nobody has ended the line of the question.
		fmt.Fprintln(out)
	}
	return answer == want
}
