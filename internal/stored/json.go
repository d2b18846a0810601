package stored

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"

	strictjson "sigs.k8s.io/json"

	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/textfile"
)

// isStruct reports whether a value is a struct, or points to one.
func isStruct(value any) bool {
	t := reflect.TypeOf(value)
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t.Kind() == reflect.Struct
}

// Encode returns the file for a value, as JSON. It fails if Decode would refuse that file for its size.
// A struct must have no key "checksum" of its own.
func (k Kind) Encode(value any) ([]byte, error) {
	marshal := json.Marshal
	if k.IsIndented {
		marshal = func(value any) ([]byte, error) { return json.MarshalIndent(value, "", "  ") }
	}
	text, err := marshal(value)
	if err != nil {
		return nil, err
	}
	text = append(text, '\n')
	if isStruct(value) {
		text = withKey(text)
	} else {
		text = withBlanks(text)
	}
	if int64(len(text)) > k.limit() {
		return nil, fmt.Errorf("the file would have more than %s", prose.Size(uint64(k.limit())))
	}
	return text, nil
}

// Decode reads what Encode has returned, or what 0.4 has written. path only names the file in errors.
// Each error is an *Error, and leaves the zero value in into.
func (k Kind) Decode(path string, file []byte, into any) error {
	text, isChecked, err := unwrap(file, into)
	hasUnknownKey := false
	if err == nil {
		hasUnknownKey, err = unmarshal(text, into)
	}
	if err == nil {
		return nil
	}
	reflect.ValueOf(into).Elem().SetZero()
	return &Error{Path: path, Why: err, Next: k.Next, IsOfLaterRelease: isChecked && hasUnknownKey}
}

// ReadPart is Read for a struct that has only some of the file's keys. It passes over the others, so its caller must not
// write the file again.
func (k Kind) ReadPart(path string, into any) error {
	file, err := k.ReadBytes(path)
	if err != nil {
		return err
	}
	text, _, err := unwrap(file, into)
	if err == nil {
		err = strictjson.UnmarshalCaseSensitivePreserveInts(text, into)
	}
	if err != nil {
		return k.Refuse(path, err)
	}
	return nil
}

// unwrap returns the JSON in a file. isChecked says that the file had a checksum.
func unwrap(file []byte, into any) (text []byte, isChecked bool, _ error) {
	file = textfile.Decode(file) // An editor may have saved a file of 0.4 with a byte-order mark.
	for i, line := range bytes.Split(file, []byte("\n")) {
		if !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 { // The decoder would replace such bytes in silence.
			return nil, false, fmt.Errorf("line %d is not UTF-8, so the file is damaged or was saved as Latin-1 or UTF-16", i+1)
		}
	}
	if isStruct(into) {
		return withoutKey(file)
	}
	return withoutBlanks(file)
}

func unmarshal(text []byte, into any) (hasUnknownKey bool, _ error) {
	if value := string(bytes.TrimSpace(text)); value == "" || value == "null" && isStruct(into) {
		return false, errors.New("it is empty")
	}
	faults, err := strictjson.UnmarshalStrict(text, into)
	if isSyntax, offset := strictjson.SyntaxErrorOffset(err); isSyntax {
		return false, fmt.Errorf("line %d: %w", 1+bytes.Count(text[:max(offset, 1)-1], []byte("\n")), err)
	}
	if err != nil || len(faults) == 0 {
		return false, err
	}
	// The library tells its two faults apart only by their words. Both are refused, whatever it calls them.
	words := strings.NewReplacer("unknown field", "the unknown key", "duplicate field", "twice the key")
	return true, fmt.Errorf("it has %.200s", words.Replace(faults[0].Error()))
}
