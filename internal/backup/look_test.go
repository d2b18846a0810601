package backup

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLook(t *testing.T) {
	nearAndFar(t, func(t *testing.T, p Place) {
		expect := func(states int, isBusy bool) {
			t.Helper()
			if l, err := p.Look(t.Context(), nil); err != nil || len(l.States) != states || l.IsBusy != isBusy {
				t.Fatalf("%+v, %v; want %d states, and busy %v", l, err, states, isBusy)
			}
		}
		if _, err := (Place{p.Host, filepath.Join(p.Path, "a/b")}).Look(t.Context(), nil); err == nil {
			t.Error("a folder without a parent passes for a new one")
		}
		expect(0, false)
		must(t, os.Mkdir(p.Path, 0o700))
		expect(0, false)
		w, err := p.openWriter(t.Context(), "", nil)
		must(t, err)
		expect(0, true)
		must(t, w.Close())
		newNode(mib).backUp(t, p)
		expect(1, false)
	})
}
