package adm

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/cli/build"
)

// TestVersion: the module's version is told without a daemon, and can be overridden.
func TestVersion(t *testing.T) {
	argv0, _ := fakeTools(t, "")
	for override, want := range map[string]string{
		"":      "DRBD_KERNEL_VERSION_CODE=0x090200\nDRBD_KERNEL_VERSION=9.2.0\n",
		"9.2.8": "DRBD_KERNEL_VERSION_CODE=0x090208\nDRBD_KERNEL_VERSION=9.2.8\n",
		"soon":  "DRBD_KERNEL_VERSION_CODE=0x090200\nDRBD_KERNEL_VERSION=9.2.0\n",
	} {
		t.Setenv("DRBD_DRIVER_VERSION_OVERRIDE", override)
		if out, stderr, code := run(argv0, "--version"); code != 0 || !strings.Contains(out, want) || !strings.Contains(out, "\nURBD_VERSION="+build.Current) {
			t.Errorf("%q: %d\n%s%s", override, code, out, stderr)
		}
	}
}
