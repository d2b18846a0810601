package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func expect(t *testing.T, path, content string, mode fs.FileMode) {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	info, err := os.Stat(path)
	must(t, err)
	if string(text) != content || info.Mode() != mode {
		t.Errorf("%s has %q and mode %v, want %q and %v", path, text, info.Mode(), content, mode)
	}
}

func TestFoldersAreFlushedAfterTheirChange(t *testing.T) {
	root := t.TempDir()
	path := filepath.Join(root, "lib", "urbd", "note")
	var flushed []string // Each entry names a folder, and what a reader found at that time.
	flush = func(dir *os.File) error {
		text, _ := os.ReadFile(path)
		flushed = append(flushed, strings.TrimPrefix(dir.Name(), root)+":"+string(text))
		return nil
	}
	defer func() { flush = (*os.File).Sync }()
	must(t, Publish(path, []byte("1")), Write(path, []byte("2"), 0o600), WriteVolatile(path, []byte("3"), 0o600), Edit(path, []byte("4")))
	if want := []string{"/lib:", ":", "/lib/urbd:1", "/lib/urbd:2", "/lib/urbd:4"}; !slices.Equal(flushed, want) {
		t.Errorf("flushed %q, want %q", flushed, want)
	}
	flush = func(*os.File) error { return syscall.EIO }
	if err := Write(path, nil, 0o600); !errors.Is(err, syscall.EIO) {
		t.Errorf("with a folder that cannot be flushed: %v", err)
	}
}

func TestModes(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o027))
	path := filepath.Join(t.TempDir(), "file")
	must(t, Edit(path, []byte("new")))
	expect(t, path, "new", 0o600)
	must(t, Publish(path, []byte("public")))
	expect(t, path, "public", 0o644)
	must(t, Write(path, []byte("secret"), 0o600))
	expect(t, path, "secret", 0o600)
	must(t, WriteVolatile(path, []byte("masked"), 0o644))
	expect(t, path, "masked", 0o640)
}

func TestEditKeepsOwnerModeAndLink(t *testing.T) {
	file, link := filepath.Join(t.TempDir(), "r0.res"), filepath.Join(t.TempDir(), "link")
	uid, gid := os.Getuid(), os.Getgid()
	must(t, os.WriteFile(file, []byte("old"), 0o600), os.Chmod(file, 0o664), Symlink("elsewhere", link), Symlink(file, link))
	if os.Chown(file, 12, 34) == nil { // Only root can give a file away.
		uid, gid = 12, 34
	}
	must(t, Edit(link, []byte("new")))
	expect(t, file, "new", 0o664)
	var st syscall.Stat_t
	must(t, syscall.Stat(file, &st))
	if target, _ := os.Readlink(link); target != file || int(st.Uid) != uid || int(st.Gid) != gid {
		t.Errorf("the link leads to %q, and the owner is %d:%d", target, st.Uid, st.Gid)
	}
}

func TestFailureNamesTheFileAndLeavesNoDraft(t *testing.T) {
	dir := t.TempDir()
	taken := filepath.Join(dir, "taken")
	must(t, os.Mkdir(taken, 0o755))
	for _, write := range []func(string, []byte, fs.FileMode) error{Write, WriteVolatile} {
		for _, path := range []string{taken, filepath.Join(dir, "missing", "file")} {
			if e, ok := errors.AsType[*fs.PathError](write(path, nil, 0o600)); !ok || e.Path != path {
				t.Errorf("%s: %v", path, e)
			}
		}
	}
	if entries, _ := os.ReadDir(dir); len(entries) != 1 {
		t.Errorf("the folder has %v", entries)
	}
}
