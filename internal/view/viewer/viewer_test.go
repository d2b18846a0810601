package viewer

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/view"
)

const mib = 1 << 20

// fakeView has the volumes 1 and 3. The second MiB of each is a hole.
type fakeView struct {
	view.View
	data       map[int][]byte
	failsAfter atomic.Int64 // It counts the reads down.
}

func newFakeView() *fakeView {
	v := &fakeView{data: map[int][]byte{1: make([]byte, 3*mib), 3: make([]byte, 2*mib+512)}}
	for number, data := range v.data {
		_, _ = rand.NewChaCha8([32]byte{byte(number)}).Read(data) // It never fails.
		clear(data[mib : 2*mib])
	}
	v.failsAfter.Store(1 << 30)
	return v
}

func (v *fakeView) Info() view.Info { return view.Info{Time: time.Unix(1e9, 0)} }

func (v *fakeView) Volumes() []view.Volume {
	return []view.Volume{fakeVolume{of: v, number: 1}, fakeVolume{of: v, number: 3}}
}

func (v *fakeView) Err() error {
	if v.failsAfter.Load() < 0 {
		return fmt.Errorf("%w: the scratch file is full", view.ErrBroken)
	}
	return nil
}

type fakeVolume struct {
	view.Volume
	of     *fakeView
	number int
}

func (v fakeVolume) Number() int { return v.number }
func (v fakeVolume) Size() int64 { return int64(len(v.of.data[v.number])) }

func (v fakeVolume) ReadAt(b []byte, offset int64) (int, error) {
	if v.of.failsAfter.Add(-1) < 0 {
		return 0, v.of.Err()
	}
	return copy(b, v.of.data[v.number][offset:]), nil
}

func (v fakeVolume) Extent(offset, limit int64) (int64, bool, error) {
	return min(mib-offset%mib, limit), offset/mib == 1, nil
}

// run runs a command in dir, and demands that the socket's folder is gone afterwards.
func run(t *testing.T, v view.View, dir string, words ...string) (output string, code int, err error) {
	t.Helper()
	var out bytes.Buffer
	command := exec.Command(words[0], words[1:]...)
	command.Dir, command.Stdout, command.Stderr = dir, &out, &out
	code, err = Run(v, dir, command)
	if left, _ := filepath.Glob(filepath.Join(dir, "urbd-view-*")); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
	return strings.Join(strings.Fields(out.String()), " "), code, err
}

func TestTools(t *testing.T) {
	t.Setenv("URBD_VIEW_0", "of another view")
	v, dir := newFakeView(), t.TempDir()
	output, code, err := run(t, v, dir, "sh", "-ec", `
		echo "$URBD_VIEW_VOLUMES, $URBD_VIEW_TIME, ${URBD_VIEW_0-none}"; stat -c mode=%a "${URBD_VIEW_SOCKET%/*}"
		nbdinfo --list "nbd+unix://?socket=$URBD_VIEW_SOCKET"
		nbdinfo --map "$URBD_VIEW_3"
		nbdcopy --connections=4 --threads=4 "$URBD_VIEW" 1
		qemu-img convert -f raw -O raw "$URBD_VIEW_3" 3
		! nbdcopy 3 "$URBD_VIEW_1"`)
	if code != 0 || err != nil {
		t.Fatalf("exit code %d, %v: %s", code, err, output)
	}
	for _, want := range []string{"1 3, 2001-09-09T01:46:40Z, none", "mode=700", "using structured packets", `export="1"`, `export="3"`, "is_read_only: true",
		"can_multi_conn: true", "0 1048576 0 data 1048576 1048576 3 hole,zero 2097152 512 0 data"} {
		if !strings.Contains(output, want) {
			t.Errorf("%q is missing in: %s", want, output)
		}
	}
	for number, want := range v.data {
		if got, err := os.ReadFile(filepath.Join(dir, fmt.Sprint(number))); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the copy of volume %d differs (%v)", number, err)
		}
	}
}

func TestFailedViewOutweighsTheCommand(t *testing.T) {
	v := newFakeView()
	v.failsAfter.Store(2)
	output, code, err := run(t, v, t.TempDir(), "sh", "-c", `nbdcopy "$URBD_VIEW" copy; true`)
	if code != ExitView || !errors.Is(err, view.ErrBroken) || !strings.Contains(output, "Input/output error") {
		t.Errorf("exit code %d, %v: %s", code, err, output)
	}
}

func TestExitCodesAndSignals(t *testing.T) {
	for _, c := range []struct {
		words []string
		code  int
	}{
		{[]string{"sh", "-c", "exit 7"}, 7},
		{[]string{"sh", "-c", "kill -KILL $$"}, 137},
		{[]string{"sh", "-c", "kill -TERM $PPID; exec sleep 60"}, 143},
		// The view is still there while the command handles the signal.
		{[]string{"sh", "-c", `sleep 60 & trap 'kill $!; nbdinfo "$URBD_VIEW" && exit 9' USR1; kill -USR1 $PPID; wait`}, 9},
		{[]string{"no-such-program"}, 127},
		{[]string{"/dev/null"}, 126},
	} {
		output, code, err := run(t, newFakeView(), t.TempDir(), c.words...)
		if code != c.code || (err != nil) != (code == exitNotFound || code == exitNotStarted) {
			t.Errorf("%q: exit code %d, want %d; %v: %s", c.words, code, c.code, err, output)
		}
	}
}
