package stored_test

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/internal/stored/storedtest"
)

type rule struct {
	Last int `json:"last"`
}

type sample struct {
	Name  string       `json:"name,omitempty"`
	Rules []rule       `json:"rules,omitempty"`
	ByID  map[int]rule `json:"by-id,omitempty"`
}

// roundTrip tries every value of every byte, and that a reader of 0.4 and its rewrite lose nothing.
func roundTrip[T any](t *testing.T, kind stored.Kind, want T) {
	t.Helper()
	file, err := kind.Encode(want)
	var got, gotBy04, rewritten T
	if err := errors.Join(err, kind.Decode("f", file, &got), json.Unmarshal(file, &gotBy04)); err != nil {
		t.Fatal(err)
	}
	of04, err := json.Marshal(gotBy04)
	if err := errors.Join(err, kind.Decode("f", of04, &rewritten)); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual([]T{got, gotBy04, rewritten}, []T{want, want, want}) {
		t.Fatalf("%q is read as %+v, by 0.4 as %+v, and after its rewrite as %+v", file, got, gotBy04, rewritten)
	}
	for at := range file {
		for flipped := 1; flipped < 256; flipped++ {
			damaged := slices.Clone(file)
			damaged[at] ^= byte(flipped)
			err := kind.Decode("f", damaged, &got)
			isOnlyLayout := strings.Contains(" \t\r\n", string(file[at])) && strings.Contains(" \t\r\n", string(damaged[at]))
			if isOnlyLayout && err == nil && reflect.DeepEqual(got, want) {
				continue
			}
			if !stored.IsRefused(err) || !reflect.ValueOf(got).IsZero() {
				t.Fatalf("%q is read as %+v, %v", damaged, got, err)
			}
		}
	}
}

func TestEveryChangedByteIsRefused(t *testing.T) {
	roundTrip(t, stored.Kind{}, sample{Name: "é", Rules: []rule{{3}}})
	roundTrip(t, stored.Kind{IsIndented: true}, &sample{Name: "a"})
	roundTrip(t, stored.Kind{}, sample{})
	roundTrip(t, stored.Kind{}, []rule{{1}})
	roundTrip(t, stored.Kind{}, []rule(nil))
	roundTrip(t, stored.Kind{}, map[string]int{"a": 1})
}

func TestKeys(t *testing.T) {
	for file, complaint := range map[string]string{
		`{"hold":[1]}`:                        `the unknown key "hold"`,
		`{"Name":"a"}`:                        `the unknown key "Name"`,
		`{"rules":[{"last":1,"yearly":5}]}`:   `the unknown key "rules.0.yearly"`,
		`{"by-id":{"1":{"LAST":1}}}`:          `the unknown key "by-id.1.LAST"`,
		`{"name":"a","name":"b"}`:             `twice the key "name"`,
		`{"by-id":{"1":{},"1":{"last":1}}}`:   `twice the key "by-id.1"`,
		`{"name":"a","checksum":"0a1b2c3d"}`:  "its checksum is wrong",
		`{"name":"a"}{"name":"b"}`:            "line 1: invalid character",
		"{\n\"name\":\"a\",\n}":               "line 2: invalid character ','",
		`{"name":5}`:                          `"name" has a value of the wrong type`,
		"null":                                "it is empty",
		`{"name":` + strings.Repeat("[", 1e5): "exceeded max depth",
	} {
		err := stored.Kind{Next: "Do this"}.Decode("f", []byte(file), &sample{})
		if !stored.IsRefused(err) || !strings.Contains(err.Error(), complaint) || !strings.HasSuffix(err.Error(), ". Do this") {
			t.Errorf("%.40s: %v", file, err)
		}
	}
}

func TestFileOfLaterRelease(t *testing.T) {
	file, _ := stored.Kind{}.Encode(sample{Name: "a"})
	if e, ok := errors.AsType[*stored.Error](stored.Kind{}.Decode("f", file, &rule{})); !ok || !e.IsOfLaterRelease {
		t.Errorf("the error is %v", e)
	}
}

func TestEncodings(t *testing.T) {
	for file, complaint := range map[string]string{
		"\ufeff\"é\"\n":                "",
		"\xff\xfe\"\x00\xe9\x00\"\x00": "",
		"\n\"\xe9\"":                   "line 2 is not UTF-8",
		"\"\x00a\x00\"\x00":            "UTF-16",
		"\"é":                          "unexpected EOF",
	} {
		var got string
		err := stored.Kind{}.Decode("f", []byte(file), &got)
		if complaint == "" && (err != nil || got != "é") || complaint != "" && (err == nil || !strings.Contains(err.Error(), complaint)) {
			t.Errorf("%q: %q, %v", file, got, err)
		}
	}
}

func TestFiles(t *testing.T) {
	for kind, perm := range map[stored.Kind]fs.FileMode{{}: 0o644, {IsPrivate: true}: 0o600, {IsPrivate: true, IsVolatile: true}: 0o600} {
		path := filepath.Join(t.TempDir(), "new", "folder", "f")
		read := func() (s sample, err error) { return s, kind.Read(path, &s) }
		if _, err := read(); !errors.Is(err, fs.ErrNotExist) || stored.IsRefused(err) {
			t.Errorf("a missing file gives %v", err)
		}
		if err := kind.Write(path, sample{Name: "a"}); err != nil {
			t.Fatal(err)
		}
		if kind.Write(path, sample{Name: strings.Repeat("a", 1<<20)}) == nil {
			t.Error("a file was written that cannot be read")
		}
		if info, err := os.Stat(path); err != nil || info.Mode() != perm {
			t.Errorf("%+v: %v, %v", kind, info, err)
		}
		storedtest.Damage(t, path, read)
	}
}
