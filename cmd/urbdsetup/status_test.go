package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/cli/terminal/terminaltest"
)

// A warning about TLS is for people and for JSON. Programs that read the text see no new line.
func TestStatusOfCertificate(t *testing.T) {
	r := sample()
	r.Connections[0].Stats.CertificateExpires, r.Connections[0].Stats.TLSWarning = 1800000000, "soon"
	serve(t, r)
	if text := ok(t, "status", "--verbose", "--statistics"); strings.Contains(text, "soon") {
		t.Errorf("into a pipe:\n%s", text)
	}
	if text := ok(t, "status", "--json"); !strings.Contains(text, `"certificate-expires": "2027-01-15T08:00:00Z",`) || !strings.Contains(text, `"tls-warning": "soon",`) {
		t.Errorf("JSON:\n%s", text)
	}
	person, program := terminaltest.New(t)
	shown := terminaltest.Read(person, "soon", func() {})
	code := (&tool{name: "urbdsetup", in: program, out: program, err: program}).main([]string{"status"})
	fmt.Fprint(program, terminaltest.End)
	if text := <-shown; code != 0 || !strings.Contains(text, "warning: soon") {
		t.Errorf("on a terminal: %d, %q", code, text)
	}
}

// JSON stays JSON, whatever bytes a daemon has accepted.
func TestJSONOfAnyBytes(t *testing.T) {
	r := sample()
	r.Connections[0].Net.Name, r.Connections[0].Stats.Why = "m\xfcnchen", "two\nlines"
	r.Devices[0].Disk.BackingDev = "/dev/\xfc"
	serve(t, r)
	for _, verb := range []string{"status", "show"} {
		if text := ok(t, verb, "--json"); !utf8.ValidString(text) || !json.Valid([]byte(text)) {
			t.Errorf("%s:\n%s", verb, text)
		}
	}
}

func TestStatusOfRefusedWrites(t *testing.T) {
	r := sample()
	r.Devices[0].Stats.RefusedWrites = 2
	serve(t, r)
	if text := ok(t, "status", "--json"); !strings.Contains(text, `"refused-writes": 2,`) {
		t.Error(text)
	}
}

// On a terminal, only a disk that is missed is red.
func TestStatusOfTieBreaker(t *testing.T) {
	for _, c := range []struct {
		quorum     int32
		isIntended bool
		want       string
	}{
		{genl.QuorumMajority, true, "peer-disk:Diskless (tie-breaker)"},
		{genl.QuorumOff, true, "peer-disk:Diskless (client)"},
		{genl.QuorumMajority, false, "peer-disk:\x1b[31mDiskless"},
	} {
		t.Run(c.want, func(t *testing.T) {
			r := sample()
			r.Opts.Quorum = c.quorum
			r.Connections[0].PeerDevices[0].Info = genl.PeerDeviceInfo{ReplState: genl.Established, DiskState: genl.Diskless, PeerIntentionalDiskless: c.isIntended}
			serve(t, r)
			person, program := terminaltest.New(t)
			shown := terminaltest.Read(person, "peer-disk", func() {})
			code := (&tool{name: "urbdsetup", in: program, out: program, err: program}).main([]string{"status"})
			fmt.Fprint(program, terminaltest.End)
			if text := <-shown; code != 0 || !strings.Contains(text, c.want) {
				t.Errorf("on a terminal: %d, %q", code, text)
			}
			if text := ok(t, "status"); strings.Contains(text, "(") {
				t.Errorf("into a pipe:\n%s", text)
			}
		})
	}
}
