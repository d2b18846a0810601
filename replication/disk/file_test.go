package disk

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestOpenIsShared(t *testing.T) {
	f := newFile(t, t.TempDir(), 1<<20)
	link := filepath.Join(t.TempDir(), "other name")
	if err := os.Symlink(f.Path(), link); err != nil {
		t.Fatal(err)
	}
	g, err := Open(link, false)
	if err != nil {
		t.Fatal(err)
	}
	if g != f || !isInTable(link) {
		t.Error("one file by two names is not shared")
	}
	if err := g.Close(); err != nil {
		t.Fatal(err)
	}
	if !isInTable(f.Path()) {
		t.Error("closed while somebody has it")
	}
}

func TestOpenIsExclusive(t *testing.T) {
	if os.Getenv("DISK_TEST_OPEN") != "" {
		_, err := Open(os.Getenv("DISK_TEST_OPEN"), false)
		if !errors.Is(err, unix.EBUSY) {
			t.Fatalf("opened what another process has: %v", err)
		}
		return
	}
	paths := map[string]func(*testing.T) string{
		"file": func(t *testing.T) string { return newFile(t, t.TempDir(), 1<<20).Path() },
		"loop": func(t *testing.T) string { return openFile(t, newLoop(t, 1<<20)).Path() },
	}
	for name, path := range paths {
		t.Run(name, func(t *testing.T) {
			cmd := exec.Command(os.Args[0], "-test.run", "^TestOpenIsExclusive$")
			cmd.Env = append(os.Environ(), "DISK_TEST_OPEN="+path(t))
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%v: %s", err, out)
			}
		})
	}
}

// A process that is being started has our descriptors until it becomes another program.
func TestClose_LetsGoAtOnce(t *testing.T) {
	path := newPath(t, t.TempDir(), 4096)
	f, err := Open(path, false)
	if err != nil {
		t.Fatal(err)
	}
	child, err := unix.Dup(f.fd)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(child)
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	openFile(t, path)
}

func TestOpenErrors(t *testing.T) {
	if _, err := Open(filepath.Join(t.TempDir(), "none"), false); !errors.Is(err, unix.ENOENT) {
		t.Error(err)
	}
	if _, err := Open("/dev/null", false); !errors.Is(err, unix.ENOTBLK) {
		t.Error(err)
	}
	path := newPath(t, t.TempDir(), 4096)
	ro, err := Open(path, true)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Open(path, false); !errors.Is(err, unix.EROFS) {
		t.Error(err)
	}
	if err := ro.Close(); err != nil {
		t.Error(err)
	}
}

// Under data=journal ext4 uses the page cache, also for a file that was opened with O_DIRECT.
func TestFileSystemIgnoresDirectIO(t *testing.T) {
	for options, want := range map[string]bool{"data=ordered": true, "data=journal": false} {
		loop, dir := newLoop(t, 32<<20), t.TempDir()
		if out, err := exec.Command("mkfs.ext4", "-q", loop).CombinedOutput(); err != nil {
			t.Fatalf("mkfs.ext4: %v: %s", err, out)
		}
		if err := unix.Mount(loop, dir, "ext4", 0, options); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
				t.Error(err)
			}
		})
		if got := newFile(t, dir, 1<<20).direct; got != want {
			t.Errorf("under %s direct is %v, want %v", options, got, want)
		}
	}
}

func TestLoopLimits(t *testing.T) {
	f := openFile(t, newLoop(t, 8<<20))
	l := f.Limits()
	if f.Size() != 8<<20 || !f.block || !f.direct {
		t.Errorf("size %d, block %v, direct %v", f.Size(), f.block, f.direct)
	}
	if l.LogicalBlock < 512 || l.PhysicalBlock < l.LogicalBlock || l.MaxIO < 4096 || l.MaxIO > maxPart || l.MaxHW == 0 || l.Requests == 0 || l.MemAlign == 0 {
		t.Errorf("%+v", l)
	}
}

