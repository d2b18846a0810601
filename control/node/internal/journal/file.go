package journal

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/proc/procfs"
	"github.com/urbd/urbd/internal/stored"
)

// This file reads and writes records. A record here is the JSON file of one resource, and has nothing to do with the
// Paxos record of the Primary. Each record has a second copy, the spare, which replaces it if it cannot be read. A
// record counts only during the boot in which it was written.

var recordFile = stored.Kind{Limit: stored.LargeLimit, IsIndented: true, IsPrivate: true, IsVolatile: true}

// Write replaces the file of a record atomically. It does not sync the file: the run directory is in
// memory, and a crash of the machine ends the devices too.
func Write(file string, k Record) error {
	k.keepRaw()
	text, err := recordFile.Encode(k)
	if err != nil {
		return fmt.Errorf("write %s: %w", file, err)
	}
	// A spare that is older than the record must never exist. It could make a Primary of a node that has been demoted.
	if err := atomicfile.RemoveVolatile(Spare(file)); err != nil {
		return err
	}
	if err := recordFile.WriteBytes(file, text); err != nil {
		return err
	}
	_ = recordFile.WriteBytes(Spare(file), text) // The record is valid without its spare.
	return nil
}

// Spare returns the path of a record's second copy, which replaces the record if that is damaged. The copy lies among
// the request journals.
func Spare(file string) string {
	return filepath.Join(filepath.Dir(file), "..", "notes", "."+filepath.Base(file))
}

// Remove removes a record, which need not exist.
func Remove(file string) error {
	return errors.Join(atomicfile.RemoveVolatile(Spare(file)), atomicfile.RemoveVolatile(file))
}

// Rename gives a record whose Becomes is set its new file.
func Rename(file, to string) error {
	if err := cmp.Or(atomicfile.RemoveVolatile(Spare(to)), os.Rename(file, to)); err != nil {
		return err
	}
	_ = os.Rename(Spare(file), Spare(to)) // There may be none.
	return nil
}

// ReadAll reads the records that an earlier daemon of this boot has left. A file that cannot be read
// is set aside and named in err, and its spare takes its place. The other records are returned all the same.
//
// It touches only the records of the resources that are wanted. Another daemon may be writing the others.
func ReadAll(dir string, isWanted func(resource string) bool) (out []Record, err error) {
	files, err := filepath.Glob(filepath.Join(dir, "*.json"))
	if err != nil {
		return nil, err
	}
	boot := procfs.BootID()
	var errs []error
	for _, f := range files {
		if !isWanted(strings.TrimSuffix(filepath.Base(f), ".json")) {
			continue
		}
		k, err := Read(f)
		if err != nil {
			errs = append(errs, setAside(f, err))
			k, err = Read(f)
		}
		switch {
		case err != nil:
		case k.BootID != boot:
			_ = Remove(f) // The record is from an earlier boot, and its devices ended with that boot.
		default:
			out = append(out, k)
		}
	}
	return out, errors.Join(errs...)
}

// Read reads one record. It fails if the record is not of the resource after which the file is named.
func Read(file string) (Record, error) { return read(file, filepath.Base(file)) }

// read is Read for a file that is to have the name base.
func read(file, base string) (k Record, err error) {
	err = recordFile.Read(file, &k)
	// Refusing the record of a later release would end its block devices. Later releases therefore add only keys that
	// an earlier one may ignore.
	if refusal, ok := errors.AsType[*stored.Error](err); ok && refusal.IsOfLaterRelease {
		err = recordFile.ReadPart(file, &k)
	}
	if err != nil {
		return k, err
	}
	k.restoreRaw()
	if k.Becomes != "" && k.Becomes+".json" == base {
		k.Name = k.Becomes
	}
	if k.Name+".json" != base {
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

// setAside renames an unreadable record, so that the next daemon does not try it again, and puts a whole spare in its place.
func setAside(file string, why error) error {
	to := strings.TrimSuffix(file, ".json") + garbled
	err := os.Rename(file, to)
	if k, spareErr := read(Spare(file), filepath.Base(file)); spareErr == nil && Write(file, k) == nil {
		return errors.Join(fmt.Errorf("%w. It is kept as %s, and the resource is recovered from its second copy. Check this machine's memory", why, to), err)
	}
	return errors.Join(fmt.Errorf("%w. It is kept as %s, and the resource is not recovered: bring it up with 'urbdadm up'", why, to), err, atomicfile.RemoveVolatile(Spare(file)))
}
