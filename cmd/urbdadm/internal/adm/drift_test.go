package adm

import (
	"os"
	"path/filepath"
	"testing"
)

func TestUnitThatIsStartedButNotEnabled(t *testing.T) {
	root := t.TempDir()
	for _, step := range []struct {
		link string
		want bool
	}{
		{"run/systemd/units/invocation:urbd@r1.service", false},
		{"run/systemd/units/invocation:urbd@r0.service", true},
		{"etc/systemd/system/multi-user.target.wants/urbd@r0.service", false},
	} {
		path := filepath.Join(root, step.link)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink("nowhere", path); err != nil {
			t.Fatal(err)
		}
		if got := isStartedButNotEnabled(root, "urbd@r0.service"); got != step.want {
			t.Errorf("with %s: %v", step.link, got)
		}
	}
}
