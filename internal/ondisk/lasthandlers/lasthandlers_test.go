package lasthandlers

import (
	"testing"

	"github.com/urbd/urbd/internal/stored/storedtest"
)

func TestDamagedNote(t *testing.T) {
	dir, note := t.TempDir(), &Note{Programs: map[string]string{"fence-peer": "/bin/fence"}}
	if err := note.Write(dir, "r0"); err != nil {
		t.Fatal(err)
	}
	storedtest.Damage(t, fileOf(dir, "r0"), func() (*Note, error) { return Read(dir, "r0"), Check(dir, "r0") })
}
