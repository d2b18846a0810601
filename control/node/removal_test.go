package node

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/ondisk/removed"
	"github.com/urbd/urbd/internal/statefile"
)

func TestRemovalIsStoredWhenTheFolderWorksAgain(t *testing.T) {
	n := loneNode(t)
	r := n.find("r")
	inTheWay := filepath.Dir(r.home.Path(statefile.RemovedBy))
	noError(t, os.MkdirAll(filepath.Dir(inTheWay), 0o755), os.WriteFile(inTheWay, nil, 0o644))
	await := func(what string, isDone func() bool) {
		for end := time.Now().Add(timeout); !isDone(); time.Sleep(10 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatal(what)
			}
		}
	}
	r.changeRemovedBy("", "beta")
	await("the resource does not keep trying", func() bool {
		isFree := r.removal.storing.TryLock()
		if isFree {
			r.removal.storing.Unlock()
		}
		return !isFree
	})
	noError(t, os.Remove(inTheWay))
	await("the removal is not stored", func() bool {
		by, _ := removed.By(r.home)
		return by == "beta"
	})
}
