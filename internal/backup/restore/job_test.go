package restore

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/folder"
	"github.com/urbd/urbd/internal/backup/model"
)

// addState stores a backup of a size in a folder. It differs from the one before in the block that has a number.
func addState(t *testing.T, path string, size, number int64, data []byte) {
	t.Helper()
	w, dir, err := folder.OpenWriter("", path, "")
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	unseen, b := func(_, _ int64) {}, &block.Batch{Runs: []block.Run{{First: number, Count: 1}}, Data: data}
	b.Hash()
	q := model.Request{Resource: "r0", Time: time.Now(), Force: true, Volumes: []model.Volume{{Size: size}}}
	begun := errors.Join(w.Verify(t.Context(), unseen), w.Begin(t.Context(), q, unseen))
	_, opened := w.BeginVolume()
	put := w.Put(b)
	_, committed := w.Commit()
	if err := errors.Join(begun, opened, put, committed, w.Close()); err != nil {
		t.Fatal(err)
	}
}

// The backup that undoes a rollback has a block of an earlier backup, which is corrupt. The volume has grown since the target.
func TestUndoHasToBeReadable(t *testing.T) {
	destination, precious := backup.Destination{Path: t.TempDir()}, bytes.Repeat([]byte("precious"), block.Size/8)
	addState(t, destination.Path, 1<<20, 1, bytes.Repeat([]byte{1}, block.Size))
	addState(t, destination.Path, 1<<20, 2, precious)
	addState(t, destination.Path, 2<<20, 300, bytes.Repeat([]byte{3}, block.Size))
	j := &Job{Destination: destination, Selector: "1", Undo: "3", Volumes: []model.Volume{{Size: 1 << 20}}, Progress: func(string, int64, int64) {}, Stderr: io.Discard}
	if err := j.checkUndo(t.Context()); err != nil {
		t.Fatal(err)
	}
	path := destination.Path + "/layers/2-0.qcow2"
	layer, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	layer[bytes.Index(layer, precious)]++
	if err := os.WriteFile(path, layer, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := j.Write(t.Context()); !errors.Is(err, backup.ErrDamaged) {
		t.Errorf("the rollback gives %v", err)
	}
	if l, err := destination.List(t.Context(), io.Discard); err != nil || l.Backups[2].Damage == "" {
		t.Errorf("the folder lists %+v, %v", l, err)
	}
}
