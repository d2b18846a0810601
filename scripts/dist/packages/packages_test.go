package packages

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/gotool"
)

// TestPackagesAreInstalledAndRemoved installs the packages on a copy of this machine, uses what they bring, and
// removes them: what was there before is there again, and nothing else. The copy is an
// overlay, in namespaces of its own, and goes with its last process.
//
//urbd:long
func TestPackagesAreInstalledAndRemoved(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root, to install packages in a namespace")
	}
	top, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	bin, out := t.TempDir(), t.TempDir()
	if err := gotool.Build(t.Context(), bin, top+"/cmd/urbd", top+"/cmd/urbd-exporter", top+"/cmd/urbdadm", top+"/cmd/urbdsetup", top+"/cmd/urbdmeta"); err != nil {
		t.Fatal(err)
	}
	build := exec.Command("./build", out, runtime.GOARCH)
	// The man pages and notices are tested elsewhere: making them takes a while.
	build.Env = append(os.Environ(), "VERSION=0.4+gabcdef01", "BIN="+bin, "MAKE=make -o build HOST=true")
	if text, err := build.CombinedOutput(); err != nil || !strings.Contains(string(text), "Packing the rpm of urbd-drbd") {
		t.Fatalf("build has failed, or has not told its steps: %v\n%s", err, text)
	}
	for _, format := range []string{"deb", "rpm"} {
		t.Run(format, func(t *testing.T) {
			c := exec.Command(filepath.Join(top, "scripts/dist/packages/testdata/try"), format, out)
			c.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL,
				Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC}
			text, err := c.CombinedOutput()
			if err != nil || !strings.HasSuffix(string(text), "all is as it was\n") {
				t.Errorf("%v\n%s", err, text)
			}
		})
	}
}
