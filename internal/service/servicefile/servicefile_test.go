package servicefile

import (
	"encoding/json"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

func example() *Service {
	return &Service{Mode: Run, Mounts: []Mount{{Dir: "/srv/a b%n$x"}}, Units: []string{"postgresql@15-main.service"},
		Addresses: []Address{{Prefix: netip.MustParsePrefix("192.0.2.10/24")}}}
}

func TestFileIsReadAsEditorsSaveIt(t *testing.T) {
	Dir = t.TempDir()
	if s, err := Read("db"); s != nil || err != nil || Exists("db") {
		t.Fatalf("without a file: %v, %v", s, err)
	}
	if err := Write("db", example()); err != nil || !Exists("db") || !slices.Equal(Resources(), []string{"db"}) {
		t.Fatalf("%v, %v", Resources(), err)
	}
	withoutChecksum, _ := json.MarshalIndent(example(), "", "  ")
	clean := string(withoutChecksum)
	for text, complaint := range map[string]string{
		clean: "", "\uFEFF" + strings.ReplaceAll(clean, "\n", "\r\n"): "",
		"\xfe\xff\x00" + strings.Join(strings.Split(clean, ""), "\x00"): "", "{\x00}\x00": "UTF-16",
		strings.Replace(clean, "/", "/\xe9", 1): "Latin-1", clean[:20]: "db.service.json", `{"mode":"run"}`: "empty",
		strings.Replace(clean, "mounts", "mountr", 1): `unknown key "mountr"`,
	} {
		if err := os.WriteFile(Path("db"), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		s, err := Read("db")
		if complaint == "" && !s.Equal(example()) || complaint != "" && (err == nil || !strings.Contains(err.Error(), complaint)) {
			t.Errorf("%q: %+v, %v", text, s, err)
		}
	}
}

func TestCheck(t *testing.T) {
	for i, spoil := range []func(*Service){
		func(s *Service) { s.Mode = "" },
		func(s *Service) { s.Mounts[0].Dir = "srv" },
		func(s *Service) { s.Mounts[0].Dir = "/srv\n[Unit]" },
		func(s *Service) { s.Mounts[0].Dir = `/srv\` },
		func(s *Service) { s.Mounts[0].Dir = "/var" },
		func(s *Service) { s.Mounts[0].Options = "ro\nWhat=x" },
		func(s *Service) { s.Mounts = append(s.Mounts, Mount{Dir: "/other"}) },
		func(s *Service) { s.Units[0] = "../x.service" },
		func(s *Service) { s.Units[0] = "--all.service" },
		func(s *Service) { s.Units[0] = "a*.service" },
		func(s *Service) { s.Units[0] = "template@.service" },
		func(s *Service) { s.Units[0] = "urbd@db.service" },
		func(s *Service) { s.Addresses[0].Prefix = netip.MustParsePrefix("127.0.0.2/8") },
		func(s *Service) { s.Addresses[0].Interface = "a b" },
		func(s *Service) { s.Units = make([]string, MaxParts+1) },
	} {
		s := example()
		spoil(s)
		if s.Check() == nil {
			t.Errorf("case %d is accepted: %+v", i, s)
		}
	}
}

func TestMoveEndsByItself(t *testing.T) {
	RunDir = t.TempDir()
	for _, left := range []time.Duration{time.Hour, -time.Millisecond} {
		if err := WriteMove("db", &Move{Until: Now() + left}); err != nil || (ReadMove("db") != nil) != (left > 0) {
			t.Errorf("with %v left: %v, %v", left, ReadMove("db"), err)
		}
	}
}
