package manual

import (
	"fmt"
	"io"
	"os"
	"strconv"
)

// Program describes the command line of a program.
type Program struct {
	Page     Page // The man page, without the commands and the options.
	Commands []Command
	Options  []Option // The options that are valid with every command.
	Before   int      // The number of arguments in front of the command.

	// Objects returns the names that a command may take, such as resources. If Objects is nil, the shell completes
	// files.
	Objects func(command string) []string
}

// Command is a subcommand of a program.
type Command struct {
	Name      string
	Arguments string // as a synopsis says it
	Help      string
	Options   []Option
	Hidden    bool // not offered by completion
}

// Option is one long option.
type Option struct {
	Name  string
	Short byte     // 0: none
	Value string   // The name of the value in the synopsis. It is empty if the option takes none.
	Maybe bool     // the value may be left out
	Help  string   // It is empty if the option's name says enough.
	Words []string // values to choose from
	Other bool     // another page explains it
}

// Serve answers "help --man" for the Makefile, and "help --complete" for a shell. ok is false for other arguments.
func (p *Program) Serve(args []string, out io.Writer) (ok bool, err error) {
	switch {
	case len(args) == 1 && args[0] == "--man":
		return true, p.man().Write(out)
	case len(args) == 4 && args[0] == "--complete": // bash adds the program, the word, and the word before it.
		line := os.Getenv("COMP_LINE")
		point, err := strconv.Atoi(os.Getenv("COMP_POINT"))
		if err != nil || point < 0 || point > len(line) {
			point = len(line)
		}
		for _, word := range p.Complete(line[:point], args[2]) {
			fmt.Fprintln(out, word)
		}
		return true, nil
	}
	return false, nil
}
