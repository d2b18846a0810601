package adm

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/ondisk/lasthandlers"
	"github.com/urbd/urbd/internal/ondisk/nohandler"
	"github.com/urbd/urbd/internal/statefile"
)

// A handler that still runs when its resource is destroyed, or has been taken down, leaves no note behind.
func TestHandlerOfDestroyedResource(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	argv0, _ := fakeTools(t, "")
	for _, c := range []struct {
		handler                 string
		isDestroyed, leavesNote bool
	}{{"after-resync-target", false, true}, {"after-resync-target", true, false}, {"disconnected", false, false}} {
		ownRunDir(t)
		pipe := filepath.Join(t.TempDir(), "conf")
		if err := errors.Join(syscall.Mkfifo(pipe, 0o600), os.Symlink(pipe, linkOf("r1"))); err != nil {
			t.Fatal(err)
		}
		written := make(chan error)
		go func() {
			f, err := os.OpenFile(pipe, os.O_WRONLY, 0) // It waits until the handler reads its configuration.
			if err == nil && c.isDestroyed {
				err = os.Remove(linkOf("r1"))
			}
			_, errWrite := f.WriteString("resource r1 { device minor 1; on alpha { address 10.0.0.1:1; } on beta { address 10.0.0.2:1; } }")
			written <- errors.Join(err, errWrite, f.Close())
		}()
		a := &app{stdout: t.Output(), stderr: t.Output()}
		if code := a.main([]string{argv0, c.handler, "r1"}); code != 0 {
			t.Fatalf("the handler ends with %d", code)
		}
		if err := <-written; err != nil {
			t.Fatal(err)
		}
		if note := lasthandlers.Read(runDir, "r1"); (note != nil) != c.leavesNote {
			t.Errorf("after %+v the note is %+v", c, note)
		}
	}
}

// The daemon skips the handler only while the configuration is the one that was found without it.
func TestNoteOfAbsentHandler(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	const handler = `common { handlers { disconnected "true"; } }`
	write := func(path, text string) {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	cases := []struct {
		common, changed string // changed is the file that gets the handler after up.
		holds           bool
		dir             string
	}{{holds: true}, {common: handler}, {changed: "common.res"}, {changed: "new.res"}}
	for i := range cases {
		c := &cases[i]
		c.dir = t.TempDir()
		text := `global { disable-ip-verification; } include "*.res";`
		for n := 1; n <= manyTargets; n++ {
			text += fmt.Sprintf("resource r%d { device minor %[1]d; on alpha { address 10.0.0.1:%[1]d; } on beta { address 10.0.0.2:%[1]d; } }", n)
		}
		write(filepath.Join(c.dir, "conf"), text)
		write(filepath.Join(c.dir, "common.res"), c.common)
	}
	time.Sleep(2100 * time.Millisecond) // No note is left about files that have just changed, by the coarsest clock.
	argv0, _ := fakeTools(t, "")
	for _, c := range cases {
		ownRunDir(t)
		run(argv0, "-c", filepath.Join(c.dir, "conf"), "up", "r1")
		if c.changed != "" {
			write(filepath.Join(c.dir, c.changed), handler)
		}
		if got := nohandler.Holds(runDir, "r1", "disconnected"); got != c.holds || nohandler.Holds(runDir, "r2", "disconnected") {
			t.Errorf("%+v: the note holds for r1: %v; it must not for r2, which is not up", c, got)
		}
		if got := nohandler.Holds(runDir, "r1", "before-resync-target"); got != (c.changed == "") {
			t.Errorf("%+v: the note holds for a handler that was never configured: %v", c, got)
		}
		write(statefile.RepairLock.Path(runDir, "r1"), "")
		if nohandler.Holds(runDir, "r1", "before-resync-target") {
			t.Errorf("%+v: urbdadm is skipped while a split brain is repaired", c)
		}
	}
}
