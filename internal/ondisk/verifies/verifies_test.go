package verifies

import (
	"testing"

	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored/storedtest"
)

func TestDamagedFile(t *testing.T) {
	file := statefile.Verifies.Path(t.TempDir(), "r0")
	if err := Store(file, []Verify{{Volume: 1, Peer: 2, Begun: 1800000000}}); err != nil {
		t.Fatal(err)
	}
	storedtest.Damage(t, file, func() ([]Verify, error) { return Load(file) })
}
