package stored_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/stored"
)

// sortKeys writes JSON as "jq -S" does, which also spells out the characters that urbd escapes.
func sortKeys(file string) string {
	var value any
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	if err := errors.Join(json.Unmarshal([]byte(file), &value), encoder.Encode(value)); err != nil {
		panic(err)
	}
	return out.String()
}

func indent(file string) string {
	var out bytes.Buffer
	if err := json.Indent(&out, []byte(file), "", "\t"); err != nil {
		panic(err)
	}
	return strings.TrimSpace(out.String()) + "\n"
}

var layouts = map[string]func(string) string{
	"indented anew":    indent,
	"sorted":           sortKeys,
	"unescaped":        func(file string) string { return strings.ReplaceAll(indent(file), `\u0026`, "&") },
	"ASCII":            func(file string) string { return strings.ReplaceAll(file, "é", `\u00e9`) },
	"CRLF":             func(file string) string { return strings.ReplaceAll(file, "\n", "\r\n") },
	"no final newline": func(file string) string { return strings.TrimSuffix(file, "\n") },
	"empty lines":      func(file string) string { return "\n" + file + "\n" },
}

func TestAnotherLayoutKeepsTheChecksum(t *testing.T) {
	want := sample{Name: "a&é", Rules: []rule{{3}}, ByID: map[int]rule{2: {5}, 10: {6}}}
	for _, kind := range []stored.Kind{{}, {IsIndented: true}} {
		for name, layOut := range layouts {
			written, _ := kind.Encode(want)
			file, got := layOut(string(written)), sample{}
			if err := kind.Decode("f", []byte(file), &got); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s: %q is read as %+v, %v", name, file, got, err)
			}
			edited := regexp.MustCompile(`("last": ?)3`).ReplaceAllString(file, "${1}4")
			if err := kind.Decode("f", []byte(edited), &got); !stored.IsRefused(err) || !strings.Contains(err.Error(), "checksum is wrong") {
				t.Errorf("%s: the edited %q gives %v", name, edited, err)
			}

			written, _ = kind.Encode(want.Rules)
			var list []rule
			if err := kind.Decode("f", []byte(layOut(string(written))), &list); err != nil || !reflect.DeepEqual(list, want.Rules) {
				t.Errorf("%s: the list is read as %+v, %v", name, list, err)
			}
		}
	}
}

// The struct of a reader may have fewer or more fields than that of the writer.
func TestAnotherLayoutOfAnotherRelease(t *testing.T) {
	kind, path := stored.Kind{IsIndented: true}, t.TempDir()+"/f"
	written, _ := kind.Encode(sample{Name: "a&b"})
	file := []byte(layouts["unescaped"](string(written)))
	var later struct {
		Name string `json:"name"`
		More int    `json:"more"`
	}
	if err := errors.Join(kind.Decode("f", file, &later), os.WriteFile(path, file, 0o600), kind.ReadPart(path, &rule{})); err != nil || later.Name != "a&b" {
		t.Errorf("%+v, %v", later, err)
	}
	if e, ok := errors.AsType[*stored.Error](kind.Decode("f", file, &rule{})); !ok || !e.IsOfLaterRelease {
		t.Errorf("the error is %v", e)
	}
}
