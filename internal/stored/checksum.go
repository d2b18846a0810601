package stored

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
)

// This file has the three places of a checksum, which doc.go shows. Each reader takes the checksum off, puts it on
// again, and compares the result with the file. So no byte of a file is left unchecked.

var errChecksum = errors.New("its checksum is wrong, so it is damaged or was edited")

const (
	keyPrefix  = `{"checksum":"`
	keyLength  = len(keyPrefix + `0a1b2c3d"`)
	linePrefix = "checksum:\t"
)

// withKey puts the checksum into an object.
func withKey(text []byte) []byte {
	key := fmt.Appendf(nil, `%s%08x"`, keyPrefix, crc32.ChecksumIEEE(text))
	if !bytes.HasPrefix(text, []byte("{}")) {
		key = append(key, ',')
	}
	return append(key, text[1:]...)
}

func withoutKey(file []byte) (text []byte, isChecked bool, _ error) {
	if !bytes.HasPrefix(file, []byte(keyPrefix)) {
		return file, false, nil
	}
	text = slices.Concat([]byte("{"), bytes.TrimPrefix(file[min(keyLength, len(file)):], []byte(",")))
	if !bytes.Equal(withKey(text), file) {
		return nil, false, errChecksum
	}
	return text, true, nil
}

// withBlanks puts the checksum behind a value that has no room for a key.
func withBlanks(text []byte) []byte {
	bits := fmt.Sprintf("%032b\n", crc32.ChecksumIEEE(text))
	return slices.Concat(text, []byte(strings.NewReplacer("0", " ", "1", "\t").Replace(bits)))
}

func withoutBlanks(file []byte) (text []byte, isChecked bool, _ error) {
	value := bytes.TrimRight(file, " \t\r\n")
	if blanks := string(file[len(value):]); blanks == "" || blanks == "\n" {
		return file, false, nil
	}
	text = slices.Concat(value, []byte("\n"))
	if !bytes.Equal(withBlanks(text), file) {
		return nil, false, errChecksum
	}
	return text, true, nil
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
