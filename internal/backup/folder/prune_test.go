package folder

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
)

func TestNeededBackupsStay(t *testing.T) {
	l := newLab(t, model.Retention{Last: 5})
	for i := range 5 {
		l.backUp(byte(1+i), int64(i), 3)
	}
	w := l.writer()
	l.do(model.Operation{Task: model.AddPin, Backup: "1", Holder: model.UserPin})
	l.do(model.Operation{Task: model.AddPin, Backup: "2", Holder: "restore-r0@alpha"})
	l.must(w.Close())
	if l.catalog().Format != guardedFormat {
		t.Error("0.4 may prune the folder")
	}
	l.must(os.Rename(l.path+"/"+l.nameOf(3), l.path+"/before upgrade"))
	l.must(os.RemoveAll(l.path + "/" + l.nameOf(2)))
	l.keep = model.Retention{Last: 1}
	if lost := l.do(model.Operation{}).Removes(l.keep, l.now.Add(time.Second)); len(lost) != 2 || lost[0].Number != 4 || lost[1].Number != 5 {
		t.Errorf("the rule is said to remove %v", lost)
	}
	l.backUp(9, 0, 9)
	l.expect(1, 2, 3, 6)
	s, err := chooseIn(l.dir, "before upgrade")
	l.must(errors.Join(err, qemuCompares(l.path+"/before upgrade/volume0.qcow2", l.made[s.Time])))

	l.do(model.Operation{Task: model.RemovePin, Backup: "1", Holder: "somebody-else"})
	l.do(model.Operation{Task: model.RemovePin, Backup: "2", Holder: "restore-r0@alpha"})
	l.must(os.RemoveAll(l.path + "/before upgrade"))
	l.backUp(8, 0, 1)
	l.expect(1, 7)
	l.do(model.Operation{Task: model.RemovePin, Backup: "1"})
	l.backUp(7, 0, 1)
	l.expect(8)
}

// On a share no lock tells the sender of a restore that begins.
func TestPinThatComesWhileItsBackupIsDropped(t *testing.T) {
	l := newLab(t, model.Retention{Last: 2})
	l.backUp(1, 0, 3)
	l.backUp(2, 0, 3)
	l.dir.Observe = func(c confined.Change) {
		if c.Op == confined.Create && strings.HasPrefix(c.Name, nextCatalog) {
			l.dir.Observe = nil
			l.do(model.Operation{Task: model.AddPin, Backup: "1", Holder: "restore"})
		}
	}
	l.keep = model.Retention{Last: 1}
	l.backUp(3, 0, 3)
	l.expect(1, 3)
}

func TestRetentionThinsOutOverMinutes(t *testing.T) {
	l := newLab(t, model.Retention{Last: 1, Minutely: 3})
	for range 8 {
		l.now = l.now.Add(24 * time.Second)
		l.backUp(1, 0, 1)
	}
	l.expect(4, 7, 8)
	if l.catalog().Format != guardedFormat {
		t.Error("0.4 may follow a part of the rule")
	}
}

// The file system fills at each write of a merge in turn.
func TestMergeThatRunsOutOfRoom(t *testing.T) {
	for failing, isReached := 0, true; isReached; failing++ {
		l := newLab(t, model.Retention{Last: 9})
		l.volume.size = 2 << 30
		l.backUp(1, 0, 40)
		l.volume = l.volume.with(2, 300, 40).with(2, 1<<18, 2)
		l.backUp(2, 0, 36)
		before, w := l.room(), l.writer()
		guard, writes := w.dir.Guard, 0
		isReached = false
		w.dir.Observe = func(c confined.Change) {
			if c.Op == confined.Write && strings.HasPrefix(c.Name, layersDir+"/1-0") {
				writes++
			}
		}
		w.dir.Guard = func() error {
			if writes == failing+1 && !isReached && w.catalog.Merging != "" && !w.dir.Lacks(imagePath("1-0")) && failing < 10 {
				isReached = true
				return syscall.ENOSPC
			}
			return guard()
		}
		w.catalog.Retention = model.Retention{Last: 1}
		l.must(errors.Join(w.Verify(t.Context(), noProgress), w.Close()))
		l.expect(2)
		if l.room() > before-30*block.Size {
			t.Errorf("write %d: the layers take %d bytes, and took %d before", failing, l.room(), before)
		}
		layers, _ := filepath.Glob(l.path + "/layers/*.qcow2")
		if failing%4 == 0 {
			l.must(qemu("check", layers[0]))
		}
		l.keep = model.Retention{Last: 1}
		l.backUp(3, 100, 3) // The merge that is tried later takes other clusters.
		l.do(model.Operation{Task: model.Maintain, Maintenance: model.Maintenance{FreeSpace: true}})
		l.expect(3)
		if len(l.catalog().Layers) != 1 {
			t.Errorf("write %d: these layers are left: %v", failing, l.catalog().Layers)
		}
	}
}

