package textfile

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestAFileIsReadAndWrittenAsItWasSaved(t *testing.T) {
	for _, c := range []struct{ file, text, longer string }{
		{"", "", "z"},
		{"\xef\xbb\xbf", "", "\xef\xbb\xbfz"},
		{"é\r\n", "é\r\n", "é\r\nz"},
		{"\xe9\n", "\xe9\n", "\xe9\nz"},
		{"\xef\xbb\xbf\xe9\n", "\xe9\n", "\xef\xbb\xbf\xe9\nz"},
		{"\xff\xfe\xe9\x00\n\x00", "é\n", "\xff\xfe\xe9\x00\n\x00z\x00"},
		{"\xfe\xff\x00\xe9\x00\n", "é\n", "\xfe\xff\x00\xe9\x00\n\x00z"},
	} {
		streamed, err := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(c.file))))
		if text := Decode([]byte(c.file)); string(text) != c.text || !bytes.Equal(streamed, text) || err != nil {
			t.Errorf("%q has the text %q, and as a stream %q: %v", c.file, text, streamed, err)
		}
		if longer, err := EncodeLike([]byte(c.file), []byte(c.text+"z")); string(longer) != c.longer || err != nil {
			t.Errorf("%q was written back as %q: %v", c.file, longer, err)
		}
	}
}

func TestNoByteIsLostInUTF16(t *testing.T) {
	for model, text := range map[string]string{
		"\xff\xfea\x00":    "caf\xe9", // Latin-1 from another node's file.
		"\xff\xfe\x00\xd8": "a",       // Half a surrogate pair.
		"\xff\xfea\x00\n":  "a",       // A program has appended one byte.
	} {
		if file, err := EncodeLike([]byte(model), []byte(text)); !errors.Is(err, errEncoding) {
			t.Errorf("%q like %q: %q, %v", text, model, file, err)
		}
	}
}
