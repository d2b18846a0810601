package restic

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/backup/model"
)

func TestSnapshotReadsTheRepositoryBack(t *testing.T) {
	r := repositoryAt(t, t.TempDir())
	const pack = "/data/bf/bf0b2e165148db47a00c48f8341b12e13b54e62b7c6ece3ec4e960179cfbb6ec"
	if err := errors.Join(os.CopyFS(r.Location, os.DirFS("e2e/testdata/0.6")), os.Mkdir(r.Location+"/locks", 0o700), os.Remove(r.Location+pack)); err != nil {
		t.Fatal(err)
	}
	w, err := r.OpenWriter(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	for i := range w.catalog.notes { // That spares their copies.
		w.catalog.notes[i].of.Host = hostPrefix
	}
	w.request.IsUrgent, w.catalog.Maintained = true, time.Now().Add(-maintenancePeriod)
	if _, err := w.Prune(t.Context(), nil); !errors.Is(err, model.ErrDamaged) || !strings.Contains(err.Error(), RepairCommand) {
		t.Errorf("a missing pack gives %v", err)
	}
}

func TestWhichChecksConcernOnlySnapshotFiles(t *testing.T) {
	const (
		old   = "error: load <snapshot/23542d7511>: invalid data returned\n"
		newer = "error: failed to load snapshot 23542d75: LoadRaw(<snapshot/23542d7511>): invalid data returned\nThe repository is damaged and must be repaired.\n"
		tree  = "error for tree 1b4224c0:\n  id 1b4224c0 not found in repository\n"
		end   = "Fatal: repository contains errors\n"
	)
	for words, want := range map[string]bool{old + end: true, newer + end: true, old + tree + end: false, end: false, strings.Repeat(old, keptBytes/len(old)+1): false} {
		if isOnlyOfSnapshotFiles(words) != want {
			t.Errorf("%.200q is not taken for %v", words, want)
		}
	}
}
