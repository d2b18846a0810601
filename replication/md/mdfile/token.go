package mdfile

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// ParseError says where and why a dump is malformed.
type ParseError struct {
	Line   int
	Reason string
	Note   string // A description of the input, if that was not a valid token.
}

func (e *ParseError) Error() string {
	s := fmt.Sprintf("Parse error in line %d: %s", e.Line, e.Reason)
	if e.Note == "" {
		return s
	}
	return fmt.Sprintf("line %d: %s ...\n%s", e.Line, e.Note, s)
}

// kind classifies the tokens of a dump.
type kind uint8

const (
	end    kind = iota
	punct       // one of { } [ ] ;
	word        // a possible keyword, which the parser checks
	number      // decimal, up to 20 digits
	hex64       // 0x and 16 digits
	hex32       // 0x and 8 digits
	text        // "…"
	badHex
	badChar
)

type token struct {
	kind  kind
	text  string
	value uint64
}

// scanner cuts a dump into tokens. Comments run from # to the end of the line.
type scanner struct {
	in   *bufio.Reader
	line int
	buf  strings.Builder
}

func newScanner(r io.Reader) *scanner { return &scanner{in: bufio.NewReader(r), line: 1} }

// maxToken limits the length of a token, in bytes. No valid token is longer.
const maxToken = 80

// next returns the next token. Errors are those of the reader.
func (s *scanner) next() (token, error) {
	c, err := s.skip()
	switch {
	case errors.Is(err, io.EOF):
		return token{kind: end}, nil
	case err != nil:
		return token{}, err
	case strings.IndexByte("{}[];", c) >= 0:
		return token{kind: punct, text: string(rune(c))}, nil
	case c == '"':
		return s.quoted()
	case isWordByte(c):
		return s.word(c)
	}
	return token{kind: badChar, text: string(rune(c)), value: uint64(c)}, nil
}

// skip passes over white space and comments and returns the byte after them.
func (s *scanner) skip() (byte, error) {
	comment := false
	for {
		c, err := s.in.ReadByte()
		if err != nil {
			return 0, err
		}
		switch {
		case c == '\n':
			s.line++
			comment = false
		case comment || c == ' ' || c == '\t' || c == '\r':
		case c == '#':
			comment = true
		default:
			return c, nil
		}
	}
}

func isWordByte(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '_'
}

// take appends input bytes to first while the function more accepts them, up to a length of maxToken.
func (s *scanner) take(first string, more func(byte) bool) (string, error) {
	s.buf.Reset()
	s.buf.WriteString(first)
	for s.buf.Len() < maxToken {
		c, err := s.in.ReadByte()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return "", err
		}
		if !more(c) {
			return s.buf.String(), s.in.UnreadByte()
		}
		s.buf.WriteByte(c)
	}
	return s.buf.String(), nil
}

func (s *scanner) quoted() (token, error) {
	t, err := s.take("", func(c byte) bool { return c != '"' && c != '\n' })
	if err != nil {
		return token{}, err
	}
	if c, err := s.in.ReadByte(); err != nil || c != '"' {
		return token{kind: badChar, text: `"`, value: '"'}, nil
	}
	return token{kind: text, text: t}, nil
}

func (s *scanner) word(c byte) (token, error) {
	t, err := s.take(string(rune(c)), isWordByte)
	if err != nil {
		return token{}, err
	}
	if strings.HasPrefix(t, "0x") || strings.HasPrefix(t, "0X") {
		return hexToken(t), nil
	}
	if v, err := strconv.ParseInt(t, 10, 64); err == nil {
		return token{number, t, uint64(v)}, nil
	}
	if v, err := strconv.ParseUint(t, 10, 64); err == nil {
		return token{number, t, v}, nil
	}
	return token{kind: word, text: t}, nil
}

func hexToken(t string) token {
	v, err := strconv.ParseUint(t[2:], 16, 64)
	switch {
	case err == nil && len(t) == 2+16:
		return token{hex64, t, v}
	case err == nil && len(t) == 2+8:
		return token{hex32, t, v}
	}
	return token{kind: badHex, text: t}
}
