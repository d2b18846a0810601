// Package textfile turns a file that a user has saved into text, and edited text into such a file again.
//
// A byte-order mark at the beginning says that the file is UTF-8 or UTF-16, and is no part of the text. All other bytes
// stay as they are, also those that are not UTF-8: a secret in Latin-1 has to stay the same secret.
package textfile

import (
	"bytes"
	"errors"
	"io"
	"os"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// NewReader reads the text of a file.
func NewReader(file io.Reader) io.Reader {
	return transform.NewReader(file, unicode.BOMOverride(transform.Nop))
}

// Decode returns the text of a file.
func Decode(file []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), file) // No input makes it fail.
	return text
}

// Read is os.ReadFile and Decode.
func Read(path string) ([]byte, error) {
	file, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return Decode(file), nil
}

const mark = "\ufeff"

// forms are the ways in which Decode finds a text stored.
var forms = []struct {
	mark     string
	encoding encoding.Encoding
}{
	{"", encoding.Nop},
	{mark, encoding.Nop},
	{mark, unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)},
	{mark, unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)},
}

// errEncoding says that a file cannot be written back without a change that nobody has asked for.
var errEncoding = errors.New("the file is UTF-16, and the text has bytes that would be lost in it: save the file as UTF-8")

// EncodeLike returns a file that has a text, with the encoding and the mark of another file.
func EncodeLike(model, text []byte) ([]byte, error) {
	for _, form := range forms {
		encode := func(text []byte) []byte {
			file, _ := form.encoding.NewEncoder().Bytes(append([]byte(form.mark), text...)) // Its result is checked.
			return file
		}
		if file := encode(text); bytes.Equal(encode(Decode(model)), model) && bytes.Equal(Decode(file), text) {
			return file, nil
		}
	}
	return nil, errEncoding
}
