package changes

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"
)

func TestFollowedFiles(t *testing.T) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	f := &files{fd: fd, names: map[int32]map[string]bool{}}
	t.Chdir(t.TempDir())
	top, _ := os.Getwd()
	paths := []string{filepath.Join(top, "a/b/file"), filepath.Join(top, "all/*")}
	write := func(name string) func() error { return func() error { return os.WriteFile(name, nil, 0o644) } }
	for _, c := range []struct {
		name             string
		do               func() error
		matters, isAdded bool // isAdded says that there is a further folder to watch afterwards.
	}{
		{"nothing", func() error { return nil }, false, true},
		{"the folders come", func() error { return errors.Join(os.MkdirAll("a/b", 0o755), os.Mkdir("all", 0o755)) }, true, true},
		{"another file", write("a/b/other"), false, false},
		{"the file comes", write("a/b/file"), true, false},
		{"it is written", write("a/b/file"), true, false},
		{"it gets another mode", func() error { return os.Chmod("a/b/file", 0o600) }, true, false},
		{"it is replaced", func() error { return os.Rename("a/b/other", "a/b/file") }, true, false},
		{"any entry", write("all/any"), true, false},
		{"a folder is renamed", func() error { return os.Rename("a", "old") }, true, false},
		{"it comes anew", func() error { return os.MkdirAll("a/b", 0o755) }, true, true},
		{"the file comes there", write("a/b/file"), true, false},
	} {
		if err := c.do(); err != nil {
			t.Fatal(err)
		}
		matters, events := false, make([]byte, 4096)
		for n, err := unix.Read(fd, events); err == nil; n, err = unix.Read(fd, events) {
			matters = f.take(events[:n]) || matters
		}
		if isAdded := !f.follow(paths); matters != c.matters || isAdded != c.isAdded {
			t.Errorf("%s: it matters: %v, and a watch is added: %v", c.name, matters, isAdded)
		}
	}
}

// rounds returns when a check with a period of two seconds runs within a minute, beside something that happens.
func rounds(t *testing.T, hasChanged func() bool, happen func(context.Context, *Watcher)) (at []time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute-time.Millisecond)
		defer cancel()
		w, began := &Watcher{listeners: map[*Listener]bool{}}, time.Now()
		l := w.Listen(ctx)
		go happen(ctx, w)
		for l.Await(ctx, 2*time.Second, hasChanged) == nil {
			at = append(at, time.Since(began))
		}
	})
	return at
}

func TestRoundsOfACheck(t *testing.T) {
	nothing := func(context.Context, *Watcher) {}
	if at := rounds(t, nil, nothing); len(at) != 0 {
		t.Errorf("without a change: %v", at)
	}
	at := rounds(t, nil, func(_ context.Context, w *Watcher) { time.Sleep(10 * time.Second); w.wakeAll() })
	if want := []time.Duration{10*time.Second + gatherPause, 12*time.Second + gatherPause}; !slices.Equal(at, want) {
		t.Errorf("after a change: %v, want %v", at, want)
	}
	polls := 0
	if at := rounds(t, func() bool { polls++; return polls == 5 }, nothing); !slices.Equal(at, []time.Duration{10 * time.Second}) {
		t.Errorf("after a change without an event: %v", at)
	}
	broken := func(context.Context, func()) error { return unix.EMFILE }
	if at := rounds(t, nil, func(ctx context.Context, w *Watcher) { w.keepListening(ctx, broken, zerolog.Nop()) }); len(at) != 29 {
		t.Errorf("with a source that fails: %v", at)
	}
}
