package adm

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// adjustFrom returns what adjust would do with the sample, after a change of the file and one of what the daemon shows.
func adjustFrom(t *testing.T, inFile, inShow func(string) string) string {
	t.Setenv("__DRBD_NODE__", "alpha")
	changed := func(name string, change func(string) string) string {
		base, err := os.ReadFile(filepath.Join("testdata", name))
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(file, []byte(change(string(base))), 0o644); err != nil {
			t.Fatal(err)
		}
		return file
	}
	t.Setenv("FAKE_DRBDSETUP_SHOW", changed("adjust.show", inShow))
	got, stderr, code := ours("-c", changed("adjust.conf", inFile), "-d", "adjust", "r0")
	if code != 0 {
		t.Fatalf("exit code %d: %s", code, stderr)
	}
	return got
}

func TestAdjustUnsetsQuorum(t *testing.T) {
	for _, file := range []string{"", "quorum off;"} {
		for _, runs := range []string{"", "quorum off;"} {
			got := adjustFrom(t, replace("quorum majority;", file), replace("quorum          \tmajority;", runs))
			changes := file != runs
			if strings.Contains(got, "resource-options") != changes || strings.Contains(got, "--quorum=off") != (changes && file != "") {
				t.Errorf("from %q to %q adjust wants to do\n%s", runs, file, got)
			}
		}
	}
}

// A connection is made anew where 'tls no' comes or goes, unless the daemon cannot tell that from no option.
func TestAdjustUnsetsTLS(t *testing.T) {
	for _, c := range []struct {
		file, runs  string
		disconnects bool
	}{
		{"tls no;", "", true},
		{"", "tls no;", true},
		{"tls no;", "tls no;", false},
		{"tls no;", "_unknown require-encryption;", false},
		{"require-encryption yes;", "", false},
	} {
		got := adjustFrom(t, replace("net {", "net { "+c.file), replace("net {", "net { "+c.runs))
		if strings.Contains(got, " disconnect ") != c.disconnects {
			t.Errorf("from %q to %q adjust wants to do\n%s", c.runs, c.file, got)
		}
	}
}
