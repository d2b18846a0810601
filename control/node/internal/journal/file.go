package journal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/urbd/urbd/internal/proc/procfs"
	"github.com/urbd/urbd/internal/stored"
)

var recordFile = stored.Kind{Limit: stored.LargeLimit, IsIndented: true, IsPrivate: true, IsVolatile: true}

// Write replaces the file of a record atomically. It does not sync the file: the run directory is in
// memory, and a crash of the machine ends the devices too.
func Write(file string, k Record) error {
	k.keepRaw()
	return recordFile.Write(file, k)
}

// ReadAll reads the records that an earlier daemon of this boot has left. A file that cannot be read
// is set aside and named in err. The other records are returned all the same.
func ReadAll(dir string) (out []Record, err error) {
	files, err := filepath.Glob(filepath.Join(dir, "*.json"))
	if err != nil {
		return nil, err
	}
	boot := procfs.BootID()
	var errs []error
	for _, f := range files {
		k, err := Read(f)
		switch {
		case err != nil:
			errs = append(errs, setAside(f, err))
		case k.BootID != boot:
			_ = os.Remove(f) // The record is from an earlier boot, and its devices ended with that boot.
		default:
			out = append(out, k)
		}
	}
	return out, errors.Join(errs...)
}

// Read reads one record. It fails if the record is not of the resource after which the file is named.
func Read(file string) (k Record, err error) {
	err = recordFile.Read(file, &k)
	// To refuse the record of a later release would end its block devices. That release knows it, and adds only such
	// keys as an earlier one may pass over.
	if refusal, ok := errors.AsType[*stored.Error](err); ok && refusal.IsOfLaterRelease {
		err = recordFile.ReadPart(file, &k)
	}
	if err != nil {
		return k, err
	}
	k.restoreRaw()
	if k.Becomes != "" && k.Becomes+".json" == filepath.Base(file) {
		k.Name = k.Becomes
	}
	if k.Name+".json" != filepath.Base(file) {
		return k, recordFile.Refuse(file, fmt.Errorf("it is the record of %q", k.Name))
	}
	return k, nil
}

// garbled is the suffix that the file of an unreadable record gets.
const garbled = ".garbled"

// RemoveDrafts removes what a daemon has left among the records because it was killed while it wrote one.
func RemoveDrafts(dir string) {
	entries, _ := os.ReadDir(dir) // A draft that stays does no harm.
	for _, e := range entries {
		if ext := filepath.Ext(e.Name()); ext != ".json" && ext != garbled {
			_ = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
}

// setAside renames an unreadable record, so that the next daemon does not try it again.
func setAside(file string, why error) error {
	to := strings.TrimSuffix(file, ".json") + garbled
	return errors.Join(fmt.Errorf("%w. It is kept as %s, and the resource is not recovered: bring it up with 'urbdadm up'", why, to), os.Rename(file, to))
}
