package statefile

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/stored"
)

// This file records where a user has put data of a resource outside urbd's folders: backups, and copies of blocks.

func keyOf(text string) string { return fmt.Sprintf("%.8x", sha256.Sum256([]byte(text))) }

// A FolderNote says that this node has backed a resource up to a folder. Its path has only a hash of the two.
type FolderNote struct {
	Resource string `json:"resource"`
	Folder   string `json:"folder"`
	ID       string `json:"id"`
}

var folderFile = stored.Kind{Next: "Make sure that the folder of the backups is there, and add --anew once"}

func (n FolderNote) path(varLib string) string {
	return BackupFolder.Path(varLib, keyOf(n.Resource+"\x00"+n.Folder))
}

func readFolderNote(path string) (n FolderNote, err error) {
	err = folderFile.Read(path, &n)
	return n, err
}

// StoredID returns the ID in the note of the same resource and folder. Without such a note the error is fs.ErrNotExist.
func (n FolderNote) StoredID(varLib string) (string, error) {
	n, err := readFolderNote(n.path(varLib))
	return n.ID, err
}

// Write stores the note, unless the node has it already.
func (n FolderNote) Write(varLib string) error {
	text, err := folderFile.Encode(n)
	if err != nil || folderFile.Has(n.path(varLib), text) {
		return err
	}
	return folderFile.WriteBytes(n.path(varLib), text)
}

func moveFolderNote(f File, to string) error {
	n, err := readFolderNote(f.Path)
	n.Resource = to
	if err == nil {
		err = n.Write(f.root)
	}
	if err != nil {
		return err
	}
	return atomicfile.Remove(f.Path)
}

// BackupFolders returns the folders to which this node has backed a resource up.
func (roots Roots) BackupFolders(name string) (places []string) {
	for _, f := range BackupFolder.Find(roots[VarLib], name) {
		if n, err := readFolderNote(f.Path); err == nil {
			places = append(places, n.Folder)
		}
	}
	return places
}

// A Copy is a file outside the table into which a command has written blocks of a volume, such as the image of a split brain.
type Copy struct {
	Path string
	// IsAsMade says that the path still has the same file, and that nobody has written to it. Otherwise the file is the
	// user's own.
	IsAsMade bool
}

type copyNote struct {
	Path     string `json:"path"`
	Inode    uint64 `json:"inode"`
	Size     int64  `json:"size"`
	Modified int64  `json:"modified"` // In nanoseconds since 1970.
}

var copyFile = stored.Kind{Next: "Remove it. 'urbdadm destroy' then does not know of one file that has blocks of the volume"}

func describeCopy(path string) (copyNote, error) {
	info, err := os.Lstat(path)
	if err != nil {
		return copyNote{}, err
	}
	return copyNote{path, info.Sys().(*syscall.Stat_t).Ino, info.Size(), info.ModTime().UnixNano()}, nil
}

// NoteCopy remembers a copy as it is now, for destroy.
func NoteCopy(varLib, resource, path string) error {
	path, err := filepath.Abs(path)
	if err == nil {
		err = checkNames(resource)
	}
	if err != nil {
		return err
	}
	n, err := describeCopy(path)
	if err != nil {
		return err
	}
	return copyFile.Write(filepath.Join(Copies.Path(varLib, resource), keyOf(path)+".json"), n)
}

// readCopies returns the notes in a folder of the row Copies, and the errors of those that cannot be used.
func readCopies(folder string) (notes []copyNote, errs []error) {
	entries, _ := os.ReadDir(folder) // Without the folder there are none.
	for _, e := range entries {
		var n copyNote
		if filepath.Ext(e.Name()) != ".json" {
			continue
		} else if err := copyFile.Read(filepath.Join(folder, e.Name()), &n); err != nil {
			errs = append(errs, err)
		} else {
			notes = append(notes, n)
		}
	}
	return notes, errs
}

// CheckCopies returns the errors of the notes in a folder of the row Copies.
func CheckCopies(folder string) []error {
	_, errs := readCopies(folder)
	return errs
}

// Copies returns the copies of a resource's blocks that are still where they were made.
func (roots Roots) Copies(name string) (all []Copy) {
	notes, _ := readCopies(Copies.Path(roots[VarLib], name)) // 'urbdadm health' reports the damaged notes.
	for _, n := range notes {
		if now, err := describeCopy(n.Path); err == nil {
			all = append(all, Copy{n.Path, now == n})
		}
	}
	return all
}
