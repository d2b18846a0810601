package journal

import (
	"os"
	"path/filepath"
	"testing"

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
