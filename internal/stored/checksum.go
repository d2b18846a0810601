package stored

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
)

// This file has the three places of a checksum, which doc.go shows.

var errChecksum = errors.New("its checksum is wrong, so it is damaged or was edited")

const (
	checksumKey = "checksum"
	linePrefix  = "checksum:\t"
	whitespace  = " \t\r\n"
)

func asHex(text []byte) string { return fmt.Sprintf("%08x", crc32.ChecksumIEEE(text)) }

func asBlanks(text []byte) string {
	return strings.NewReplacer("0", " ", "1", "\t").Replace(fmt.Sprintf("%032b", crc32.ChecksumIEEE(text)))
}

// withKey puts the checksum into an object.
func withKey(text []byte) []byte {
	key := fmt.Appendf(nil, "{%q:%q", checksumKey, asHex(text))
	if !bytes.HasPrefix(text, []byte("{}")) {
		key = append(key, ',')
	}
	return append(key, text[1:]...)
}

// withoutKey returns an object without its checksum, and that checksum, wherever its key stands.
// The checksum is nil if the file has none.
func withoutKey(file []byte) ([]byte, *string, error) {
	if !bytes.Contains(file, []byte(`"`+checksumKey+`"`)) {
		return file, nil, nil
	}
	d := jsontext.NewDecoder(bytes.NewReader(file))
	if first, err := d.ReadToken(); err != nil || first.Kind() != '{' {
		return nil, nil, errChecksum
	}
	for isFirst := true; d.PeekKind() != '}'; isFirst = false {
		begin := d.InputOffset() // It is before the comma that precedes the key.
		key, err := d.ReadToken()
		if err != nil {
			return nil, nil, errChecksum
		}
		if key.String() != checksumKey {
			if d.SkipValue() != nil {
				return nil, nil, errChecksum
			}
			continue
		}
		value, err := d.ReadToken()
		if err != nil || value.Kind() != '"' {
			return nil, nil, errChecksum
		}
		checksum, rest := value.String(), file[d.InputOffset():]
		if next := d.PeekKind(); next != '"' && next != '}' { // The comma is checked here, because it may be cut out.
			return nil, nil, errChecksum
		}
		if isFirst {
			rest = bytes.TrimPrefix(bytes.TrimLeft(rest, whitespace), []byte(","))
		}
		return slices.Concat(file[:begin], rest), &checksum, nil
	}
	return file, nil, nil
}

// withBlanks puts the checksum behind a value that has no room for a key.
func withBlanks(text []byte) []byte { return slices.Concat(text, []byte(asBlanks(text)+"\n")) }

// withoutBlanks takes the checksum from behind a value. The checksum is nil if the file has none.
func withoutBlanks(file []byte) (text []byte, checksum *string) {
	value := bytes.TrimRight(file, whitespace)
	blanks := strings.Trim(string(file[len(value):]), "\r\n")
	if blanks == "" {
		return file, nil
	}
	return slices.Concat(value, []byte("\n")), &blanks
}

// WithLine puts the checksum behind lines of text, for a file whose format is not ours to choose.
func WithLine(lines []byte) []byte {
	return fmt.Appendf(slices.Clone(lines), "%s%08x\n", linePrefix, crc32.ChecksumIEEE(lines))
}

// ReadLines returns what WithLine was given, or the whole of a file that has no checksum. The caller has to refuse each
// line that it does not know, because that may be what damage has left of the checksum.
func (k Kind) ReadLines(path string) ([]byte, error) {
	file, err := k.ReadBytes(path)
	at := bytes.LastIndex(file, []byte(linePrefix))
	if at < 0 {
		return file, err
	}
	if !bytes.Equal(WithLine(file[:at]), file) {
		return nil, k.Refuse(path, errChecksum)
	}
	return file[:at], nil
}
