package scrubbed

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/internal/stored/storedtest"
)

var blocks = []Block{
	{1, repair.Change{Offset: 4096, Winner: []byte("good"), Losers: map[uint8][]byte{2: []byte("evil")}}},
	{0, repair.Change{Offset: 1 << 40, Winner: []byte("ab"), Losers: map[uint8][]byte{31: []byte("cd"), 0: []byte("ef")}}},
	{0, repair.Change{Winner: []byte("x"), Losers: map[uint8][]byte{1: []byte("y")}}},
}

// saved returns a file of all blocks, and its bytes.
func saved(t *testing.T) (File, []byte) {
	t.Helper()
	f := NewFile(statefile.Scrubs.Path(t.TempDir(), "r0"), 77, 3)
	for _, b := range blocks {
		if err := f.Append(b); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(f.Path)
	if err != nil {
		t.Fatal(err)
	}
	return f, text
}

func readAs(t *testing.T, f File, text []byte) (all []Block, _ error) {
	t.Helper()
	if err := os.WriteFile(f.Path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	err := f.Read(func(b Block) error { all = append(all, b); return nil })
	return all, err
}

func TestFormat(t *testing.T) {
	f, text := saved(t)
	const head, rest = "urbdscrb\x00\x01", "\x00\x00\x00\x01" + "\x00\x00\x00\x00\x00\x00\x10\x00" + "\x00\x00\x00\x04" + "\x00\x00\x00\x04" + "goodevil"
	if !bytes.HasPrefix(text, []byte(head)) || !bytes.HasPrefix(text[len(head)+4:], []byte(rest)) {
		t.Errorf("the file has %q", text)
	}
	if got, err := readAs(t, f, text); err != nil || !reflect.DeepEqual(got, blocks) {
		t.Errorf("%v, %v", got, err)
	}
	files, err := Files(filepath.Dir(f.Path))
	if err != nil || len(files) != 1 || files[0].Scrub != 77 || files[0].Node != 3 || files[0].Path != f.Path {
		t.Errorf("%v, %v", files, err)
	}
	text[len(head)-1] = 2
	if _, err := readAs(t, f, text); err == nil || !strings.Contains(err.Error(), "format version 2") {
		t.Errorf("a later format: %v", err)
	}
}

// A power cut leaves a part of the last record, or zeroes in its place. A copy may end anywhere.
func TestCutFile(t *testing.T) {
	f, text := saved(t)
	if err := f.NoteCount(uint64(len(blocks))); err != nil {
		t.Fatal(err)
	}
	for cut := range text {
		for _, zeroes := range []int{0, len(text) - cut} {
			got, err := readAs(t, f, append(text[:cut:cut], make([]byte, zeroes)...))
			if isInLast := cut >= len(text)-len(blocks[2].encode()); !stored.IsRefused(err) || isInLast && !reflect.DeepEqual(got, blocks[:2]) {
				t.Errorf("cut at %d, with %d zeroes: %v, %v", cut, zeroes, got, err)
			}
		}
	}
}

func TestDamagedFiles(t *testing.T) {
	f, _ := saved(t)
	read := func() (all []Block, err error) {
		err = f.Read(func(b Block) error { all = append(all, b); return nil })
		return all, err
	}
	storedtest.Damage(t, f.Path, read) // So far it is a file as 0.4 leaves it.
	if err := f.NoteCount(uint64(len(blocks))); err != nil {
		t.Fatal(err)
	}
	storedtest.Damage(t, f.countPath(), read)
}

func TestDamageIsNeverTakenForABlock(t *testing.T) {
	f, text := saved(t)
	firstEnd := len(magic) + 2 + len(blocks[0].encode())
	for at := range firstEnd {
		bad := bytes.Clone(text)
		bad[at] ^= 0x10
		got, err := readAs(t, f, bad)
		if len(got) > 0 && !reflect.DeepEqual(got, blocks[1:]) {
			t.Errorf("byte %d: %v", at, got)
		}
		if at >= firstEnd-8 && (len(got) != 2 || !stored.IsRefused(err)) {
			t.Errorf("byte %d of the data: %v, %v", at, got, err)
		}
	}
}
