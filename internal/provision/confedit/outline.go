package confedit

import (
	"slices"
	"strings"
)

// This file parses a configuration into an outline: a tree of statements with their byte positions, which knows nothing
// of their meaning. The edits use those positions to change the text in place.

// span is the bytes of a text from start up to end.
type span struct{ start, end int }

// word is a bare or quoted string of a statement. Its text is without the quotes.
type word struct {
	span
	text string
}

// statement is words up to a semicolon, or words and a body in braces. Its span includes the semicolon or the last brace.
type statement struct {
	span
	words     []word
	isSection bool
	body      []*statement
}

// scanner makes the outline of a text that package config has accepted. It ends on any other text too.
type scanner struct {
	text string
	at   int
}

// outline returns a section whose body is the whole text.
func outline(text string) *statement {
	s := &scanner{text: text}
	return &statement{span: span{0, len(text)}, isSection: true, body: s.body()}
}

// body reads statements up to a closing brace, and steps over that.
func (s *scanner) body() (all []*statement) {
	next := &statement{}
	for s.skipSpace(); s.at < len(s.text); s.skipSpace() {
		if len(next.words) == 0 {
			next.start = s.at
		}
		c := s.text[s.at]
		if !strings.ContainsRune("{};", rune(c)) {
			next.words = append(next.words, s.word())
			continue
		}
		s.at++
		if c == '}' {
			break
		}
		next.isSection = c == '{'
		if next.isSection {
			next.body = s.body()
		}
		next.end = s.at
		all, next = append(all, next), &statement{}
	}
	return all
}

func (s *scanner) skipSpace() {
	for s.at < len(s.text) {
		switch s.text[s.at] {
		case ' ', '\t', '\r', '\n':
			s.at++
		case '#':
			s.at = lineEnd(s.text, s.at)
		default:
			return
		}
	}
}

func (s *scanner) word() word {
	start := s.at
	if s.text[start] == '"' {
		var b strings.Builder
		for at, end := start+1, lineEnd(s.text, start); at < end; at++ {
			if s.text[at] == '"' {
				s.at = at + 1
				return word{span{start, s.at}, b.String()}
			}
			if s.text[at] == '\\' && at+1 < end {
				at++
			}
			b.WriteByte(s.text[at])
		}
	}
	for s.at++; s.at < len(s.text) && !strings.ContainsRune(" \t\r\n#{};\"", rune(s.text[s.at])); {
		s.at++
	}
	return word{span{start, s.at}, s.text[start:s.at]}
}

// newline returns what ends the lines of a text.
func newline(text string) string {
	switch {
	case strings.Contains(text, "\r\n"):
		return "\r\n"
	case strings.Contains(text, "\r") && !strings.Contains(text, "\n"):
		return "\r"
	}
	return "\n"
}

// lineBreak is the last byte of a line.
func lineBreak(text string) byte {
	if strings.Contains(text, "\n") {
		return '\n'
	}
	return '\r'
}

// lineEnd returns the place of the next line break, or the end of the text.
func lineEnd(text string, at int) int {
	if n := strings.IndexByte(text[at:], lineBreak(text)); n >= 0 {
		return at + n
	}
	return len(text)
}

func lineStart(text string, at int) int { return strings.LastIndexByte(text[:at], lineBreak(text)) + 1 }

func (s *statement) is(words ...string) bool {
	return len(s.words) >= len(words) && slices.EqualFunc(s.words[:len(words)], words, func(w word, text string) bool { return w.text == text })
}

// sections returns the sections of the body that begin with some words.
func (s *statement) sections(words ...string) []*statement {
	return slices.DeleteFunc(slices.Clone(s.body), func(o *statement) bool { return !o.isSection || !o.is(words...) })
}

// section returns the first of them, or nil.
func (s *statement) section(words ...string) *statement {
	if all := s.sections(words...); len(all) > 0 {
		return all[0]
	}
	return nil
}

// setting returns the statement of the body that has a keyword and is no section, or nil. s may be nil.
func (s *statement) setting(keyword string) *statement {
	if s != nil {
		if i := slices.IndexFunc(s.body, func(o *statement) bool { return !o.isSection && o.is(keyword) }); i >= 0 {
			return s.body[i]
		}
	}
	return nil
}

// arguments returns the span of the words behind the keyword.
func (s *statement) arguments() span { return span{s.words[1].start, s.words[len(s.words)-1].end} }
