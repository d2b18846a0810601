package unfinished

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/gossip"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

// This file has the two stored forms of an unfinished restore: the daemon's file for a resource, and the command's file
// for a restore to a plain file or disk. A stamp identifies the disk of a volume.

// A record is the content of a resource's file.
type record struct {
	Stamps  gossip.Stamps   `json:"stamps"`
	Restore control.Restore `json:"restore"`
}

var recordFile = stored.Kind{}

// IsNoted reports whether the file of a resource that is down tells of an unfinished restore, or cannot be used.
func IsNoted(varLib, resource string) bool {
	var file record
	err := recordFile.Read(statefile.Restore.Path(varLib, resource), &file)
	return stored.IsRefused(err) || file.Restore.IsUnfinished()
}

// StampOf returns the stamp of a volume's disk if the resource's file tells of an unfinished restore, and otherwise 0.
func StampOf(varLib, resource string, volume uint32) uint64 {
	var file record
	if recordFile.Read(statefile.Restore.Path(varLib, resource), &file) != nil || !file.Restore.IsUnfinished() {
		return 0 // A file that cannot be used counts for any disk.
	}
	return file.Stamps[volume]
}

// A Path is an unfinished restore to a file or to a disk. Its Restore has no Version.
type Path struct {
	Target  string          `json:"target"` // The whole path, without symbolic links.
	Restore control.Restore `json:"restore"`
}

var pathFile = stored.Kind{Next: "Remove it, and name the backup with --state if you repeat the restore", IsIndented: true}

func pathsDir(varLib string) string { return statefile.PathRestores.Path(varLib) }

// Key stands for a target in the names of files and holders.
func Key(target string) string { return fmt.Sprintf("%.8x", sha256.Sum256([]byte(target))) }

func pathOf(varLib, target string) string {
	return filepath.Join(pathsDir(varLib), Key(target)+".json")
}

// ReadPath returns the unfinished restore to a target, or the zero value.
func ReadPath(varLib, target string) (control.Restore, error) {
	var p Path
	err := pathFile.Read(pathOf(varLib, target), &p)
	if !stored.IsRefused(err) { // A user who cannot look into the folder has not written to it either.
		err = nil
	}
	return p.Restore, err
}

// Write makes the note stable, or removes it if the restore is over.
func (p Path) Write(varLib string) error {
	if !p.Restore.IsUnfinished() {
		return atomicfile.Remove(pathOf(varLib, p.Target))
	}
	return pathFile.Write(pathOf(varLib, p.Target), p)
}

// Paths returns all unfinished restores to files and disks, and the errors of the notes that are refused.
func Paths(varLib string) (all []Path, refusals []error) {
	names, _ := filepath.Glob(filepath.Join(pathsDir(varLib), "*.json")) // The pattern is valid.
	for _, name := range names {
		var p Path
		if err := pathFile.Read(name, &p); err == nil {
			all = append(all, p)
		} else if stored.IsRefused(err) {
			refusals = append(refusals, err)
		}
	}
	return all, refusals
}
