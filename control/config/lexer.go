package config

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/textfile"
)

// Limits of DRBD's scanner.
const (
	maxWord   = 128 // characters of a bare string
	maxString = 255 // characters between two quotes, after unescaping
)

type tokenKind uint8

const (
	tokEOF    tokenKind = iota
	tokWord             // bare string: [A-Za-z0-9/._-]+
	tokString           // quoted string, unescaped
	tokPunct            // one of { } ; : [ ]
	tokBad              // a character that starts no token
)

// token is one word of the language; text is without quotes.
type token struct {
	kind tokenKind
	text string
	pos  Pos

	within         opened // The innermost section that is open before the token. Its keyword is "" at the top level.
	commentedBrace int    // See the same field of lexer.
}

// is reports whether t is the punctuation character or the bare word s.
func (t token) is(s string) bool {
	return (t.kind == tokPunct || t.kind == tokWord) && t.text == s
}

// isName reports whether t can stand where a string is wanted.
func (t token) isName() bool { return t.kind == tokWord || t.kind == tokString }

// got describes t in an error message.
func (t token) got() string {
	switch t.kind {
	case tokEOF:
		return "end of file" + t.text
	case tokBad:
		return t.text
	case tokString:
		return `"` + t.text + `"`
	default:
		return "'" + t.text + "'"
	}
}

// lexer cuts the text of one file into tokens. It does so on demand, because the parser needs raw text in two places:
// an IPv6 address, whose colons are not punctuation, and the contents of a skip section.
type lexer struct {
	file      string
	src       string
	off       int
	line      int
	lineStart int // offset of the first byte of line

	keyword string // The first word of the current statement.
	open    []opened

	// commentedBrace is the line of a comment that has swallowed the end of a section, or 0. Such a comment has
	// a '}' that closes no '{' of a comment, and commentDepth counts those.
	commentedBrace, commentDepth int
}

// opened is a brace that is not closed yet, with the statement before it.
type opened struct {
	keyword string
	pos     Pos // The position of the brace.
}

// newLexer takes a file as the user has saved it.
func newLexer(file string, src []byte) *lexer {
	l := &lexer{file: file, src: string(textfile.Decode(src)), line: 1}
	if !strings.Contains(l.src, "\n") { // lines may end with a carriage return alone
		l.src = strings.ReplaceAll(l.src, "\r", "\n")
	}
	return l
}

func (l *lexer) pos() Pos {
	return Pos{l.file, l.line, l.off - l.lineStart + 1}
}

func (l *lexer) eof() bool { return l.off >= len(l.src) }

// advance steps over one byte and keeps the line count.
func (l *lexer) advance() {
	if l.src[l.off] == '\n' {
		l.line++
		l.lineStart = l.off + 1
	}
	l.off++
}

// space steps over blanks, line ends and comments.
func (l *lexer) space() {
	for !l.eof() {
		switch c := l.src[l.off]; {
		case c == ' ' || c == '\t' || c == '\n' || c == '\r':
			l.advance()
		case c == '#':
			l.comment()
		default:
			return
		}
	}
}

func (l *lexer) comment() {
	for !l.eof() && l.src[l.off] != '\n' {
		switch c := l.src[l.off]; {
		case c == '{':
			l.commentDepth++
		case c == '}' && l.commentDepth > 0:
			l.commentDepth--
		case c == '}' && len(l.open) > 0:
			l.commentedBrace = l.line
		}
		l.advance()
	}
}

// next returns the next token and steps over it.
func (l *lexer) next() token {
	t := l.scan()
	if len(l.open) > 0 {
		t.within, t.commentedBrace = l.open[len(l.open)-1], l.commentedBrace
	}
	switch {
	case t.is("{"):
		l.open = append(slices.Clip(l.open), opened{l.keyword, t.pos}) // Clip forces a new array, because peek has saved the old slice.
		l.keyword = ""
	case t.is("}") && len(l.open) > 0:
		l.open = l.open[:len(l.open)-1]
		if len(l.open) == 0 {
			l.commentedBrace = 0 // All sections have found their ends, so the comment has done no harm.
		}
		l.keyword = ""
	case t.is(";"):
		l.keyword = ""
	case t.isName() && l.keyword == "":
		l.keyword = t.text
	}
	return t
}

// unclosed says which section the end of the file leaves open.
func (l *lexer) unclosed() string {
	if len(l.open) == 0 {
		return ""
	}
	o := l.open[len(l.open)-1]
	return fmt.Sprintf(": the '{' of section '%s' in line %d is not closed", o.keyword, o.pos.Line)
}

func (l *lexer) scan() token {
	l.space()
	pos := l.pos()
	if l.eof() {
		return token{kind: tokEOF, text: l.unclosed(), pos: pos}
	}
	switch c := l.src[l.off]; {
	case isWordByte(c), c == 0:
		word := l.word(pos)
		if !l.eof() && l.src[l.off] == 0 {
			fail(pos, refusal.Because("Parse error: the file has NUL bytes, as UTF-16 text has: save it as UTF-8").
				Then("Convert it with: iconv -f UTF-16 -t UTF-8 %s", l.file))
		}
		return token{kind: tokWord, text: word, pos: pos}
	case c == '"':
		return token{kind: tokString, text: l.quoted(pos), pos: pos}
	case strings.IndexByte("{};:[]", c) >= 0:
		l.off++
		return token{kind: tokPunct, text: string(c), pos: pos}
	default:
		return token{kind: tokBad, text: l.badCharacter(), pos: pos}
	}
}

