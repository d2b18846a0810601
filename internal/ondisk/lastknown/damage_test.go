package lastknown

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/stored/storedtest"
	"github.com/urbd/urbd/replication/md"
)

func TestDamagedNote(t *testing.T) {
	dir := t.TempDir()
	for _, want := range []Note{{1 << 30, "/dev/vdb", 0xABCD}, {1 << 30, "/dev/vdb", 0}} {
		if err := want.Write(dir, 7); err != nil {
			t.Fatal(err)
		}
		var by04 Note
		text, _ := os.ReadFile(File(dir, 7))
		_, _ = fmt.Sscanf(string(text), "%d\t%s\nuuid:\t%X", &by04.Size, &by04.Device, &by04.UUID)
		if got, err := Read(7, dir); got != want || by04 != want {
			t.Errorf("%q is read as %+v (%v), and by 0.4 as %+v", text, got, err, by04)
		}
		storedtest.Damage(t, File(dir, 7), func() (Note, error) { return Read(7, dir) })
	}
	if err := os.Truncate(File(dir, 7), 5); err != nil {
		t.Fatal(err)
	}
	_, noNote := Read(7, dir)
	if err := WithoutNote(&md.Error{Problem: md.Invalid}, noNote); !strings.Contains(err.Error(), File(dir, 7)) {
		t.Errorf("the note is not named: %v", err)
	}
}
