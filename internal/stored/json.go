package stored

import (
	"bytes"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/textfile"
)

// This file encodes and decodes urbd's stored JSON files, each of which carries a checksum. Decoding is strict: an
// unknown key, a duplicate key or a key in another case refuses the file. The checksum covers urbd's own layout of the
// values, so a file that a tool has reformatted still opens.

// exactKeys reads values in urbd's form, which is part of every stored
// format. But the case of a key counts, and no key may stand twice.
var exactKeys = json.JoinOptions(jsonform.Options, jsonv1.ReportErrorsWithLegacySemantics(false),
	json.MatchCaseInsensitiveNames(false), jsontext.AllowDuplicateNames(false))

// isStruct reports whether a value is a struct, or points to one.
func isStruct(value any) bool {
	t := reflect.TypeOf(value)
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t.Kind() == reflect.Struct
}

// layOut returns the text over which the checksum of a value is computed.
func layOut(value any, isIndented bool) ([]byte, error) {
	var layout []json.Options
	if isIndented {
		layout = append(layout, jsonform.Indented)
	}
	text, err := jsonform.Marshal(value, layout...)
	return append(text, '\n'), err
}

// Encode returns the file for a value, as JSON. It fails if Decode would refuse that file for its size.
// A struct must have no key "checksum" of its own.
func (k Kind) Encode(value any) ([]byte, error) {
	text, err := layOut(value, k.IsIndented)
	if err != nil {
		return nil, err
	}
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
		err = json.Unmarshal(text, into, exactKeys)
	}
	if err != nil {
		return k.Refuse(path, err)
	}
	return nil
}

// unwrap returns the JSON in a file. isChecked says that the file had a checksum.
func unwrap(file []byte, into any) (text []byte, isChecked bool, err error) {
	file = textfile.Decode(file) // An editor may have saved a file of 0.4 with a byte-order mark.
	for i, line := range bytes.Split(file, []byte("\n")) {
		if !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 { // The decoder would replace such bytes in silence.
			return nil, false, fmt.Errorf("line %d is not UTF-8, so the file is damaged or was saved as Latin-1 or UTF-16", i+1)
		}
	}
	var checksum *string
	checksumOf := asHex
	if isStruct(into) {
		text, checksum, err = withoutKey(file)
	} else {
		text, checksum = withoutBlanks(file)
		checksumOf = asBlanks
	}
	if err != nil || checksum == nil {
		return text, false, err
	}
	for written := range asWritten(text, into) {
		if checksumOf(written) == *checksum {
			return text, true, nil
		}
	}
	return nil, false, errChecksum
}

// asWritten yields the texts that Encode may have written for the values in text, which a tool may have laid out anew.
func asWritten(text []byte, into any) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if !yield(text) {
			return
		}
		// The raw value suits a file of any release, and keeps the order of its keys. Only the Go type can restore that order.
		var values []any
		raw := jsontext.Value(slices.Clone(text))
		if raw.Format() == nil { // This undoes the escapes that the tool has chosen.
			values = append(values, raw)
		}
		typed := reflect.New(reflect.TypeOf(into).Elem()).Interface()
		if _, err := unmarshal(text, typed); err == nil {
			values = append(values, typed)
		}
		for _, value := range values {
			for _, isIndented := range []bool{false, true} {
				written, err := layOut(value, isIndented)
				if err == nil && !yield(written) {
					return
				}
			}
		}
	}
}

func unmarshal(text []byte, into any) (hasUnknownKey bool, _ error) {
	if value := string(bytes.TrimSpace(text)); value == "" || value == "null" && isStruct(into) {
		return false, errors.New("it is empty")
	}
	err := json.Unmarshal(text, into, exactKeys, json.RejectUnknownMembers(true))
	if fault, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		if fault.Err == jsontext.ErrDuplicateName {
			return false, fmt.Errorf("it has twice the key %s", keyAt(fault.JSONPointer))
		}
		return false, fmt.Errorf("line %d: %w", 1+bytes.Count(text[:fault.ByteOffset], []byte("\n")), fault.Err)
	}
	if fault, ok := errors.AsType[*json.SemanticError](err); ok {
		if fault.Err == json.ErrUnknownName {
			return true, fmt.Errorf("it has the unknown key %s", keyAt(fault.JSONPointer))
		}
		if fault.Err == nil && fault.JSONPointer != "" {
			return false, fmt.Errorf("the key %s has a value of the wrong type", keyAt(fault.JSONPointer))
		}
	}
	return false, err
}

// keyAt names a key by the keys and indexes that lead to it, as in "rules.0.last".
func keyAt(place jsontext.Pointer) string {
	return fmt.Sprintf("%.200q", strings.Join(slices.Collect(place.Tokens()), "."))
}
