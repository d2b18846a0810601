// Package storedtest damages a stored file, so that the package which owns it can show that it is not misled.
package storedtest

import (
	"bytes"
	"errors"
	"os"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"pgregory.net/rapid"

	"github.com/urbd/urbd/internal/stored"
)

// Damage runs OneByte and ForeignFiles on the file at path.
func Damage[T any](t *testing.T, path string, read func() (T, error)) {
	t.Helper()
	OneByte(t, path, read)
	ForeignFiles(t, path, read)
}

// OneByte changes one byte of the file at path, again and again: each byte once by a bit, and then bytes and values
// that the seed chooses. Each time read has to refuse the file by name, or return what it returns for the whole file.
// The file is whole again afterwards.
func OneByte[T any](t *testing.T, path string, read func() (T, error)) {
	t.Helper()
	whole, errFile := os.ReadFile(path)
	right, errRead := read()
	file, errOpen := os.OpenFile(path, os.O_WRONLY, 0)
	if err := errors.Join(errFile, errRead, errOpen); err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	try := func(t rapid.TB, at int, flipped byte) {
		_, errChange := file.WriteAt([]byte{whole[at] ^ flipped}, int64(at))
		got, err := read()
		_, errRestore := file.WriteAt(whole[at:at+1], int64(at))
		if err := errors.Join(errChange, errRestore); err != nil {
			t.Fatal(err)
		}
		if err == nil && !reflect.DeepEqual(got, right) || err != nil && !isRefusalOf(path, err) {
			t.Fatalf("with %q for %q at byte %d, the result is %+v, %v", whole[at]^flipped, whole[at], at, got, err)
		}
	}
	for at := range min(len(whole), 1024) {
		try(t, at, 1<<(at%8))
	}
	rapid.Check(t, func(t *rapid.T) {
		try(t, rapid.IntRange(0, len(whole)-1).Draw(t, "at"), rapid.ByteRange(1, 255).Draw(t, "flipped"))
	})
}

func isRefusalOf(path string, err error) bool {
	return stored.IsRefused(err) && strings.Contains(err.Error(), path)
}

// ForeignFiles replaces the file at path with things that urbd has not written. read has to refuse each by name. The
// file is whole again afterwards.
func ForeignFiles[T any](t *testing.T, path string, read func() (T, error)) {
	t.Helper()
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	write := func(text []byte) error { return os.WriteFile(path, text, 0o600) }
	for name, put := range map[string]func() error{
		"an empty file":    func() error { return write(nil) },
		"zeroes":           func() error { return write(bytes.Repeat([]byte{0}, len(whole))) },
		"a file of 4 GiB":  func() error { return errors.Join(write(whole), os.Truncate(path, 4<<30)) },
		"a FIFO":           func() error { return syscall.Mkfifo(path, 0o600) },
		"a folder":         func() error { return os.Mkdir(path, 0o700) },
		"a device":         func() error { return os.Symlink("/dev/zero", path) },
		"a link to itself": func() error { return os.Symlink(path, path) },
	} {
		if err := errors.Join(os.Remove(path), put()); err != nil {
			t.Fatal(err)
		}
		if _, err := read(); !isRefusalOf(path, err) {
			t.Errorf("%s is not refused by name: %v", name, err)
		}
	}
	if err := errors.Join(os.Remove(path), write(whole)); err != nil {
		t.Fatal(err)
	}
}
