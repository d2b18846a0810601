package folder

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/pattern"
)

// A marker is an empty file beside the catalog whose name says something about a backup: hold-NUMBER-HOLDER pins it,
// and suspect-NUMBER records a failed check. A marker takes no space, cannot become corrupt, and can be created without
// the lease.

var (
	holderName = pattern.Lazy(`^[A-Za-z0-9_.@-]{1,128}$`)
	markerName = pattern.Lazy(`^(hold|suspect)-([0-9]{1,18})(?:-([A-Za-z0-9_.@-]{1,128}))?$`)
	backedBy   = pattern.Lazy(`\.\./` + layersDir + `/([0-9]+-[0-9]+)\.qcow2`)
)

func pinName(s *model.Backup, holder string) string {
	return fmt.Sprintf("hold-%d-%s", s.Number, holder)
}
func suspectName(s *model.Backup) string { return fmt.Sprintf("suspect-%d", s.Number) }

// parseMarker returns the number of the backup that a marker is about, and the holder if the marker is a pin.
func parseMarker(name string) (number int64, holder string, isMarker bool) {
	match := markerName().FindStringSubmatch(name)
	if match == nil || (match[1] == "hold") != (match[3] != "") {
		return 0, "", false
	}
	number, _ = strconv.ParseInt(match[2], 10, 64) // It has too few digits to fail.
	return number, match[3], true
}

func (c *catalog) backup(number int64) *model.Backup {
	return find(c.Backups, func(s model.Backup) bool { return s.Number == number })
}

// readMarkers sets the pins, the failed checks and the renamed folders of the backups from the names in the folder.
func (c *catalog) readMarkers(dir *confined.Dir) error {
	names, err := dir.List(".")
	if err != nil {
		return err
	}
	slices.Sort(names)
	isOurs := map[string]bool{catalogFile: true, lockFile: true, layersDir: true, reserveFile: true}
	c.suspects = nil
	for i := range c.Backups {
		s := &c.Backups[i]
		s.Pins, s.Renamed, isOurs[s.Name()] = nil, "", true
	}
	for _, name := range names {
		number, holder, isMarker := parseMarker(name)
		switch s := c.backup(number); {
		case isMarker && s != nil && holder != "":
			s.Pins = append(s.Pins, holder)
		case isMarker && s != nil:
			c.suspects = append(c.suspects, name)
		case !isMarker && !isOurs[name]:
			if err := c.noteRenamed(dir, name); err != nil {
				return err
			}
		}
	}
	return nil
}

// noteRenamed finds the backups whose heads are in the folder name. It searches the images for the name of a layer
// instead of parsing them, because QEMU may have written to them.
func (c *catalog) noteRenamed(dir *confined.Dir, name string) error {
	files, err := dir.List(name)
	if _, isErrno := errors.AsType[syscall.Errno](err); err != nil && !isErrno { // It is a link that leads out of the folder.
		return nil
	} else if isGone(err) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP) {
		return nil
	}
	for _, file := range slices.DeleteFunc(files, func(file string) bool { return !strings.HasSuffix(file, ".qcow2") }) {
		head, err := dir.Open(name + "/" + file)
		if isGone(err) || errors.Is(err, confined.ErrIrregular) {
			continue
		} else if err != nil {
			return err
		}
		start := make([]byte, 4096)
		_, err = head.ReadAt(start, 0)
		head.Close()
		if err != nil && err != io.EOF && !errors.Is(err, syscall.ESTALE) {
			return err
		}
		match := backedBy().FindSubmatch(start)
		for i := 0; match != nil && i < len(c.Backups); i++ {
			if s := &c.Backups[i]; slices.ContainsFunc(s.Volumes, func(v model.Volume) bool { return v.Layer == string(match[1]) }) {
				s.Renamed = name
			}
		}
	}
	return err
}

func createMarker(dir *confined.Dir, name string) error {
	return withReserve(dir, func() error {
		file, err := dir.Create(name)
		if err == nil {
			err = file.Close()
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		return dir.Sync(".")
	})
}

func chooseIn(dir *confined.Dir, word string) (model.Backup, error) {
	c, err := readCatalog(dir)
	if err != nil {
		return model.Backup{}, err
	}
	return model.Choose(c.Backups, word)
}

// pin creates the marker and then reads the catalog, while dropBackups writes the catalog and then reads the markers.
// So at least one of them sees the other.
func pin(dir *confined.Dir, s model.Backup, holder string) error {
	if !holderName().MatchString(holder) {
		return fmt.Errorf("%.64q cannot pin a backup: a name has up to 128 letters, digits and signs of _.@-", holder)
	}
	err := createMarker(dir, pinName(&s, holder))
	if err == nil {
		_, err = chooseIn(dir, s.Name())
	}
	if err != nil && !slices.Contains(s.Pins, holder) {
		_ = dir.Remove(pinName(&s, holder)) // A leftover pin does no harm.
	}
	return err
}

// unpin removes the pin of one holder, or all pins if holder is empty.
func unpin(dir *confined.Dir, s model.Backup, holder string) error {
	for _, h := range s.Pins {
		if holder == "" || holder == h {
			if err := dir.Remove(pinName(&s, h)); err != nil {
				return err
			}
		}
	}
	return dir.Sync(".")
}
