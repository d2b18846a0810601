package confined

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// ErrNotMade says that a folder is missing, and that its parent is there.
var ErrNotMade = errors.New("the folder has not been made")

// OpenDir opens a folder. If base is not empty, the folder has to be base or lie below it, and a relative path begins there.
// With mayCreate a missing folder is made, but not its parent, which may be on a disk that is not mounted.
func OpenDir(base, path string, mayCreate bool) (*Dir, error) {
	mkdir, open := os.Mkdir, os.OpenRoot
	path = filepath.Clean(path)
	if base != "" {
		inside := path
		if filepath.IsAbs(path) {
			inside, _ = filepath.Rel(base, path) // After an error it is empty, and so not local.
		}
		if !filepath.IsLocal(inside) {
			return nil, fmt.Errorf("this host takes backups only in %s. Choose a folder there", base)
		}
		root, err := os.OpenRoot(base)
		if err != nil {
			return nil, err
		}
		defer root.Close()
		path, mkdir, open = inside, root.Mkdir, root.OpenRoot
	}
	root, err := open(path)
	if errors.Is(err, fs.ErrNotExist) {
		parent, parentErr := open(filepath.Dir(path))
		if errors.Is(parentErr, fs.ErrNotExist) {
			return nil, fmt.Errorf("the parent folder %s is missing (%w). Make that folder, or mount its disk", filepath.Join(base, filepath.Dir(path)), errors.Unwrap(parentErr))
		} else if parentErr != nil {
			return nil, parentErr
		}
		defer parent.Close()
		if !mayCreate {
			return nil, fmt.Errorf("%w: %w", ErrNotMade, err)
		}
		if err := mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, err
		}
		if err := New(parent).Sync("."); err != nil {
			return nil, err
		}
		root, err = open(path)
	}
	if err != nil {
		return nil, err
	}
	return New(root), nil
}
