// Package jsonform writes and reads JSON with encoding/json/v2, in the one form that urbd's partners, its stored files
// and the scripts of its users know.
//
// The defaults of encoding/json/v2 would change that form. In urbd's form a nil list is null, the keys of a map are
// sorted, a duration counts nanoseconds, an array of bytes is a list of numbers, "omitempty" leaves out false and 0,
// and a byte that is no UTF-8 becomes U+FFFD. A reader ignores the case of a key, and takes the last of two equal keys.
package jsonform

import (
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"io"
)

// Options are those of the form, for a caller that joins stricter ones to them.
var Options = jsonv1.DefaultOptionsV1()

// Indented is the option for a text that people read.
var Indented = jsontext.WithIndent("  ")

// Marshal returns the JSON of a value.
func Marshal(value any, more ...json.Options) ([]byte, error) {
	return json.Marshal(value, Options, json.JoinOptions(more...))
}

// Unmarshal reads a text that holds one value. It passes over unknown keys.
func Unmarshal(text []byte, into any) error { return json.Unmarshal(text, into, Options) }

// Write writes a value and a newline, with one call of w.
func Write(w io.Writer, value any, more ...json.Options) error {
	text, err := Marshal(value, more...)
	if err == nil {
		_, err = w.Write(append(text, '\n'))
	}
	return err
}

// A Reader reads the values of a stream. It may read beyond the value that it returns.
type Reader struct{ values *jsontext.Decoder }

// NewReader returns a Reader of r.
func NewReader(r io.Reader) Reader { return Reader{jsontext.NewDecoder(r, Options)} }

// Read reads the next value. It returns io.EOF if the stream ends before that value begins.
func (r Reader) Read(into any) error {
	text, err := r.values.ReadValue()
	if err != nil {
		return err
	}
	return Unmarshal(text, into)
}