// badCharacter steps over a character that starts no token, and describes it. Such characters often come with text that
// was copied from a web page.
func (l *lexer) badCharacter() string {
	r, n := utf8.DecodeRuneInString(l.src[l.off:])
	l.off += n
	switch {
	case r == utf8.RuneError || r < utf8.RuneSelf:
		return "'" + printable(l.src[l.off-n]) + "'"
	case r == '\u00a0':
		return "a non-breaking space (U+00A0): write an ordinary one"
	case unicode.IsSpace(r) || !unicode.IsPrint(r):
		return fmt.Sprintf("an invisible character (%U): take it out", r)
	case strings.ContainsRune("“”„‟«»", r):
		return fmt.Sprintf("the quote %c (%U): write \"", r, r)
	}
	return fmt.Sprintf("'%c' (%U)", r, r)
}

// peek returns the next token without stepping over it.
func (l *lexer) peek() token {
	saved := *l
	t := l.next()
	*l = saved
	return t
}

func (l *lexer) word(pos Pos) string {
	from := l.off
	for !l.eof() && isWordByte(l.src[l.off]) {
		l.off++
	}
	if l.off-from > maxWord {
		fail(pos, refusal.Because("Parse error: a string of at most %d characters expected,\n\tbut got one of %d; quote longer strings", maxWord, l.off-from).
			Then("Put the text between double quotes, or shorten it."))
	}
	return l.src[from:l.off]
}

func (l *lexer) quoted(pos Pos) string {
	var b strings.Builder
	l.off++
	for !l.eof() && l.src[l.off] != '"' {
		c := l.src[l.off]
		if c == '\\' && l.off+1 < len(l.src) && l.src[l.off+1] != '\n' {
			l.off++
			c = l.src[l.off]
		}
		if c == '\n' || c == 0 {
			break
		}
		b.WriteByte(c)
		l.off++
	}
	if l.eof() || l.src[l.off] != '"' {
		fail(pos, refusal.Because("Parse error: closing '\"' expected before the end of the line").
			Then("Add the closing quote. Inside a string, write a quote as \\\" and a backslash as \\\\."))
	}
	l.off++
	if b.Len() > maxString {
		fail(pos, refusal.Because("Parse error: a quoted string of at most %d characters expected,\n\tbut got one of %d", maxString, b.Len()).
			Then("Shorten the text. A long command of a handler can go into a script."))
	}
	return b.String()
}

// bracketed returns the text up to the closing ']' of an address, which is
// stepped over too. The opening one has been read.
func (l *lexer) bracketed() (string, Pos) {
	l.space()
	pos, from := l.pos(), l.off
	for !l.eof() && isIPv6Byte(l.src[l.off]) {
		l.off++
	}
	text := l.src[from:l.off]
	if t := l.next(); !t.is("]") {
		fail(t.pos, refusal.Because("Parse error: ']' after an IPv6 address expected,\n\tbut got %s", t.got()).
			Then("Write the address as in '[2001:db8::1]:7789'."))
	}
	return text, pos
}

// bareIPv6 returns an unbracketed "addr:port" as two strings, if that is what
// comes next; the last colon separates the port.
func (l *lexer) bareIPv6() (addr, port string, ok bool) {
	l.space()
	end := l.off
	for end < len(l.src) && isIPv6Byte(l.src[end]) {
		end++
	}
	text := l.src[l.off:end]
	i := strings.LastIndexByte(text, ':')
	if i < 0 || strings.Count(text, ":") < 3 {
		return "", "", false
	}
	l.off = end
	return text[:i], text[i+1:], true
}

// skipBraces steps over everything up to and including the next balanced pair
// of braces.
func (l *lexer) skipBraces(pos Pos) {
	for depth, opened := 0, false; !l.eof(); {
		switch l.src[l.off] {
		case '#':
			l.comment()
			continue
		case '"':
			l.skipQuoted()
		case '{':
			depth, opened = depth+1, true
		case '}':
			depth--
		}
		l.advance()
		if opened && depth == 0 {
			l.keyword = ""
			return
		}
	}
	fail(pos, refusal.Because("Parse error: '{ ... }' after skip expected,\n\tbut got end of file").
		Then("Add the closing '}' of the section that is skipped, or remove 'skip'."))
}

// skipQuoted steps over a quoted string but its last quote. A quote that nothing
// closes on its line is an ordinary character.
func (l *lexer) skipQuoted() {
	for end := l.off + 1; end < len(l.src) && l.src[end] != '\n'; end++ {
		switch l.src[end] {
		case '\\':
			end++
		case '"':
			l.off = end
			return
		}
	}
}

func isWordByte(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' ||
		c == '/' || c == '.' || c == '_' || c == '-'
}

func isIPv6Byte(c byte) bool {
	return isWordByte(c) || c == ':' || c == '%'
}

func printable(c byte) string {
	if c < ' ' || c >= 0x7f {
		const hex = "0123456789abcdef"
		return `\x` + string(hex[c>>4]) + string(hex[c&15])
	}
	return string(c)
}
