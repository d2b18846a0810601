package restic

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/statefile"
)

// sampleAtHome returns a copy of the sample repository, which is the home of a resource.
func sampleAtHome(t *testing.T) *Repository {
	r := repositoryAt(t, t.TempDir())
	r.Memory = Memory{VarLib: t.TempDir(), Destination: "restic:" + r.Location, Resource: "r0", IsDefault: true, HasNodeKeys: true}
	if err := errors.Join(os.CopyFS(r.Location, os.DirFS("e2e/testdata/0.6")), os.Mkdir(r.Location+"/locks", 0o700)); err != nil {
		t.Fatal(err)
	}
	return r
}

func findingsOf(r *Repository) farcopy.Findings {
	var file farcopy.InventoryFile[farcopy.Findings]
	_ = farcopy.InventoryKind.ReadPart(statefile.Inventory.Path(r.Memory.VarLib, "r0"), &file) // A missing file has no findings.
	return file.Destinations[r.Memory.Destination]
}

func TestRepositoryThatCannotBeOpenedIsAFinding(t *testing.T) {
	r := sampleAtHome(t)
	look := func(r *Repository) string {
		_, _ = r.readCatalog(t.Context()) // The findings have the error.
		return findingsOf(r).OpenError
	}
	keys, _ := filepath.Glob(r.Location + "/keys/*")
	for _, path := range []string{keys[0], r.Location + "/config"} {
		good, _ := os.ReadFile(path)
		for _, bad := range [][]byte{append([]byte("x"), good...), {}, nil} {
			err := os.WriteFile(path, bad, 0o600)
			if bad == nil {
				err = os.Remove(path)
			}
			r.Memory.VarLib = t.TempDir()
			if err != nil || look(r) == "" {
				t.Errorf("%s with %d bytes is no finding (%v)", path, len(bad), err)
			}
		}
		if err := os.WriteFile(path, good, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if found := look(r); found != "" {
		t.Errorf("the finding outlasts the damage: %s", found)
	}
	mistyped, away := *r, *r
	mistyped.Password, mistyped.Memory.HasNodeKeys = "wrong", false
	away.Location, away.Env = "sftp:vault:/repo", []string{"PATH=" + t.TempDir()} // There is no ssh.
	if found := look(&mistyped) + look(&away); found != "" {
		t.Errorf("a mistyped password or a store that is away is a finding: %s", found)
	}
}

func TestIdleRepositoryIsReadBack(t *testing.T) {
	r := sampleAtHome(t)
	c, err := r.readCatalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	c.Maintained, c.newest().Time = time.Time{}, time.Time{}
	if err := r.readBackIfIdle(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	part, snapshots := c.Part, len(c.snapshots)
	if c, err = r.readCatalog(t.Context()); err != nil || c.Part != part || part == 0 || len(c.backups) != 2 || len(c.snapshots) > snapshots {
		t.Fatalf("after a read-back the repository has %+v, %v", c, err)
	}
	const pack = "/data/bf/bf0b2e165148db47a00c48f8341b12e13b54e62b7c6ece3ec4e960179cfbb6ec"
	if err := os.Remove(r.Location + pack); err != nil {
		t.Fatal(err)
	}
	now, longAgo := time.Now(), time.Now().Add(-2*maintenancePeriod)
	for _, times := range [][2]time.Time{{now, longAgo}, {longAgo, now}, {longAgo, longAgo}} {
		c.Maintained, c.newest().Time = times[0], times[1]
		isDue := times[0] == times[1]
		if err := r.readBackIfIdle(t.Context(), c); errors.Is(err, model.ErrDamaged) != isDue || (findingsOf(r).Corruption != "") != isDue {
			t.Errorf("read back at %v, with a state of %v: %v, %+v", times[0], times[1], err, findingsOf(r))
		}
	}
}
