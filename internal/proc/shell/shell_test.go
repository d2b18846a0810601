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
		"PGPASSWORD=hunter2 pg_isready":       "pg_isready SECRET",
		`A='x hunter2 y' B="hunter2 z" probe`: "probe SECRET",
		`A=\"x hunter2 y\" probe`:             "SECRET",
		`A=x\ hunter2 probe`:                  "SECRET",
		"A=$(echo hunter2 ) probe":            "SECRET",
		"A=`echo hunter2 ` probe":             "SECRET",
		"PASSWORD=hunter2":                    "SECRET",
		"probe<<<hunter2":                     "SECRET",
		"probe\nhunter2":                      "SECRET",
	} {
		if got := Public(line); got != want {
			t.Errorf("%q gives %q, want %q", line, got, want)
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
