package backup

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/model"
)

// corruption changes a block in a layer, wherever it is there.
func corruption(t *testing.T, path string, content []byte) {
	b, err := os.ReadFile(path)
	must(t, err)
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	_, err = file.WriteAt([]byte{^content[0]}, int64(bytes.Index(b, content)))
	must(t, errors.Join(err, file.Close()))
}

// The daemon knows that nothing has changed, and the block is sent all the same.
func TestNextBackupHeals(t *testing.T) {
	nearAndFar(t, func(t *testing.T, p Destination) {
		n := newNode(mib)
		n.write(0, 0, 9)
		first := n.backUp(t, p).Name
		corruption(t, p.Path+"/layers/1-0.qcow2", n.volumes[0].block(3))
		must(t, p.MarkSuspect(t.Context(), "", nil))
		if r := n.backUp(t, p); !r.Healed || r.Changed != block.Size || !slices.Equal(r.Damaged, []string{first}) {
			t.Errorf("after a failed check: %+v", r)
		}
		expectBackup(t, p, "", n.snapshot())

		// This block becomes corrupt after the folder was looked at, so only the read-back finds it.
		hasCorruption := false
		r := n.backUp(t, p, func(o *Options) {
			n.write(0, 20, 1)
			o.Progress = func(step Step, _, _ int64) {
				if step == Copying && !hasCorruption {
					hasCorruption = true
					corruption(t, p.Path+"/layers/1-0.qcow2", n.volumes[0].block(5))
				}
			}
		})
		if !r.Healed || r.Changed != block.Size {
			t.Errorf("after a read-back: %+v", r)
		}
		expectBackup(t, p, "", n.snapshot())
	})
}

func TestVanishedFolderIsNotBegunAnew(t *testing.T) {
	nearAndFar(t, func(t *testing.T, p Destination) {
		n, memory := newNode(mib), t.TempDir()
		remembering := func(o *Options) { o.Memory = memory }
		id := n.backUp(t, p, remembering).FolderID
		must(t, os.Rename(p.Path, p.Path+".away"))
		for _, next := range []func() error{
			func() error { return os.Mkdir(p.Path, 0o700) }, // It is a mount point.
			func() error { return os.WriteFile(p.Path+"/NOT-MOUNTED", nil, 0o600) },
			func() error { return os.RemoveAll(p.Path) },
		} {
			for _, knowing := range []func(*Options){remembering, func(o *Options) { o.FolderID = id }} {
				if _, err := n.try(p, knowing); !errors.Is(err, ErrVanished) {
					t.Errorf("the backup gives %v", err)
				}
			}
			if _, err := os.Stat(p.Path + "/catalog.json"); err == nil {
				t.Error("a folder was begun")
			}
			must(t, next())
		}
		if r := n.backUp(t, p, remembering, func(o *Options) { o.Anew = true }); r.FolderID == id {
			t.Error("the new folder passes for the old one")
		}
		must(t, errors.Join(os.RemoveAll(p.Path), os.Rename(p.Path+".away", p.Path))) // Two disks take turns.
		if r := n.backUp(t, p, remembering); r.Kept != 2 {
			t.Errorf("with the first disk: %+v", r)
		}
	})
}

func TestAttachmentsStayWithTheirBackup(t *testing.T) {
	nearAndFar(t, func(t *testing.T, p Destination) {
		n := newNode(mib)
		attach := func(size int) func(*Options) {
			return func(o *Options) { o.Attachments = map[string][]byte{"r0.res": make([]byte, size)} }
		}
		n.backUp(t, p, attach(model.MaxAttachments-100))
		n.backUp(t, p)
		if r, err := n.try(p, attach(4*model.MaxAttachments)); err == nil || r.IsNew {
			t.Error("the limit does not hold")
		}
		r, err := p.Open(t.Context(), "1", nil)
		must(t, err)
		defer r.Close()
		if files, err := r.Attachments(); err != nil || len(files["r0.res"]) != model.MaxAttachments-100 {
			t.Errorf("%d files come back (%v)", len(files), err)
		}
	})
}
