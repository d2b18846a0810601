package scrub

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/statefile"
)

func TestManager_StoresItsRecordWhenTheFolderWorksAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, mib, mib)
		synctest.Wait()
		path := c.homes[1].Path(statefile.ScrubRecord)
		must := func(err error) {
			if err != nil {
				t.Fatal(err)
			}
		}
		must(os.RemoveAll(filepath.Dir(path)))
		must(os.WriteFile(filepath.Dir(path), nil, 0o644))
		c.begin(0, control.ScrubOptions{})
		c.await(1, slotLatest, control.ScrubFinished)
		synctest.Wait()

		must(os.Remove(filepath.Dir(path)))
		time.Sleep(time.Minute)
		synctest.Wait()
		c.shutDown(0)
		c.shutDown(2)
		c.shutDown(1)
		c.boot(1)
		synctest.Wait()
		if all := c.managers[1].Scrubs(); all.Complete == nil {
			t.Errorf("after a reboot the node knows %+v", all)
		}
	})
}
