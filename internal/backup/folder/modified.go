package folder

import (
	"reflect"

	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
)

// isModified reports whether a file that the newest backup needs is missing, or has been written to by somebody else.
// It reads no data. It returns false while a sender is running, because that changes these files itself.
func isModified(dir *confined.Dir, c *catalog) bool {
	newest := c.newest()
	if newest == nil || c.Merging != "" || hasUnmodifiedFiles(dir, c, newest) || hasSender(dir) {
		return false
	}
	again, err := readCatalog(dir)
	return err == nil && reflect.DeepEqual(c.Layers, again.Layers) && again.Merging == ""
}

func hasUnmodifiedFiles(dir *confined.Dir, c *catalog, s *model.Backup) bool {
	for i := range s.Volumes {
		v := &s.Volumes[i]
		head, err := dir.Open(headPath(dirOf(dir, s), v))
		if err == nil {
			err = checkHead(head, v)
			head.Close()
		}
		if err != nil {
			return false
		}
		for _, l := range c.chainOf(v.Layer) {
			if !hasStamp(dir, l) {
				return false
			}
		}
	}
	return true
}

func hasStamp(dir *confined.Dir, l *layer) bool {
	// A client of NFS asks the server for a file's times when it opens the file, and otherwise uses old ones.
	for _, path := range []string{imagePath(l.Name), hashesPath(l.Hashes)} {
		file, err := dir.Open(path)
		if err != nil {
			return false
		}
		file.Close()
	}
	stamp, err := stampOf(dir, l)
	return err == nil && (stamp == l.Stamp || l.Stamp == "")
}
