package adm

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestExampleConfiguration: with the names of two machines in it, the example is a
// resource that comes up, and there is nothing to remark on.
func TestExampleConfiguration(t *testing.T) {
	text, err := os.ReadFile("../../../../scripts/dist/urbd.conf")
	if err != nil {
		t.Fatal(err)
	}
	conf := filepath.Join(t.TempDir(), "urbd.conf")
	changed := strings.NewReplacer("on alpha ", "on north ", "on beta ", "on south ").Replace(string(text))
	if err := os.WriteFile(conf, []byte(changed), 0o644); err != nil {
		t.Fatal(err)
	}
	t.Setenv("__DRBD_NODE__", "south")
	out, stderr, code := ours("-c", conf, "-d", "up", "all")
	for _, want := range []string{"new-resource demo 1 --auto-promote=no\n", "attach 1 /dev/vg0/demo /dev/vg0/demo internal\n", "ipv4:10.77.0.2:7789 ipv4:10.77.0.1:7789\n", "connect demo 0\n"} {
		if !strings.Contains(out, want) {
			t.Errorf("up does not run %s", want)
		}
	}
	if remarks := strings.TrimSpace(stderr[strings.Index(stderr, "<<")+2:]); code != 0 || remarks != "" || t.Failed() {
		t.Errorf("exit code %d\n%s%s", code, out, remarks)
	}
}
