package notifyfile

import (
	"os"
	"reflect"
	"strings"
	"testing"
)

func TestOptions(t *testing.T) {
	for _, to := range []string{"", "-oQ/tmp", "|program", "/etc/file", ":include:list", "a@b\nBcc: c@d", "a b", "a@b,c@d", "Ann <a@b>"} {
		if _, err := (Options{"mail": {to}}).Settings(nil); err == nil {
			t.Errorf("%q is taken for an address", to)
		}
	}
	for _, c := range [][2]string{{"-", ""}, {"-", "ftp://host/TOKEN"}, {"-", "host/TOKEN"}, {"-", "http://host/%zzTOKEN"}, {"-", "http://host/a TOKEN"},
		{"-", "http://host/" + strings.Repeat("TOKEN", 2000)}, {"https://host/TOKEN", ""}, {"host/TOKEN", ""}} {
		if _, err := (Options{"url-file": c[:1]}).Settings(strings.NewReader(c[1])); err == nil || strings.Contains(err.Error(), "TOKEN") {
			t.Errorf("%.40q: %v", c, err)
		}
	}
	for _, programs := range [][]string{{"page"}, {""}, {"/a\nb"}, {"/a", "/b"}} {
		if _, err := (Options{"program": programs}).Settings(nil); err == nil {
			t.Errorf("%q is taken for a program", programs)
		}
	}
}

func TestOnlyTheOwnerReadsTheSettings(t *testing.T) {
	s, err := Options{"mail": {"root", "a+b@example.org"}, "url-file": {"-"}, "program": {"/bin/page"}}.Settings(strings.NewReader("\ufeffhttps://u:p@example.org/a?b=c\r\n"))
	path := t.TempDir() + "/urbd.d/notify.json"
	if err != nil || s.URL != "https://u:p@example.org/a?b=c" || Write(path, s) != nil {
		t.Fatalf("%+v: %v", s, err)
	}
	again, err := Read(path)
	if info, _ := os.Stat(path); err != nil || !reflect.DeepEqual(s, again) || info.Mode().Perm() != 0o600 {
		t.Errorf("%+v with the mode %v: %v", again, info.Mode(), err)
	}
}

func TestADamagedFileIsNotQuoted(t *testing.T) {
	path := t.TempDir() + "/notify.json"
	for _, text := range []string{`{"https://host/TOKEN": ""}`, `{"program": "https://host/TOKEN"}`, `https://host/TOKEN`} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Read(path); err == nil || strings.Contains(err.Error(), "TOKEN") {
			t.Errorf("%s: %v", text, err)
		}
	}
}
