package promoter

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/proc/program"
	"github.com/urbd/urbd/internal/service/servicefile"
)

// An administrator changes the key on the Primary, and forgets to copy the new one to this node.
func TestKeyIsTriedAgainWhenTheHeaderChanges(t *testing.T) {
	t.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin:/sbin")
	dir := t.TempDir()
	disk, oldKey, newKey := filepath.Join(dir, "disk"), filepath.Join(dir, "old"), filepath.Join(dir, "new")
	err := errors.Join(os.WriteFile(disk, make([]byte, 4<<20), 0o600), os.WriteFile(oldKey, []byte("old"), 0o600), os.WriteFile(newKey, []byte("new"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	d := &control.Device{Disk: &control.DiskConf{}}
	d.Disk.BackingDev, d.Info.DiskState = disk, genl.UpToDate
	refusalsAfter := func(args ...string) string {
		t.Helper()
		if err := program.Run(t.Context(), cryptsetup, append(args, "-q", "--pbkdf-force-iterations", "1000")...); err != nil {
			t.Fatal(err)
		}
		var f Fitness
		f.checkKey(t.Context(), "db", servicefile.Mount{KeyFile: oldKey}, d)
		return strings.Join(f.Refusals, "; ")
	}
	if got := refusalsAfter("luksFormat", "--type", "luks1", disk, oldKey); got != "" {
		t.Fatalf("the right key: %s", got)
	}
	if got := refusalsAfter("luksChangeKey", "--key-file", oldKey, disk, newKey); !strings.Contains(got, "does not open LUKS") {
		t.Errorf("a key that the volume has lost: %q", got)
	}
}
