package verbs

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/verb"
)

func configOfAlpha(t *testing.T, text string) verb.Config {
	t.Helper()
	file := filepath.Join(t.TempDir(), "conf")
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	tree, err := config.Load(config.Disk{}, file, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	all, err := tree.Resolve()
	if err != nil {
		t.Fatal(err)
	}
	return verb.Config{Resources: all, Node: "alpha", IsLocal: func(config.Address) bool { return false }}
}

func TestStackedResourceIsMissedOnThePrimaryBelowIt(t *testing.T) {
	j := evaluation{conf: configOfAlpha(t, `
resource r0 { device minor 1; disk /dev/x; meta-disk internal;
	on alpha { node-id 0; address 192.0.2.1:1; } on beta { node-id 1; address 192.0.2.2:1; } }
resource upper { device minor 2;
	stacked-on-top-of r0 { node-id 0; address 192.0.2.3:2; }
	on gamma { node-id 1; disk /dev/x; meta-disk internal; address 192.0.2.4:2; } }`)}
	lower := []control.Resource{{Name: "r0"}}
	if reports := j.notUp(nil, lower); len(reports) != 0 {
		t.Errorf("on a Secondary: %+v", reports)
	}
	lower[0].Info.Role = genl.RolePrimary
	for _, names := range [][]string{nil, {"upper"}} {
		if said := fmt.Sprint(j.notUp(names, lower)); !strings.Contains(said, "is stacked on r0, and is down") || !strings.Contains(said, "--stacked up upper") {
			t.Errorf("asked for %q: %s", names, said)
		}
	}
}

func TestDoctorNamesTheMissingInterface(t *testing.T) {
	conf := configOfAlpha(t, `resource r0 { device minor 1; disk /dev/x; meta-disk internal;
	on alpha { node-id 0; address [fe80::1]:1; } on beta { node-id 1; address [fe80::2]:1; } }`)
	if found := portFindings(conf.All(), nil); len(found) == 0 || !strings.Contains(found[0].Problem, "%INTERFACE") {
		t.Errorf("doctor says %+v", found)
	}
	if said := fmt.Sprint(conf.Warnings); !strings.Contains(said, "[fe80::1%eth1]:1") {
		t.Errorf("up says %s", said)
	}
}
