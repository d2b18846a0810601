package journal

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/internal/proc/procfs"
	"github.com/urbd/urbd/internal/stored/storedtest"
)

// The record that a daemon leaves in the middle of a rename is valid under both names.
func TestRecordHalfRenamed(t *testing.T) {
	for name, good := range map[string]bool{"old": true, "new": true, "other": false} {
		file := filepath.Join(t.TempDir(), name+".json")
		if err := os.WriteFile(file, []byte(`{"Name": "old", "Becomes": "new"}`), 0o600); err != nil {
			t.Fatal(err)
		}
		if k, err := Read(file); (err == nil) != good || good && k.Name != name {
			t.Errorf("%s: %q, %v", name, k.Name, err)
		}
	}
}

func TestDamagedRecord(t *testing.T) {
	file := filepath.Join(t.TempDir(), "r.json")
	if err := Write(file, Record{Name: "r", Primary: true, Volumes: []Volume{{Minor: 7}}}); err != nil {
		t.Fatal(err)
	}
	storedtest.Damage(t, file, func() (Record, error) { return Read(file) })
}

func TestRecordOfLaterRelease(t *testing.T) {
	file := filepath.Join(t.TempDir(), "r.json")
	if err := recordFile.Write(file, struct{ Name, New string }{"r", "x"}); err != nil {
		t.Fatal(err)
	}
	if k, err := Read(file); k.Name != "r" || err != nil {
		t.Errorf("%+v, %v", k, err)
	}
}

// A key that is dropped from the types would end the block devices of 0.4 in an upgrade. The file has each key that 0.4 can write.
func TestEachKeyOf04IsKnown(t *testing.T) {
	if err := recordFile.Read("testdata/0.4.json", &Record{}); err != nil {
		t.Error(err)
	}
}

// Whichever byte of a record is damaged, the next daemon finds what was written last, also under a new name.
func TestDamagedRecordHasASpare(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "res")
	old, file := filepath.Join(dir, "old.json"), filepath.Join(dir, "r.json")
	k := Record{Name: "old", BootID: procfs.BootID(), Primary: true}
	first := Write(old, k)
	k.Primary, k.Becomes = false, "r"
	if err := errors.Join(first, Write(old, k), Rename(old, file)); err != nil {
		t.Fatal(err)
	}
	for at := 0; ; at += 7 {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		} else if at >= len(text) {
			break
		}
		text[at] ^= 0x40
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		RemoveDrafts(dir)
		if found, err := ReadAll(dir, func(string) bool { return true }); err == nil || len(found) != 1 || found[0].Name != "r" || found[0].Primary {
			t.Fatalf("byte %d: %+v, %v", at, found, err)
		}
	}
	err := Remove(file)
	if left, _ := filepath.Glob(filepath.Dir(dir) + "/*/*"); err != nil || len(left) != 1 || filepath.Ext(left[0]) != garbled {
		t.Errorf("%v are left: %v", left, err)
	}
}
