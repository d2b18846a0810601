package confedit

import (
	"strings"

	"github.com/urbd/urbd/internal/pattern"
)

// This file has the edits of a text. Each returns the new text, for which the old outline no longer holds.

func replace(text string, at span, with string) string { return text[:at.start] + with + text[at.end:] }

func isBlank(text string) bool { return strings.Trim(text, " \t\r\n") == "" }

// indentOf returns the white space before a place, and whether nothing else stands before it in its line.
func indentOf(text string, at int) (indent string, isFirst bool) {
	before := text[lineStart(text, at):at]
	return before[:len(before)-len(strings.TrimLeft(before, " \t"))], isBlank(before)
}

// cut removes a span, with its lines if nothing else is left in them.
func cut(text string, at span) string {
	_, isFirst := indentOf(text, at.start)
	switch end := lineEnd(text, at.end); {
	case isFirst && isBlank(text[at.end:end]):
		at = span{lineStart(text, at.start), min(end+1, len(text))}
	case isFirst:
		at.end = end - len(strings.TrimLeft(text[at.end:end], " \t"))
	default:
		at.start = len(strings.TrimRight(text[:at.start], " \t"))
	}
	return replace(text, at, "")
}

// insertAfter puts lines behind a statement, and behind the comment that ends its line. Where statements share a line,
// the new ones do so too.
func insertAfter(text string, s *statement, lines ...string) string {
	indent, isFirst := indentOf(text, s.start)
	end := lineEnd(text, s.end)
	if rest := strings.TrimSpace(text[s.end:end]); !isFirst || rest != "" && rest[0] != '#' {
		return replace(text, span{s.end, s.end}, " "+inOneLine(lines))
	}
	end = len(strings.TrimSuffix(text[:end], "\r"))
	begin := newline(text) + indent
	return replace(text, span{end, end}, begin+strings.Join(lines, begin))
}

// insertInto puts lines at the end of a section.
func insertInto(text string, s *statement, lines ...string) string {
	if len(s.body) > 0 {
		return insertAfter(text, s.body[len(s.body)-1], lines...)
	}
	return replace(text, span{s.end - 1, s.end - 1}, " "+inOneLine(lines)+" ")
}

func inOneLine(lines []string) string {
	var parts []string
	for _, line := range lines {
		if line = strings.TrimSpace(line); !strings.HasPrefix(line, "#") {
			parts = append(parts, line)
		}
	}
	return strings.Join(parts, " ")
}

// braced returns the lines of a section.
func braced(head, indent string, body []string) []string {
	lines := []string{head + " {"}
	for _, line := range body {
		lines = append(lines, indent+line)
	}
	return append(lines, "}")
}

var escaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

func quoted(value string) string { return `"` + escaper.Replace(value) + `"` }

var plainName = pattern.Lazy(`^[A-Za-z0-9_.-]+$`)

// spelledLike returns a name without quotes if the user has written another name so.
func spelledLike(text string, model word, name string) string {
	if text[model.start] != '"' && plainName().MatchString(name) {
		return name
	}
	return quoted(name)
}
