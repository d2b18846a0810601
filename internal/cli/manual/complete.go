package manual

import (
	"slices"
	"strings"
)

// Complete returns the completions of a command line. word is the last part of the line, as the shell splits it. A
// completion that ends an argument has a trailing blank.
func (p *Program) Complete(line, word string) []string {
	words := strings.Fields(line)
	last := ""
	if line != "" && !strings.HasSuffix(line, " ") {
		last, words = words[len(words)-1], words[:len(words)-1]
	}
	if len(words) == 0 {
		return nil
	}
	known := strings.TrimSuffix(last, word) // The shell keeps what stands before a colon or an equals sign.
	var out []string
	for _, c := range p.candidates(words[1:], last) {
		if strings.HasPrefix(c, last) {
			out = append(out, strings.TrimPrefix(c, known))
		}
	}
	return out
}

// candidates returns the arguments that may follow words and begin with last.
func (p *Program) candidates(words []string, last string) (all []string) {
	command := p.commandIn(words)
	options := p.Options
	if command != nil {
		options = append(slices.Clone(options), command.Options...)
	}
	if name, _, valued := strings.Cut(last, "="); valued && strings.HasPrefix(name, "--") {
		return valuesOf(options, name)
	}
	switch {
	case strings.HasPrefix(last, "-"):
		for _, o := range options {
			all = append(all, o.offered()...)
		}
	case command == nil && arguments(words) < p.Before:
	case command == nil:
		for _, c := range p.Commands {
			if !c.Hidden {
				all = append(all, c.Name+" ")
			}
		}
	case command.Name == "help":
		for _, c := range p.Commands {
			all = append(all, c.Name+" ")
		}
	case p.Objects != nil:
		for _, o := range p.Objects(command.Name) {
			all = append(all, o+" ")
		}
	}
	return all
}

// arguments counts the words that are no options.
func arguments(words []string) (n int) {
	for _, w := range words {
		if !strings.HasPrefix(w, "-") || w == "-" {
			n++
		}
	}
	return n
}

func (p *Program) commandIn(words []string) *Command {
	for _, w := range words {
		if i := slices.IndexFunc(p.Commands, func(c Command) bool { return c.Name == w }); i >= 0 {
			return &p.Commands[i]
		}
	}
	return nil
}

// offered returns the ways to type the option, also with each of its known values.
func (o *Option) offered() (all []string) {
	if o.Value == "" || o.Maybe {
		all = append(all, "--"+o.Name+" ")
	}
	if o.Value != "" {
		all = append(all, "--"+o.Name+"=")
	}
	return all
}

func valuesOf(options []Option, name string) (all []string) {
	for _, o := range options {
		if "--"+o.Name == name {
			for _, w := range o.Words {
				all = append(all, name+"="+w+" ")
			}
		}
	}
	return all
}
