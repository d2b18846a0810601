package folder

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/qcow2"
)

// A head is the image by which other programs open a volume of a state. It has the volume's size and no block. So a layer can
// go on after its state has been removed, and a program that writes to a state spoils no other one.

func headPath(dir string, v *Volume) string { return fmt.Sprintf("%s/volume%d.qcow2", dir, v.Number) }

func headOf(v *Volume) qcow2.Header {
	return qcow2.Header{Size: v.Size, Backing: "../" + imagePath(v.Layer)}
}

// publish makes the folder of a state whose layers are durable.
func publish(dir *confined.Dir, s *State) error {
	if err := dir.Remove(spareDir); err != nil {
		return err
	}
	if err := dir.Mkdir(spareDir); err != nil {
		return err
	}
	for i := range s.Volumes {
		file, err := dir.Create(headPath(spareDir, &s.Volumes[i]))
		if err != nil {
			return err
		}
		if err := errors.Join(qcow2.Create(file, headOf(&s.Volumes[i])).Flush(), file.Sync(), file.Close()); err != nil {
			return err
		}
	}
	if err := errors.Join(dir.Sync(spareDir), dir.Sync(layersDir)); err != nil {
		return err
	}
	if err := dir.Rename(spareDir, s.Name()); err != nil {
		return err
	}
	return dir.Sync(".")
}

// withdraw removes the folder of a state in one step.
func withdraw(dir *confined.Dir, name string) error {
	if err := dir.Remove(spareDir); err != nil {
		return err
	}
	if err := dir.Rename(name, spareDir); err != nil {
		return err
	}
	if err := dir.Sync("."); err != nil {
		return err
	}
	return dir.Remove(spareDir)
}

// heads are the open heads of a state.
type heads []*confined.File

func (h heads) close() {
	for _, file := range h {
		file.Close()
	}
}

var errInUse = errors.New("the state is in use")

// lockHeads checks that the heads of a state are unchanged, and locks them. A state is removed only under exclusive locks.
func lockHeads(dir *confined.Dir, s *State, isExclusive bool) (h heads, err error) {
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
		path := headPath(s.Name(), &s.Volumes[i])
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

func checkHead(file *confined.File, v *Volume) error {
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
