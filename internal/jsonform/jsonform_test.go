package jsonform

import (
	"bytes"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"time"
)

// sample has a field for each way in which the defaults of encoding/json/v2 differ from urbd's form.
var sample = struct {
	Nil, Empty []int
	NilMap     map[string]int
	Map        map[string]int
	Took       time.Duration
	Key        [2]byte
	No         bool `json:",omitempty"`
	Zero       int  `json:",omitempty"`
	Text       string
	Raw        jsontext.Value
}{Empty: []int{}, Map: map[string]int{"d": 4, "b": 2, "a": 1, "c": 3}, Took: time.Second, Text: "<\xff\u2028>", Raw: []byte(`{ "a": "<" }`)}

// Earlier releases wrote with encoding/json, so that package is the reference.
func TestTheFormIsThatOfEarlierReleases(t *testing.T) {
	for _, isIndented := range []bool{false, true} {
		var got, want bytes.Buffer
		judge := jsonv1.NewEncoder(&want)
		err := Write(&got, sample)
		if isIndented {
			got.Reset()
			judge.SetIndent("", "  ")
			judge.SetEscapeHTML(false)
			err = Write(&got, sample, Indented, jsontext.EscapeForHTML(false))
		}
		if err := errors.Join(err, judge.Encode(sample)); err != nil || got.String() != want.String() {
			t.Errorf("wrote %s, %v; want %s", &got, err, &want)
		}
	}
}

func TestAReaderTakesOneValueAtATime(t *testing.T) {
	const stream = `{"name":"a","name":"b","unknown":1}` + "\n" + `{"Name":"c"}`
	for _, end := range []error{io.EOF, os.ErrDeadlineExceeded} {
		r := NewReader(io.MultiReader(strings.NewReader(stream), iotest.ErrReader(end)))
		var got struct{ Name string }
		for _, want := range []string{"b", "c"} {
			if err := r.Read(&got); err != nil || got.Name != want {
				t.Errorf("read %q, %v; want %q", got.Name, err, want)
			}
		}
		if err := r.Read(&got); !errors.Is(err, end) {
			t.Errorf("at the end: %v; want %v", err, end)
		}
	}
	if err := NewReader(strings.NewReader(`{"Name"`)).Read(new(any)); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("half a value: %v", err)
	}
}
