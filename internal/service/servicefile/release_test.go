package servicefile

import (
	"net/netip"
	"os"
	"reflect"
	"syscall"
	"testing"
)

// The programs of 0.4 have written the files in testdata/0.4, after "urbdadm service demo --mount /srv/db:noatime
// --address 10.77.0.100/24 --unit app --on-diskless --stop-timeout 120 --reboot-if-stuck".
func TestStoredBy04(t *testing.T) {
	defer func(dir, runDir string) { Dir, RunDir = dir, runDir }(Dir, RunDir)
	Dir, RunDir = "testdata/0.4/etc", "testdata/0.4/run"
	want := &Service{Mode: Run, Mounts: []Mount{{Dir: "/srv/db", Options: "noatime"}}, Units: []string{"app.service"},
		Addresses: []Address{{Prefix: netip.MustParsePrefix("10.77.0.100/24")}}, OnDiskless: true, StopSeconds: 120, RebootIfStuck: true}
	if s, err := Read("demo"); err != nil || !reflect.DeepEqual(s, want) {
		t.Errorf("the service is read as %+v, %v", s, err)
	}
	if s := ReadStatus("demo"); s == nil || s.Mode != Run || s.Phase != Running || s.At == 0 {
		t.Errorf("the status is read as %+v", s)
	}
}

// Release 0.5 marks the mode of a service that has a check.
func TestMarkedModeOf05(t *testing.T) {
	Dir = t.TempDir()
	want := example()
	want.CheckCommand = "pg_isready"
	for _, mode := range []Mode{want.Mode, want.Mode + "-with-check"} {
		if err := Write("db", want.InMode(mode)); err != nil {
			t.Fatal(err)
		}
		if s, err := Read("db"); err != nil || !s.Equal(want) {
			t.Errorf("with the mode %s the service is read as %+v, %v", mode, s, err)
		}
	}
}

// Release 0.5 has let everybody read the check.
func TestFileIsPrivate(t *testing.T) {
	Dir = t.TempDir() + "/urbd.d"
	expectMode := func(path string, want os.FileMode, failed error) {
		t.Helper()
		if info, err := os.Stat(path); failed != nil || err != nil || info.Mode().Perm() != want {
			t.Fatalf("%s is %+v: %v, %v", path, info, failed, err)
		}
	}
	defer syscall.Umask(syscall.Umask(0o022))
	expectMode(Path("db"), 0o600, Write("db", example()))
	expectMode(Dir, 0o755, os.Chmod(Path("db"), 0o644))
	expectMode(Path("db"), 0o600, MakePrivate("db"))
	expectMode(Path("db"), 0o644, os.Chmod(Path("db"), 0o644))
	expectMode(Path("db"), 0o600, Write("db", example()))
}
