package scenario

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// repo is the top of the tree, seen from this package's folder.
const repo = "../../../.."

// standIn plays urbd: it is ready at once, and dies of a signal.
const standIn = `#!/bin/bash
systemd-notify --ready --pid=$$
while :; do sleep 1000; done
`

// The unit files under a real systemd, with stand-ins for the programs: ordering,
// readiness, restart, and what stopping does.
func TestUnits_Lifecycle(t *testing.T) {
	l := lab.New(t, lab.Options{Nodes: []string{"alice"}, Disks: -1})
	journal := filepath.Join(l.Logs(), "calls")
	writeProgram(t, filepath.Join(l.Logs(), "urbd"), standIn)
	writeProgram(t, filepath.Join(l.Logs(), "urbdadm"), fmt.Sprintf("#!/bin/bash\necho \"$@\" >>%s\n", journal))
	m := startManager(t, l.Nodes()[0], l.Logs())

	m.ctl("start", "urbd@r0-data.service")
	m.ctl("is-active", "urbd.service", "urbd@r0-data.service")
	wantCalls(t, journal, "up r0-data")
	m.ctl("reload", "urbd@r0-data.service")
	wantCalls(t, journal, "up r0-data", "adjust r0-data")

	if got := m.daemon("LimitMEMLOCK,OOMScoreAdjust"); got != "infinity\n-1000" {
		t.Errorf("limits: %s", got)
	}
	first := m.daemon("MainPID")
	// The daemon alone: what it had started (here a sleep) must not stop the next one.
	m.ctl("kill", "--kill-whom=main", "--signal=KILL", "urbd.service")
	lab.Eventually(t, 30*time.Second, "a new daemon", func() error {
		if now := m.daemon("MainPID,ActiveState"); !strings.HasSuffix(now, "\nactive") || strings.HasPrefix(now, first+"\n") {
			return fmt.Errorf("%q after process %s", now, first)
		}
		return nil
	})
	m.ctl("is-active", "urbd@r0-data.service")
	wantCalls(t, journal, "up r0-data", "adjust r0-data")

	m.ctl("restart", "urbd.service")
	m.ctl("is-active", "urbd@r0-data.service")
	m.ctl("stop", "urbd@r0-data.service", "urbd.service")
	wantCalls(t, journal, "up r0-data", "adjust r0-data", "down r0-data")
}

func wantCalls(t *testing.T, journal string, want ...string) {
	t.Helper()
	if got := readFile(t, journal); got != strings.Join(want, "\n")+"\n" {
		t.Fatalf("urbdadm was called with\n%swant\n%s", got, strings.Join(want, "\n"))
	}
}

// The udev rule under a real udevd, on ram disks: they get events as ublk's do. Names that
// another configuration had make way.
func TestUnits_UdevRule(t *testing.T) {
	rule := readFile(t, filepath.Join(repo, "scripts/dist/65-urbd.rules"))
	if err := os.MkdirAll("/run/udev/rules.d", 0o755); err != nil {
		t.Fatal(err)
	}
	writeFile(t, "/run/udev/rules.d/65-urbd.rules", strings.NewReplacer("ublkb", "ram", "/usr/sbin/", os.Getenv("URBD_BIN")+"/").Replace(rule))
	writeFile(t, "/run/urbd/dev/ram0", "DRBD_MINOR=7\nDRBD_RESOURCE=r0\nDRBD_VOLUME=0\n")
	writeFile(t, "/run/urbd/dev/ram1", "DRBD_MINOR=8\n")
	writeFile(t, "/run/urbd/dev/ram2", "DRBD_MINOR=9\nDRBD_RESOURCE=unknown\nDRBD_VOLUME=0\n")
	l := lab.New(t, lab.Options{Kind: lab.RAM, Nodes: []string{"alice"}, Disks: 4})
	udevd := l.StartRoot("udevd", "/lib/systemd/systemd-udevd")
	lab.Eventually(t, 30*time.Second, "udevd", func() error { return l.TryRoot("udevadm", "control", "--ping") })
	others := map[string]string{"drbd7": "ram0", "drbd8": "ram1", "drbd9": "ram2", "drbd/by-disk/vg/lv": "ram0", "drbd/by-res/unknown/0": "ram2"}
	for _, x := range []struct{ action, volume, name string }{
		{"add", "%s", "drbd/by-res/r0"},
		{"change", "volume 0 { %s }", "drbd/by-res/r0/0"},
		{"change", "%s", "drbd/by-res/r0"},
	} {
		volume := fmt.Sprintf(x.volume, "device minor 7; disk /dev/vg/lv; meta-disk internal;")
		writeFile(t, "/etc/urbd.conf", fmt.Sprintf("resource r0 { on guest { node-id 0; address 127.0.0.1:7000; %s }\n"+
			"on other { node-id 1; address 127.0.0.1:7001; %[1]s } }\n", volume))
		if err := l.TryRoot("udevadm", "trigger", "--settle", "--action="+x.action, "/sys/block/ram0", "/sys/block/ram1", "/sys/block/ram2", "/sys/block/ram3"); err != nil {
			t.Fatal(err)
		}
		want := maps.Clone(others)
		want[x.name] = "ram0"
		if got := drbdLinks(t); !maps.Equal(got, want) {
			t.Errorf("%s, %s: links %v, want %v", x.action, volume, got, want)
		}
	}
	if err := l.TryRoot("udevadm", "trigger", "--settle", "--action=remove", "/sys/block/ram0"); err != nil {
		t.Fatal(err)
	}
	if got := drbdLinks(t); len(got) != 3 {
		t.Errorf("links that outlive their device: %v", got)
	}
	udevd.Kill()
}

// drbdLinks are the links of DRBD's names, without /dev/, and where they lead.
func drbdLinks(t *testing.T) map[string]string {
	t.Helper()
	links := map[string]string{}
	err := filepath.WalkDir("/dev", func(name string, d fs.DirEntry, err error) error {
		if err == nil && d.Type() == fs.ModeSymlink && strings.HasPrefix(name, "/dev/drbd") {
			to, _ := filepath.EvalSymlinks(name)
			links[strings.TrimPrefix(name, "/dev/")] = filepath.Base(to)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return links
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func writeFile(t *testing.T, name, text string) {
	t.Helper()
	err := os.MkdirAll(filepath.Dir(name), 0o755)
	if err == nil {
		err = os.WriteFile(name, []byte(text), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func writeProgram(t *testing.T, name, text string) {
	t.Helper()
	writeFile(t, name, text)
	if err := os.Chmod(name, 0o755); err != nil {
		t.Fatal(err)
	}
}
