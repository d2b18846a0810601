package backup

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/urbd/urbd/internal/backup/hangtest"
)

func TestLocalFolderThatHangsIsGivenUp(t *testing.T) {
	defer func(usual time.Duration) { folderTimeout = usual }(folderTimeout)
	folderTimeout = 100 * time.Millisecond
	p := Destination{Path: hangtest.Folder(t)}
	_, opening := p.Open(t.Context(), "", nil)
	_, listing := p.List(t.Context(), nil)
	_, holding := p.Pin(t.Context(), "1", "restore", nil)
	for _, err := range []error{opening, listing, holding} {
		if err == nil || !strings.Contains(err.Error(), "has not answered") {
			t.Errorf("it ends with %v", err)
		}
	}
}

func TestStalledCallDoesNotCallBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, taken := &watchdog{}, 0
		err := w.run(func(c *watchedCall) error {
			take := guarded(c, func(int) error {
				taken++
				return w.run(func(*watchedCall) error { return nil }) // A callback may use the folder.
			})
			for _, wait := range []time.Duration{folderTimeout / 2, folderTimeout / 2, folderTimeout / 2, 2 * folderTimeout} {
				time.Sleep(wait)
				_ = take(0)
			}
			return nil
		})
		time.Sleep(2 * folderTimeout)
		if err == nil || !w.hasStalled.Load() || taken != 3 {
			t.Errorf("after %d callbacks it ends with %v", taken, err)
		}
	})
}

// health asks this at each call.
func TestWhenALocalRepositoryIsListedAgain(t *testing.T) {
	if (Destination{Restic: hangtest.Folder(t)}).hasChangedSince(time.Now()) {
		t.Error("a repository that hangs is listed")
	}
	p := Destination{Restic: t.TempDir()}
	if err := os.CopyFS(p.Restic, os.DirFS("restic/e2e/testdata/0.6")); err != nil {
		t.Fatal(err)
	}
	listedAt := time.Now().Add(time.Minute)
	keys, _ := os.ReadDir(p.Restic + "/keys")
	for _, name := range []string{".", "snapshots", "config", "keys", "keys/" + keys[0].Name()} {
		isListedBefore := p.hasChangedSince(listedAt)
		if err := os.Chtimes(p.Restic+"/"+name, listedAt, listedAt); err != nil || isListedBefore || !p.hasChangedSince(listedAt) {
			t.Errorf("a change of %s is not told from none (%v)", name, err)
		}
		listedAt = listedAt.Add(time.Minute)
	}
}