func TestOnePiece(t *testing.T) {
	for _, tt := range []struct{ maxIO, segments, block, want uint32 }{
		{1280 << 10, 168, 512, 167 * 4096},
		{512 << 10, 127, 512, 126 * 4096},
		{4 << 20, 65535, 512, 1 << 20},
		{128 << 10, 0, 4096, 128 << 10},
		{127 << 10, 1, 512, 124 << 10},
		{2 << 10, 0, 512, 4096},
		{64 << 10, 0, 64 << 10, 64 << 10},
	} {
		if got := onePiece(tt.maxIO, tt.segments, tt.block); got != tt.want {
			t.Errorf("onePiece(%d, %d, %d) = %d, want %d", tt.maxIO, tt.segments, tt.block, got, tt.want)
		}
	}
}

// TestBlocking reads and writes at any offset, against a slice.
func TestBlocking(t *testing.T) {
	f := newFile(t, t.TempDir(), 4<<20)
	f.limits.LogicalBlock = 4096
	model := make([]byte, f.Size())
	r := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		off := r.IntN(len(model))
		n := min(r.IntN(3<<20)>>r.IntN(20), len(model)-off)
		p := fill(make([]byte, n), r.Uint64())
		copy(model[off:], p)
		if got, err := f.WriteAt(p, int64(off)); got != n || err != nil {
			t.Fatalf("write of %d at %d: %d, %v", n, off, got, err)
		}
		off = r.IntN(len(model))
		p = make([]byte, min(r.IntN(3<<20), len(model)-off))
		if got, err := f.ReadAt(p, int64(off)); got != len(p) || err != nil {
			t.Fatalf("read of %d at %d: %d, %v", len(p), off, got, err)
		}
		if !bytes.Equal(p, model[off:off+len(p)]) {
			t.Fatalf("%d bytes at %d differ", len(p), off)
		}
	}
	if err := f.Sync(); err != nil {
		t.Error(err)
	}
	if n, err := f.ReadAt(make([]byte, 100), f.Size()-10); n != 10 || err != io.EOF {
		t.Errorf("read over the end: %d, %v", n, err)
	}
}

func TestRefresh(t *testing.T) {
	f := newFile(t, t.TempDir(), 1<<20+100)
	if f.Size() != 1<<20 {
		t.Errorf("size %d", f.Size())
	}
	if err := os.Truncate(f.Path(), 2<<20); err != nil {
		t.Fatal(err)
	}
	if err := f.Refresh(); err != nil || f.Size() != 2<<20 {
		t.Errorf("size %d, %v", f.Size(), err)
	}
}

// isInTable tells whether this process has the device behind path open.
func isInTable(path string) bool {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil {
		return false
	}
	table.Lock()
	defer table.Unlock()
	return table.files[keyOf(&st)] != nil
}

// A file that is being opened or closed holds up only those who want the same file.
func TestOpenWaitsOnlyForItsOwnFile(t *testing.T) {
	slow, other := filepath.Join(t.TempDir(), "slow"), filepath.Join(t.TempDir(), "other")
	var st unix.Stat_t
	if err := errors.Join(os.WriteFile(slow, make([]byte, 4096), 0o600), os.WriteFile(other, make([]byte, 4096), 0o600), unix.Stat(slow, &st)); err != nil {
		t.Fatal(err)
	}
	use := func(path string) error {
		f, err := Open(path, false)
		if err != nil {
			return err
		}
		return f.Close()
	}
	const users = 8
	results := make(chan error, users)
	table.Lock()
	outsideTable(keyOf(&st), func() {
		for range users {
			go func() { results <- use(slow) }()
		}
		if err := use(other); err != nil || len(results) > 0 {
			t.Errorf("another file: %v; %d opens of the busy file have ended", err, len(results))
		}
	})
	table.Unlock()
	for range users { // None of them may find the file locked by another.
		if err := <-results; err != nil {
			t.Error(err)
		}
	}
}

func TestLargeAlignmentUsesThePageCache(t *testing.T) {
	f := newFile(t, t.TempDir(), 1<<20)
	if err := f.useAlignment(pageSize, 128<<10); err != nil { // OpenZFS reports that.
		t.Fatal(err)
	}
	if _, err := unix.Pwrite(f.fd, []byte("odd"), 1); err != nil || f.direct || f.Limits().LogicalBlock != sectorSize {
		t.Errorf("the file has sectors of %d bytes, and a small write says %v", f.Limits().LogicalBlock, err)
	}
}
