// Package getopt splits a command line as getopt_long does, which DRBD's tools use. Options may stand anywhere up to
// "--", letters may share a dash, and a long name may be cut short as long as only one option begins that way.
// Scripts for DRBD rely on such abbreviations, and no well-kept library takes them.
package getopt

import (
	"fmt"
	"slices"
	"strings"
)

// Arg says whether an option takes a value.
type Arg uint8

const (
	None     Arg = iota
	Required     // The value follows a '=' or the letter, or it is the next word.
	Optional     // The value can only follow a '=' or the letter.
)

// An Option is what a tool accepts behind two dashes, and perhaps as a letter behind one.
type Option struct {
	Name    string
	Short   byte // 0 if the option has no letter.
	Arg     Arg
	IsExact bool // No abbreviation stands for this option.
}

// An Item is an option with its value, or a word that is no option.
type Item struct {
	Name     string // The whole name of the option. It is empty for a word that is no option.
	Value    string
	HasValue bool
	Typed    string // The word of the command line in which the item begins.
}

// A Scanner hands out the items of a command line in their order.
type Scanner struct {
	Rest []string // The words that have not been read yet.

	// Options is called for each option on the command line, so its answer may depend on what has been read.
	Options func() []Option
	// IsWord may be nil. It picks words that are no options although they begin with a dash.
	IsWord func(string) bool

	hasEnded bool   // "--" has been read.
	typed    string // The word that was read last.
	letters  string // What is left of typed, if that is a group of letters.
}

// More reports whether an item is left. It has to be called before each Next.
func (s *Scanner) More() bool {
	if s.letters == "" && !s.hasEnded && len(s.Rest) > 0 && s.Rest[0] == "--" {
		s.Rest, s.hasEnded = s.Rest[1:], true
	}
	return s.letters != "" || len(s.Rest) > 0
}

// OptionsHaveEnded reports whether the last item stood behind "--".
func (s *Scanner) OptionsHaveEnded() bool { return s.hasEnded }

// Next returns the next item, or the mistake that stands in its place.
func (s *Scanner) Next() (Item, *Mistake) {
	if s.letters != "" {
		return s.short()
	}
	s.typed, s.Rest = s.Rest[0], s.Rest[1:]
	switch {
	case s.hasEnded, s.typed == "-", !strings.HasPrefix(s.typed, "-"), s.IsWord != nil && s.IsWord(s.typed):
		return Item{Typed: s.typed}, nil
	case strings.HasPrefix(s.typed, "--"):
		return s.long()
	}
	s.letters = s.typed[1:]
	return s.short()
}

func (s *Scanner) long() (Item, *Mistake) {
	name, value, hasValue := strings.Cut(s.typed[2:], "=")
	option, mistake := complete(name, s.Options())
	switch {
	case mistake != nil:
		return Item{}, mistake
	case hasValue && option.Arg == None:
		return Item{}, &Mistake{Kind: UnwantedValue, Name: option.Name}
	}
	return s.item(option, value, hasValue, 0)
}

func (s *Scanner) short() (Item, *Mistake) {
	letter, rest := s.letters[0], s.letters[1:]
	s.letters = ""
	options := s.Options()
	at := slices.IndexFunc(options, func(o Option) bool { return o.Short == letter })
	switch {
	case at < 0:
		return Item{}, &Mistake{Kind: UnknownLetter, Letter: letter}
	case options[at].Arg == None:
		s.letters, rest = rest, ""
	}
	return s.item(options[at], rest, rest != "", letter)
}

// item takes the next word as the value of an option that still lacks one.
func (s *Scanner) item(option Option, value string, hasValue bool, letter byte) (Item, *Mistake) {
	if !hasValue && option.Arg == Required {
		if len(s.Rest) == 0 {
			return Item{}, &Mistake{Kind: MissingValue, Name: option.Name, Letter: letter}
		}
		value, hasValue, s.Rest = s.Rest[0], true, s.Rest[1:]
	}
	return Item{option.Name, value, hasValue, s.typed}, nil
}

// complete finds the option that has a name, or else the only one that begins with it.
func complete(name string, options []Option) (found Option, mistake *Mistake) {
	var all, fitting []string
	for _, o := range options {
		if o.Name == name {
			return o, nil
		}
		all = append(all, o.Name)
		if !o.IsExact && strings.HasPrefix(o.Name, name) {
			found, fitting = o, append(fitting, o.Name)
		}
	}
	switch len(fitting) {
	case 0:
		return Option{}, &Mistake{Kind: UnknownName, Name: name, Names: all}
	case 1:
		return found, nil
	}
	return Option{}, &Mistake{Kind: Ambiguous, Name: name, Names: fitting}
}

// Kind says what is wrong with an option.
type Kind uint8

const (
	UnknownLetter Kind = iota
	UnknownName
	Ambiguous
	UnwantedValue
	MissingValue
)

// A Mistake is an option that cannot be read. The tool adds the next step, because only it knows its help.
type Mistake struct {
	Kind   Kind
	Name   string   // The whole name of the option if that is known, and otherwise what was typed.
	Letter byte     // 0 unless the option was given by its letter.
	Names  []string // The options that an ambiguous name fits, or all options if the name is unknown.
}

// String returns the cause in the words of getopt_long.
func (m *Mistake) String() string {
	switch {
	case m.Kind == UnknownLetter:
		return fmt.Sprintf("invalid option -- '%c'", m.Letter)
	case m.Kind == UnknownName:
		return fmt.Sprintf("unrecognized option '--%s'", m.Name)
	case m.Kind == Ambiguous:
		return fmt.Sprintf("option '--%s' is ambiguous; possibilities: '--%s'", m.Name, strings.Join(m.Names, "' '--"))
	case m.Kind == UnwantedValue:
		return fmt.Sprintf("option '--%s' doesn't allow an argument", m.Name)
	case m.Letter != 0:
		return fmt.Sprintf("option requires an argument -- '%c'", m.Letter)
	}
	return fmt.Sprintf("option '--%s' requires an argument", m.Name)
}
