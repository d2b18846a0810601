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

func TestAdviceForAKeyThatFails(t *testing.T) {
	t.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin:/sbin")
	for _, c := range []struct{ right, given, want string }{
		{"key", "key\n", "truncate -s 3 "},
		{"key", "key\r\n", "truncate -s 3 "},
		{"key\n", "key", "echo >>"},
		{"key", "other\n", "Copy the right key"},
		{"", "key", "luksFormat"},
	} {
		dir := t.TempDir()
		disk, right, given := filepath.Join(dir, "disk"), filepath.Join(dir, "right"), filepath.Join(dir, "given")
		err := errors.Join(os.WriteFile(disk, make([]byte, 4<<20), 0o600), os.WriteFile(right, []byte(c.right), 0o600), os.WriteFile(given, []byte(c.given), 0o600))
		if err == nil && c.right != "" {
			err = program.Run(t.Context(), cryptsetup, "luksFormat", "-q", "--type", "luks1", "--pbkdf-force-iterations", "1000", disk, right)
		}
		if err != nil {
			t.Fatal(err)
		}
		d := &control.Device{Disk: &control.DiskConf{}}
		d.Disk.BackingDev, d.Info.DiskState = disk, genl.UpToDate
		var f Fitness
		f.checkKey(t.Context(), "db", servicefile.Mount{KeyFile: given}, d)
		if got := strings.Join(f.Refusals, "; "); !strings.Contains(got, c.want) || c.right != "" && strings.Contains(got, "luksFormat") {
			t.Errorf("%q in place of %q: %s", c.given, c.right, got)
		}
	}
}
