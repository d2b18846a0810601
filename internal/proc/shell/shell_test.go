package shell

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestPublic(t *testing.T) {
	for line, want := range map[string]string{
		"":                                    "",
		" /usr/lib/drbd/crm-fence-peer.9.sh ": "/usr/lib/drbd/crm-fence-peer.9.sh",
		"/usr/bin/notify hunter2":             "/usr/bin/notify SECRET",
		"psql postgres://app:hunter2@db/shop": "psql SECRET",
		"PGPASSWORD=hunter2 pg_isready":       "PGPASSWORD=SECRET pg_isready",
		`A='x hunter2 y' B="hunter2 z" probe`: "A=SECRET B=SECRET probe",
		"A=hunter2 probe -p hunter2":          "A=SECRET probe SECRET",
		`A=\"x hunter2 y\" probe`:             "SECRET",
		`A=x\ hunter2 probe`:                  "SECRET",
		"A=$(echo hunter2 ) probe":            "SECRET",
		"A=`echo hunter2 ` probe":             "SECRET",
		"pg_isready -q":                       "pg_isready -q",
		"A=hunter2 probe -q  -v":              "A=SECRET probe -q  -v",
		"probe -q -phunter2":                  "probe SECRET",
		"probe -p x":                          "probe SECRET",
		"PASSWORD=hunter2":                    "SECRET",
		"probe<<<hunter2":                     "SECRET",
		"probe\nhunter2":                      "SECRET",
	} {
		if got := Public(line); got != want {
			t.Errorf("%q gives %q, want %q", line, got, want)
		}
	}
}

func TestHasBlank(t *testing.T) {
	for line, want := range map[string]bool{
		"SECRET": true, "probe SECRET": true, "A=SECRET probe": true, "A=filled probe SECRET": true, "A=SECRET probe filled": true,
		"A=filled probe filled": false, "grep SECRET file": false, "/bin/SECRET": false,
	} {
		if HasBlank(line) != want {
			t.Errorf("%q does not give %v", line, want)
		}
	}
}

func TestCallHidesTheLine(t *testing.T) {
	args, env := Call(`PASSWORD='hunter2 "$x'; cat /proc/$$/cmdline; env; test "$PASSWORD" = 'hunter2 "$x' && exit 7 # end`)
	c := exec.Command(Path, args...)
	c.Env = append(os.Environ(), env...)
	out, _ := c.CombinedOutput()
	if text := string(out); c.ProcessState.ExitCode() != 7 || !strings.Contains(text, Path) || strings.Contains(text, "hunter2") {
		t.Errorf("%v:\n%s", c.ProcessState, text)
	}
}

func TestSeemsSecret(t *testing.T) {
	for line, want := range map[string]bool{
		"fence_ipmilan -a 10.0.0.2 -l admin -p hunter2":               true,
		"ipmitool -U admin -Phunter2 power off":                       true,
		"fence_apc --password='a b'":                                  true,
		"PGPASSWORD=hunter2 psql":                                     true,
		"curl https://ops:hunter2@example.org/page":                   true,
		"curl -H 'Authorization: Bearer abc' example.org":             true,
		"/usr/lib/drbd/notify-split-brain.sh root":                    false,
		"PGPASSWORD=$(cat /root/password) psql":                       false,
		"fence_apc --password-script /root/password":                  false,
		"page --key /root/key":                                        false,
		"mkdir -p /run/page":                                          false,
		"ssh -p 2222 beta poweroff":                                   false,
		"/usr/lib/drbd/snapshot-resync-target-lvm.sh -p 15 -- -c 16k": false,
	} {
		if SeemsSecret(line) != want {
			t.Errorf("%s: want %v", line, want)
		}
	}
}
