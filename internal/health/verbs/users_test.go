package verbs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/ublk"
)

func TestACopyOfAMountIsNoUser(t *testing.T) {
	proc := t.TempDir()
	for link, to := range map[string]string{"self/ns/mnt": "ours", "1/ns/mnt": "ours", "1/cwd": "/srv/dbx", "2/ns/mnt": "sandbox", "0300/fd/4": "/srv/db/table"} {
		path := filepath.Join(proc, link)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.Symlink(to, path)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(proc+"/0300/comm", []byte("postgres\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	holders := []ublk.Holder{{PID: 1, Comm: "systemd", Mount: "/srv/db"}, {PID: 2, Comm: "logind", Mount: "/srv/db", How: "mounted on /srv/db"}}
	if got, want := describeHolders(proc, holders), "the mount on /srv/db, with postgres (pid 0300)"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	if got, want := describeHolders(proc, holders[1:]), "logind (pid 2, mounted on /srv/db)"; got != want {
		t.Errorf("when only a copy is left: %q, want %q", got, want)
	}
}