func TestFailedLayerIsFreedAtOnce(t *testing.T) {
	l := newLab(t, model.Retention{Last: 9})
	l.backUp(1, 0, 3)
	before := l.room()
	l.must(store(l.dir, l.volume.with(2, 0, 99), l.now, l.keep, 90))
	if l.room() != before {
		t.Errorf("the layers take %d bytes in place of %d", l.room(), before)
	}
}

// NFS cannot remove the folder of an open file, and XFS allocates ahead of a write behind the end of a file.
func TestOtherFileSystems(t *testing.T) {
	l, lengths := newLab(t, model.Retention{Last: 1}), map[string]int64{}
	l.dir.Observe = func(c confined.Change) {
		switch {
		case c.Op == confined.Truncate:
			lengths[c.Name] = c.Offset
		case c.Op == confined.Rename:
			lengths[c.To] = lengths[c.Name]
		case c.Op == confined.Write && filepath.Dir(c.Name) == layersDir && filepath.Ext(c.Name) == ".qcow2" && c.Offset >= lengths[c.Name]:
			t.Errorf("%s is written at %d, behind its end", c.Name, c.Offset)
		case c.Op == confined.Remove:
			open, _ := filepath.Glob("/proc/self/fd/*")
			for _, fd := range open {
				if path, _ := os.Readlink(fd); strings.HasPrefix(path, l.path+"/"+c.Name) {
					t.Errorf("%s is removed while it is open", path)
				}
			}
		}
	}
	for i := range int64(3) {
		l.backUp(1, i*100, 2)
	}
	l.must(os.WriteFile(l.path+"/layers/.nfs0001", nil, 0o600))
	l.backUp(2, 0, 1)
	if l.dir.Lacks("layers/.nfs0001") {
		t.Error("the file that NFS keeps for a reader is removed")
	}
}

func TestUnknownKeysAreRefused(t *testing.T) {
	for _, edit := range [][2]string{{`"states"`, `"stater"`}, {`"keep":{`, `"keep":{"yearly":5,`}, {`"id"`, `"hold":[1],"id"`}} {
		l := newLab(t, model.Retention{Last: 1})
		l.backUp(1, 0, 1)
		l.as04()
		text, err := os.ReadFile(l.path + "/" + catalogFile)
		l.must(errors.Join(err, os.WriteFile(l.path+"/"+catalogFile, bytes.Replace(text, []byte(edit[0]), []byte(edit[1]), 1), 0)))
		if err := l.try(2, 0, 1); !errors.Is(err, model.ErrDamaged) || !strings.Contains(err.Error(), "catalog.json cannot be used: it has the unknown key") {
			t.Errorf("with %s the backup gives %v", edit[1], err)
		}
	}
}

func TestCatalogIsMadeAgain(t *testing.T) {
	for name, spoil := range map[string]func(path string, early []byte) error{
		"missing":         func(path string, _ []byte) error { return os.Remove(path) },
		"huge":            func(path string, _ []byte) error { return os.Truncate(path, 4<<30) },
		"an earlier copy": func(path string, early []byte) error { return os.WriteFile(path, early, 0) },
	} {
		for _, isOf04 := range []bool{false, true} {
			t.Run(fmt.Sprint(name, isOf04), func(t *testing.T) {
				l := newLab(t, model.Retention{Last: 3})
				l.backUp(1, 0, 3)
				early, err := os.ReadFile(l.path + "/" + catalogFile)
				l.must(err)
				id := l.do(model.Operation{Task: model.AddPin, Holder: model.UserPin}).ID
				l.backUp(2, 2, 3)
				l.backUp(0, 1, 1)
				if isOf04 {
					l.as04()
				}
				l.must(spoil(l.path+"/"+catalogFile, early))
				if err := l.try(3, 0, 1); !errors.Is(err, model.ErrDamaged) || !strings.Contains(err.Error(), "--repair") {
					t.Fatalf("the backup gives %v", err)
				}
				if listing := l.do(model.Operation{Task: model.Repair, Resource: "r0"}); !isOf04 && (listing.ID != id || listing.Retention != l.keep) {
					t.Errorf("the folder has become another: %+v", listing)
				}
				l.expect(1, 2, 3)
				l.keep = model.Retention{Last: 1}
				l.backUp(4, 0, 1)
				if isOf04 { // Its retention policy is lost, so all backups are pinned.
					l.expect(1, 2, 3, 4)
				} else {
					l.expect(1, 4)
				}
			})
		}
	}
}

// Somebody puts the catalog of the last backup but one back.
func TestEarlierCatalogCostsNoBackup(t *testing.T) {
	for _, last := range []int{1, 9} {
		l := newLab(t, model.Retention{Last: last})
		l.backUp(1, 0, 3)
		early, err := os.ReadFile(l.path + "/" + catalogFile)
		l.backUp(2, 2, 3)
		l.must(errors.Join(err, os.WriteFile(l.path+"/"+catalogFile, early, 0)))
		if err := l.try(3, 0, 1); last == 1 && errors.Is(err, model.ErrDamaged) {
			l.do(model.Operation{Task: model.Repair})
			l.expect(2)
		} else {
			l.must(err)
			l.expect(1, 2, 3)
		}
	}
}
