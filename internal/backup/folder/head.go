package folder

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/qcow2"
	"github.com/urbd/urbd/internal/stored"
)

// This file has the folder of one backup: a head for each volume, and the record, state.json. A head is an empty qcow2
// image of the volume's size, whose backing file is the volume's top layer, where the blocks are. Other programs open a
// backup through its heads. So a layer can outlive its backup, and a program that writes to a head corrupts no other
// backup.

func headPath(dir string, v *model.Volume) string {
	return fmt.Sprintf("%s/volume%d.qcow2", dir, v.Number)
}

func headOf(v *model.Volume) qcow2.Header {
	return qcow2.Header{Size: v.Size, Backing: "../" + imagePath(v.Layer)}
}

const recordFile = "state.json"

var recordKind = stored.Kind{Limit: 1 << 20, Next: "The volumes of that backup do not depend on it"}

// A record is the file state.json beside the heads. It has the backup's attachments, and what is needed to rebuild the
// catalog.
type record struct {
	Folder      string            `json:"folder"`
	Retention   model.Retention   `json:"keep"`
	Backup      model.Backup      `json:"state"`
	Attachments map[string][]byte `json:"attachments,omitempty"`
}

// dirOf returns the folder that has the heads of a backup.
func dirOf(dir *confined.Dir, s *model.Backup) string {
	if s.Renamed != "" && dir.Lacks(s.Name()) {
		return s.Renamed
	}
	return s.Name()
}

// readAttachments returns nil for a backup that 0.4 has stored.
func readAttachments(dir *confined.Dir, s *model.Backup) (map[string][]byte, error) {
	var r record
	path := dirOf(dir, s) + "/" + recordFile
	switch err := readStored(dir, recordKind, path, &r); {
	case errors.Is(err, fs.ErrNotExist) && s.Attached == 0:
		return nil, nil
	case err != nil:
		return nil, asDamage(path, err)
	case r.Backup.Name() != s.Name():
		return nil, damaged("%s is that of another backup", path)
	}
	return r.Attachments, nil
}

// publish makes the folder of a backup whose layers are durable.
func (c *catalog) publish(dir *confined.Dir, s *model.Backup, attachments map[string][]byte) error {
	s.Attached = len(attachments)
	text, err := recordKind.Encode(record{c.ID, c.Retention, model.Backup{Number: s.Number, Source: s.Source, Changed: s.Changed, Attached: s.Attached}, attachments})
	if err != nil {
		return err
	}
	spare := spareName()
	if err := dir.Mkdir(spare); err != nil {
		return err
	}
	for i := range s.Volumes {
		file, err := dir.Create(headPath(spare, &s.Volumes[i]))
		if err != nil {
			return err
		}
		if err := errors.Join(qcow2.Create(file, headOf(&s.Volumes[i])).Flush(), file.Sync(), file.Close()); err != nil {
			return err
		}
	}
	if err := errors.Join(writeNew(dir, spare+"/"+recordFile, text), dir.Sync(spare), dir.Sync(layersDir)); err != nil {
		return err
	}
	if err := dir.Rename(spare, s.Name()); err != nil {
		return err
	}
	return dir.Sync(".")
}

// withdraw atomically renames the folder of a backup to a temporary name, which it returns.
func withdraw(dir *confined.Dir, name string) (string, error) {
	spare := spareName()
	if err := withReserve(dir, func() error { return dir.Rename(name, spare) }); err != nil {
		return "", err
	}
	return spare, dir.Sync(".")
}

// heads are the open heads of a backup.
type heads []*confined.File

func (h heads) close() {
	for _, file := range h {
		file.Close()
	}
}

var errInUse = errors.New("the backup is in use")

// lockHeads checks that the heads of a backup are unchanged, and locks them. A backup is removed only under exclusive locks.
func lockHeads(dir *confined.Dir, s *model.Backup, isExclusive bool) (h heads, err error) {
	defer func() {
		if err != nil {
			h.close()
		}
	}()
	open := dir.Open
	if isExclusive {
		open = dir.Edit
	}
	for i := range s.Volumes {
		path := headPath(dirOf(dir, s), &s.Volumes[i])
		file, err := open(path)
		if err != nil {
			return h, asDamage(path, err)
		}
		h = append(h, file)
		if isLocked, err := file.TryLock(isExclusive); err != nil {
			return h, err
		} else if !isLocked {
			return h, errInUse
		}
		if err := checkHead(file, &s.Volumes[i]); err != nil {
			return h, asDamage(path, err)
		}
	}
	return h, nil
}

func checkHead(file *confined.File, v *model.Volume) error {
	image, err := qcow2.Open(file)
	if err != nil {
		return err
	}
	isEmpty, err := image.IsEmpty()
	if err == nil && (!isEmpty || image.Header != headOf(v)) {
		return qcow2.ErrMalformed
	}
	return err
}
